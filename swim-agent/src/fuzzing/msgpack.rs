use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use crate::rpc::client::{Client, ClientError};
use crate::rpc::messages::Event;
use crate::rpc::messages::requests::Query;
use crate::rpc::msgpack::{Framer, Malformed, parse};

/// Parses the input as the values that arrive on an RPC connection. The first byte sets the size of the pieces in which
/// they arrive. Modulo 8, it also selects a command to which a client takes them as the answer: `members-filtered`,
/// `stats`, `get-values`, `check-paths`, `list-keys`, `get-coordinate`, `query` or `stream`.
///
/// # Panics
///
/// If the result depends on the size of the pieces; if a value exceeds the limit or does not end where the framer finds
/// its end.
pub fn msgpack(bytes: &[u8]) {
    let Some((cut, rest)) = bytes.split_first() else { return };
    let step = 1 + usize::from(*cut);
    assert_eq!(ask(*cut, rest, step), ask(*cut, rest, usize::MAX), "of {rest:02x?}");
    assert_eq!(frames(rest, step), frames(rest, usize::MAX), "of {rest:02x?}");
}

/// What a client makes of `answer`, which arrives in pieces of `step` bytes.
fn ask(command: u8, answer: &[u8], step: usize) -> Result<String, ClientError> {
    let mut client = Client::new(Answering { answer, step });
    Ok(match command % 8 {
        0 => format!("{:?}", client.members_filtered(&BTreeMap::new(), "", "")?),
        1 => format!("{:?}", client.stats()?),
        2 => format!("{:?}", client.values("")?),
        3 => format!("{:?}", client.check_paths([].iter())?),
        4 => format!("{:?}", client.keys("list-keys", None)?),
        5 => format!("{:?}", client.coordinate("")?),
        6 => {
            client.query(&Query::default())?;
            format!("{:?}", Vec::from_iter(core::iter::from_fn(|| client.progress().ok())))
        }
        _ => {
            client.stream("*")?;
            format!("{:?}", Vec::from_iter(core::iter::from_fn(|| Some(Event::decode(&client.record().ok()?.1)))))
        }
    })
}

/// A connection to an agent that ignores what it gets.
struct Answering<'a> {
    answer: &'a [u8],
    step: usize,
}

impl Read for Answering<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = buffer.len().min(self.step);
        self.answer.read(&mut buffer[..len])
    }
}

impl Write for Answering<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The values in `bytes`, which arrive in pieces of `step` bytes, and the error that follows them.
fn frames(bytes: &[u8], step: usize) -> (Vec<Vec<u8>>, Option<Malformed>) {
    let mut framer = Framer::new(LEN_MAX);
    let mut frames = Vec::new();
    for piece in bytes.chunks(step) {
        framer.input().extend(piece);
        while let Some(framed) = framer.take().transpose() {
            let Ok(frame) = framed else { return (frames, framed.err()) };
            assert!((1..=LEN_MAX).contains(&frame.len()), "{} bytes", frame.len());
            assert!(parse(&frame).is_ok() && parse(&frame[..frame.len() - 1]).is_err(), "framed as {frame:02x?}");
            frames.push(frame);
        }
    }
    (frames, None)
}

const LEN_MAX: usize = 2048;
