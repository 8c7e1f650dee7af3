//! The server's side of the protocol: commands in, replies out.

use std::io::Write;

/// A key, a value, or a word of a command.
pub type Bytes = Vec<u8>;

/// What a server says.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Said {
    /// Nothing.
    Nil,
    /// A whole number.
    Int(i64),
    /// A value.
    Text(Bytes),
    /// A word such as `OK`.
    Status(String),
    /// Its code, and why.
    Error(String),
    /// Several of these.
    List(Vec<Said>),
    /// What comes unasked.
    Push(Vec<Said>),
}

impl Said {
    /// `OK`.
    pub fn ok() -> Said {
        Said::Status("OK".to_owned())
    }

    /// A value.
    pub fn text(text: impl AsRef<[u8]>) -> Said {
        Said::Text(text.as_ref().to_vec())
    }

    /// Appends it as it travels. All but a push is RESP2, which RESP3 includes.
    pub fn write(&self, to: &mut Bytes) {
        let _ = match self {
            Said::Nil => write!(to, "$-1\r\n"),
            Said::Int(number) => write!(to, ":{number}\r\n"),
            Said::Status(line) => write!(to, "+{}\r\n", line.replace(['\r', '\n'], " ")),
            Said::Error(line) => write!(to, "-{}\r\n", line.replace(['\r', '\n'], " ")),
            Said::Text(bytes) => write!(to, "${}\r\n", bytes.len()).and(to.write_all(bytes)).and(write!(to, "\r\n")),
            Said::List(items) => write!(to, "*{}\r\n", items.len()),
            Said::Push(items) => write!(to, ">{}\r\n", items.len()),
        };
        if let Said::List(items) | Said::Push(items) = self {
            items.iter().for_each(|item| item.write(to));
        }
    }
}

/// Takes the commands that are whole out of what has arrived. The name of each is in capitals.
pub fn commands(arrived: &mut Bytes) -> Vec<Vec<Bytes>> {
    let (mut found, mut rest) = (Vec::new(), &arrived[..]);
    while let Some((command, after)) = command(rest) {
        found.push(command);
        rest = after;
    }
    arrived.drain(..arrived.len() - rest.len());
    found
}

fn command(bytes: &[u8]) -> Option<(Vec<Bytes>, &[u8])> {
    let (count, mut rest) = length(bytes)?;
    let mut words = Vec::new();
    for _ in 0..count {
        let (size, word) = length(rest)?;
        rest = word.get(size + 2..)?;
        words.push(word[..size].to_vec());
    }
    words.first_mut()?.make_ascii_uppercase();
    Some((words, rest))
}

/// Reads a line such as `*3` or `$5`.
fn length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let end = bytes.iter().position(|byte| *byte == b'\r')?;
    Some((str::from_utf8(bytes.get(1..end)?).ok()?.parse().ok()?, bytes.get(end + 2..)?))
}
