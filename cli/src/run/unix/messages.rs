//! The messages between the supervisor and the guard. Each is a tag byte and a 64-bit value, on a non-blocking socket.

use super::job::Received;
use libc::{c_int, pid_t};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// From the supervisor to the guard.
pub(super) enum Instruction {
    /// Kill the job at this time of [`now`](super::guard::now), unless another deadline follows.
    Deadline(Duration),
    /// The ticks of a scheduled job precede `Start`.
    Tick(u64),
    LastTick(u64),
    Start {
        fence: u64,
    },
    Forward(Received),
    /// The command has exited, and the signal that may have caused it has been forwarded. Deal with the rest of the job.
    Drain,
    TerminateAll,
    KillAll,
}

/// From the guard to the supervisor.
pub(super) enum Event {
    Started(pid_t),
    /// The command has exited, stopped or continued, with this wait status.
    Changed(c_int),
    /// The guard may not signal this process.
    Denied(pid_t),
    /// The job is over. The guard exits.
    Finished,
    /// The deadline has passed and the job was killed. The guard exits.
    Expired {
        survivors: bool,
    },
}

pub(super) trait Message: Sized {
    fn encode(self) -> (u8, u64);
    fn decode(tag: u8, value: u64) -> Self;
}

impl Message for Instruction {
    fn encode(self) -> (u8, u64) {
        match self {
            Instruction::Deadline(time) => (0, time.as_micros() as u64),
            Instruction::Start { fence } => (1, fence),
            Instruction::Forward(Received { signal, by_group, terminating }) => {
                (2, u64::from_le_bytes([signal as u8, by_group.into(), terminating.into(), 0, 0, 0, 0, 0]))
            }
            Instruction::Drain => (3, 0),
            Instruction::TerminateAll => (4, 0),
            Instruction::KillAll => (5, 0),
            Instruction::Tick(tick) => (6, tick),
            Instruction::LastTick(tick) => (7, tick),
        }
    }

    fn decode(tag: u8, value: u64) -> Instruction {
        let [signal, by_group, terminating, ..] = value.to_le_bytes();
        match tag {
            0 => Instruction::Deadline(Duration::from_micros(value)),
            1 => Instruction::Start { fence: value },
            2 => Instruction::Forward(Received {
                signal: signal.into(),
                by_group: by_group == 1,
                terminating: terminating == 1,
            }),
            3 => Instruction::Drain,
            4 => Instruction::TerminateAll,
            6 => Instruction::Tick(value),
            7 => Instruction::LastTick(value),
            _ => Instruction::KillAll,
        }
    }
}

impl Message for Event {
    fn encode(self) -> (u8, u64) {
        match self {
            Event::Started(pid) => (0, pid as u64),
            Event::Changed(status) => (1, status as u64),
            Event::Denied(pid) => (2, pid as u64),
            Event::Finished => (3, 0),
            Event::Expired { survivors } => (4, survivors.into()),
        }
    }

    fn decode(tag: u8, value: u64) -> Event {
        match tag {
            0 => Event::Started(value as pid_t),
            1 => Event::Changed(value as c_int),
            2 => Event::Denied(value as pid_t),
            3 => Event::Finished,
            _ => Event::Expired { survivors: value == 1 },
        }
    }
}

/// Never blocks. The message is dropped if the peer has died, or has not read hundreds of earlier ones.
pub(super) fn send(mut socket: &UnixStream, message: impl Message) {
    let (tag, value) = message.encode();
    let _ = socket.write(&[&[tag][..], &value.to_le_bytes()].concat());
}

/// The peer has exited.
pub(super) struct Closed;

/// Returns the next message, or `None` if there is none yet.
pub(super) fn receive<M: Message>(mut socket: &UnixStream) -> Result<Option<M>, Closed> {
    let mut frame = [0; 9];
    match socket.read_exact(&mut frame) {
        Ok(()) => {
            let [tag, value @ ..] = frame;
            Ok(Some(M::decode(tag, u64::from_le_bytes(value))))
        }
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        Err(_) => Err(Closed),
    }
}
