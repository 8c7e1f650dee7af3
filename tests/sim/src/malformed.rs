//! Malformed replies. Most are the correct reply with one corrupted part, because those get furthest into the client.

use crate::plan::pick;
use fastrand::Rng;
use quorlock::memory_parts::{Bytes, Reply};

const NUMBERS: [i64; 12] = [i64::MIN, -3, -2, -1, 0, 1, 2, 3, 1 << 32, 1 << 53, i64::MAX - 1, i64::MAX];
const ERRORS: [&str; 10] = [
    "",
    "ERR",
    "NOTA",
    "NOTAé é é",
    "NOSCRIPT No matching script",
    "MOVED 65535 :0",
    "MOVED 15495 n9:6379",
    "ASK 15495 n0:6379",
    "TRYAGAIN",
    "ERR Error running script (call to f): @user_script:0: -OOM command",
];
const BYTES: [&str; 9] = [
    "",
    "\r\n",
    "?\r\n",
    ":x\r\n",
    "$-5\r\n",
    "$9223372036854775807\r\n",
    "*9223372036854775807\r\n",
    ">0\r\n",
    ":1\r\n:1\r\n",
];

pub fn corrupt_reply(mut reply: Reply, rng: &mut Rng) -> Bytes {
    let mut bytes = Bytes::new();
    match rng.u8(..40) {
        0 => bytes.extend(pick(rng, &BYTES).bytes()),
        1 => bytes.extend("*1\r\n".repeat(1000).bytes()),
        _ => {
            corrupt(&mut reply, rng);
            reply.write(&mut bytes);
        }
    }
    bytes
}

fn corrupt(reply: &mut Reply, rng: &mut Rng) {
    match (rng.u8(..10), &mut *reply) {
        (0, _) => *reply = Reply::Error(pick(rng, &ERRORS).to_owned()),
        (1, _) => {
            *reply = rng.choice([Reply::Nil, Reply::ok(), Reply::List(vec![]), Reply::text(b"\xff")]).expect("one")
        }
        (2, Reply::List(items) | Reply::Push(items)) => drop(items.pop()),
        (_, Reply::List(items) | Reply::Push(items)) if !items.is_empty() => {
            let index = rng.usize(..items.len());
            corrupt(&mut items[index], rng);
        }
        (_, Reply::Text(text)) => {
            let mut words: Vec<_> = text.chunk_by(|a, b| b" ,:\n".contains(a) == b" ,:\n".contains(b)).collect();
            let number = (pick(rng, &NUMBERS) as u64).to_string();
            let numbers: Vec<_> = words.iter_mut().filter(|word| word.iter().all(u8::is_ascii_digit)).collect();
            if let Some(word) = rng.choice(numbers) {
                *word = number.as_bytes();
            }
            *text = words.concat();
        }
        _ => *reply = Reply::Int(pick(rng, &NUMBERS)),
    }
}
