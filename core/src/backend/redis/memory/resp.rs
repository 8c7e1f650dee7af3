//! The server side of RESP: parses commands and encodes replies.

use std::io::Write;

/// A key, a value, or an argument of a command.
pub type Bytes = Vec<u8>;

/// A RESP reply, or a pub/sub push message.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[allow(missing_docs)]
pub enum Frame {
    Nil,
    Int(i64),
    Text(Bytes),
    Status(String),
    Error(String),
    List(Vec<Frame>),
    Push(Vec<Frame>),
}

impl Frame {
    /// The status reply `OK`.
    pub fn ok() -> Frame {
        Frame::Status("OK".to_owned())
    }

    /// A bulk string.
    pub fn text(text: impl AsRef<[u8]>) -> Frame {
        Frame::Text(text.as_ref().to_vec())
    }

    /// Appends the encoded reply. Everything except a push uses RESP2, which is also valid RESP3.
    pub fn write(&self, out: &mut Bytes) {
        let _ = match self {
            Frame::Nil => write!(out, "$-1\r\n"),
            Frame::Int(number) => write!(out, ":{number}\r\n"),
            Frame::Status(line) => write!(out, "+{}\r\n", line.replace(['\r', '\n'], " ")),
            Frame::Error(line) => write!(out, "-{}\r\n", line.replace(['\r', '\n'], " ")),
            Frame::Text(bytes) => {
                write!(out, "${}\r\n", bytes.len()).and(out.write_all(bytes)).and(write!(out, "\r\n"))
            }
            Frame::List(items) => write!(out, "*{}\r\n", items.len()),
            Frame::Push(items) => write!(out, ">{}\r\n", items.len()),
        };
        if let Frame::List(items) | Frame::Push(items) = self {
            items.iter().for_each(|item| item.write(out));
        }
    }
}

/// Removes the complete commands from the buffer and returns them, with their names in upper case.
pub fn parse_commands(buffer: &mut Bytes) -> Vec<Vec<Bytes>> {
    let (mut parsed, mut rest) = (Vec::new(), &buffer[..]);
    while let Some((command, after)) = parse_command(rest) {
        parsed.push(command);
        rest = after;
    }
    buffer.drain(..buffer.len() - rest.len());
    parsed
}

fn parse_command(bytes: &[u8]) -> Option<(Vec<Bytes>, &[u8])> {
    let (count, mut rest) = parse_length(bytes)?;
    let mut args = Vec::new();
    for _ in 0..count {
        let (size, arg) = parse_length(rest)?;
        rest = arg.get(size + 2..)?;
        args.push(arg[..size].to_vec());
    }
    args.first_mut()?.make_ascii_uppercase();
    Some((args, rest))
}

/// Parses a line such as `*3` or `$5`.
fn parse_length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let end = bytes.iter().position(|byte| *byte == b'\r')?;
    Some((str::from_utf8(bytes.get(1..end)?).ok()?.parse().ok()?, bytes.get(end + 2..)?))
}
