use core::cell::OnceCell;
use core::net::Ipv4Addr;
use core::str::from_utf8;
use std::sync::Arc;

use swim_tokio::Options;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex, split};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;

use crate::handle::Agent;
use crate::http::hosts::Hosts;
use crate::http::{self, server};

/// Sends the input, and nothing else, to an agent's HTTP server for metrics and members.
///
/// # Panics
///
/// If the answer is not a complete HTTP response, with a known status, only known headers, and a body of the announced
/// length; if `HEAD` is answered with a body; if a list of members is not JSON.
pub fn http(bytes: &[u8]) {
    thread_local!(static STAGE: OnceCell<(Runtime, Arc<Agent>)> = const { OnceCell::new() });
    let answer = STAGE.with(|stage| {
        let (runtime, agent) = stage.get_or_init(|| {
            let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
            let mut options = Options::local("<fuzzed>", (Ipv4Addr::LOCALHOST, 0).into());
            options.config.tags.insert("role", "web");
            let agent = runtime.block_on(Agent::alone(options, "")).expect("an agent on the loopback");
            (runtime, agent)
        });
        runtime.block_on(ask(agent, bytes))
    });
    // A client that closes the connection before the end of the request's headers gets no answer.
    if !answer.is_empty() {
        check(&answer, bytes.trim_ascii_start().starts_with(b"HEAD "));
    }
}

async fn ask(agent: &Arc<Agent>, bytes: &[u8]) -> Vec<u8> {
    let (near, far) = duplex(BUFFER);
    let (mut reader, mut writer) = split(near);
    let client = async {
        // Ignore failed writes, because the agent may close the connection before it has read everything.
        let _ = writer.write_all(bytes).await;
        let _ = writer.shutdown().await;
    };
    let mut answer = Vec::new();
    let turns = Semaphore::new(1);
    let hosts = Hosts::new(&["a".to_owned()]);
    let exchange = server::exchange(far, &turns, |request| {
        let access = hosts.check(true, &request.host());
        http::answer(Arc::clone(agent), access, request)
    });
    let (read, ..) = tokio::join!(reader.read_to_end(&mut answer), client, exchange);
    read.expect("the agent closes the connection");
    answer
}

fn check(answer: &[u8], has_no_body: bool) {
    let end = answer.windows(4).position(|window| window == b"\r\n\r\n").expect("the headers end");
    let head = from_utf8(&answer[..end]).expect("headers are text");
    let body = &answer[end + 4..];
    let (status, headers) = head.split_once("\r\n").expect("there are headers");
    assert!(status.split_once(' ').is_some_and(|(_, status)| STATUSES.contains(&status)), "{status}");
    let mut length = None;
    for line in headers.split("\r\n") {
        let (name, value) = line.split_once(": ").unwrap_or_else(|| panic!("{line:?} is no header"));
        assert!(HEADERS.contains(&name), "{line:?}");
        if name == "Content-Length" {
            length = value.parse::<usize>().ok();
        }
    }
    if has_no_body {
        assert!(body.is_empty() && length.is_some(), "{head}");
        return;
    }
    assert_eq!(length, Some(body.len()), "{head}");
    if headers.contains("application/json") {
        serde_json::from_slice::<serde_json::Value>(body).expect("the body is JSON");
    }
}

const BUFFER: usize = 1 << 20;
const STATUSES: [&str; 8] = [
    "200 OK",
    "400 Bad Request",
    "403 Forbidden",
    "404 Not Found",
    "405 Method Not Allowed",
    "408 Request Timeout",
    "431 Request Header Fields Too Large",
    "503 Service Unavailable",
];
const HEADERS: [&str; 9] = [
    "Allow",
    "Cache-Control",
    "Connection",
    "Content-Length",
    "Content-Security-Policy",
    "Content-Type",
    "Date",
    "Referrer-Policy",
    "X-Content-Type-Options",
];
