use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use crate::rpc::client::{Client, ClientError, Question};
use crate::rpc::messages::{Event, KeyReply, Member, RequestHeader, ResponseHeader};
use crate::rpc::msgpack::{Framer, Malformed, Value};

/// Parses the input as the values that arrive on an RPC connection. The first byte sets the size of the pieces in which
/// they arrive. Modulo 8, it also selects a command to which a client takes them as the answer: `members-filtered`,
/// `stats`, `get-values`, `check-paths`, `list-keys`, `get-coordinate`, `query` or `stream`.
///
/// # Panics
///
/// If the result depends on the size of the pieces; if a value exceeds the limit or does not end where the framer finds
/// its end; if a value changes when it is encoded and decoded again.
pub fn msgpack(bytes: &[u8]) {
    let Some((cut, mut rest)) = bytes.split_first() else { return };
    let step = 1 + usize::from(*cut);
    assert_eq!(ask(*cut, rest, step), ask(*cut, rest, usize::MAX), "of {rest:02x?}");
    let mut framer = Framer::new(LEN_MAX);
    while !rest.is_empty() {
        let whole = framer.advance(rest);
        assert_eq!(in_pieces(rest, step), whole, "of {rest:02x?}");
        let Ok(Some(len)) = whole else { return };
        assert!((1..=LEN_MAX.min(rest.len())).contains(&len), "{len} bytes");
        let (frame, after) = rest.split_at(len);
        rest = after;
        match Value::decode(frame) {
            Ok(value) => look(value),
            // The framer does not check how deeply values are nested, so decoding may still fail with this error.
            Err(error) => assert_eq!(error, Malformed::TooDeep, "framed as {frame:02x?}"),
        }
    }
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
            client.query(&Question::default())?;
            format!("{:?}", Vec::from_iter(core::iter::from_fn(|| client.progress().ok())))
        }
        _ => {
            client.stream("*")?;
            format!("{:?}", Vec::from_iter(core::iter::from_fn(|| Some(Event::decode(client.record().ok()?.1)))))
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

fn in_pieces(bytes: &[u8], step: usize) -> Result<Option<usize>, Malformed> {
    let mut framer = Framer::new(LEN_MAX);
    for end in (0..bytes.len()).step_by(step).chain([bytes.len()]) {
        let framed = framer.advance(&bytes[..end])?;
        if framed.is_some() {
            return Ok(framed);
        }
    }
    Ok(None)
}

fn look(value: Value) {
    let encode = |value: &Value| {
        let mut out = Vec::new();
        value.encode(&mut out);
        out
    };

    let said = encode(&value);
    // Compare the encoded bytes, because a decoded NaN is not equal to itself.
    let heard = Value::decode(&said).map(|value| encode(&value));
    assert_eq!(heard.as_ref(), Ok(&said), "{value:?}");
    assert_eq!(Framer::new(usize::MAX).advance(&said), Ok(Some(said.len())), "{value:?}");
    if let Ok(header) = RequestHeader::decode(value.clone()) {
        let mut out = Vec::new();
        header.encode(&mut out);
        let back = Value::decode(&out).map(RequestHeader::decode);
        assert_eq!(back, Ok(Ok(header)));
    }
    if let Ok(header) = ResponseHeader::decode(value.clone()) {
        let mut out = Vec::new();
        header.encode(&mut out);
        let back = Value::decode(&out).map(ResponseHeader::decode);
        assert_eq!(back, Ok(Ok(header)));
    }
    if let Ok(reply) = KeyReply::decode(value.clone()) {
        assert_eq!(KeyReply::decode(reply.value()), Ok(reply));
    }
    let _ = Member::decode(value);
}

const LEN_MAX: usize = 2048;
