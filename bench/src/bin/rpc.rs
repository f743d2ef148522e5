//! Measures queries to one member through RPC: `rpc named|failing ASKER OWNER NAME SECONDS`. `ASKER` and `OWNER` are
//! the RPC addresses of two agents, and `NAME` is the owner's name. Prints the answers a second, and their number.
//!
//! `bench/queries.py` builds this file without the other benchmarks, so it uses only `rmpv`.

use core::error::Error;
use core::time::Duration;
use std::io::{BufReader, Write as _};
use std::net::TcpStream;
use std::time::Instant;

use rmpv::Value;
use rmpv::decode::read_value;
use rmpv::encode::write_value;

type Result<T> = core::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [kind, asker, owner, name, seconds] = &arguments[..] else {
        return Err("usage: rpc named|failing ASKER OWNER NAME SECONDS".into());
    };
    let (failure, answer) = if kind == "failing" { ("no such key", "failure") } else { ("", "response") };
    let time = Duration::try_from_secs_f64(seconds.parse()?)?;
    let (mut asker, mut owner) = (Client::connect(asker)?, Client::connect(owner)?);
    let stream = owner.send("stream", [("Type", "query".into())])?;
    owner.receive("Seq", &stream.into())?;

    let (began, mut requests) = (Instant::now(), 0_u32);
    while began.elapsed() < time {
        let to = ("FilterNodes", Value::Array(vec![name.as_str().into()]));
        let (until_answered, failures) = (("UntilAnswered", true.into()), ("Failures", true.into()));
        asker.send("query", [("Name", "get".into()), ("Payload", b"key"[..].into()), to, until_answered, failures])?;
        let id = ("ID", owner.receive("Event", &"query".into())?["ID"].clone());
        owner.send("respond", [id, ("Payload", b"value"[..].into()), ("Failure", failure.into())])?;
        asker.receive("Type", &answer.into())?;
        requests += 1;
    }
    println!("{} {requests}", f64::from(requests) / began.elapsed().as_secs_f64());
    Ok(())
}

struct Client {
    stream: BufReader<TcpStream>,
    sequence: u64,
}

impl Client {
    fn connect(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let mut client = Self { stream: BufReader::new(stream), sequence: 0 };
        client.send("handshake", [("Version", 1.into())])?;
        Ok(client)
    }

    /// Returns the request's sequence number.
    fn send<const N: usize>(&mut self, command: &str, body: [(&str, Value); N]) -> Result<u64> {
        self.sequence += 1;
        let mut bytes = Vec::new();
        write_value(&mut bytes, &map([("Command", command.into()), ("Seq", self.sequence.into())]))?;
        write_value(&mut bytes, &map(body))?;
        self.stream.get_mut().write_all(&bytes)?;
        Ok(self.sequence)
    }

    /// Skips to the next record that has this entry.
    fn receive(&mut self, key: &str, value: &Value) -> Result<Value> {
        loop {
            let record = read_value(&mut self.stream)?;
            if let Some(error) = record["Error"].as_str().filter(|error| !error.is_empty()) {
                return Err(format!("an agent reports: {error}").into());
            } else if record[key] == *value {
                return Ok(record);
            }
        }
    }
}

fn map<const N: usize>(entries: [(&str, Value); N]) -> Value {
    Value::Map(entries.map(|(key, value)| (key.into(), value)).into())
}

const PATIENCE: Duration = Duration::from_secs(60);
