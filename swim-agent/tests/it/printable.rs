//! Names and other text from members cannot control the user's terminal, because commands escape them. If the output
//! goes to a pipe instead, programs get every byte unchanged.

use crate::support::{Agent, Running, command};
use crate::terminal::OnTerminal;

const NAME: &str = "a\x1b[2Jb";
const SHOWN: &str = r"a\u{1b}[2Jb";

#[test]
fn names_and_answers_do_nothing_to_a_terminal() {
    let agent = Agent::start(NAME, &["-tag=k=\x1b[2J", "-tag=l=x\ny", "-event-handler=query=printf '\\033[2Jx\\ny'"]);
    let rpc = format!("-rpc-addr={}", agent.rpc);
    #[rustfmt::skip]
    let table: [(&[&str], &[&str]); 4] = [
        (&["members"],                  &[SHOWN, r"k=\u{1b}[2J"]),
        (&["rtt", NAME, NAME],          &[SHOWN]),
        (&["reachability", "-verbose"], &[SHOWN]),
        (&["query", "x"],               &[SHOWN, "\\u{1b}[2Jx\r\ny"]),
    ];
    for (arguments, shown) in table {
        let all = [&[arguments[0], &*rpc], &arguments[1..]].concat();
        let ended = OnTerminal::start(command(&all), 200, 24).ended();
        for text in shown {
            assert!(ended.output.contains(text), "{arguments:?}: {:?}", ended.output);
        }
        assert!(!ended.output.contains('\x1b'), "{arguments:?}: {:?}", ended.output);
        let piped = agent.swim(arguments[0], &arguments[1..]).stdout;
        assert!(piped.contains(NAME), "{arguments:?}: {piped:?}");
    }
    let info = OnTerminal::start(command(&["info", &rpc]), 200, 24).ended().output;
    assert!(info.contains(SHOWN) && info.contains(r"l = x\ny") && !info.contains('\x1b'), "{info:?}");
}

#[test]
fn log_lines_do_nothing_to_a_terminal() {
    let agent = Agent::start("a", &["-log-level=debug", "-event-handler=user=printf '\\033[2Jx\\ny'"]);
    let rpc = format!("-rpc-addr={}", agent.rpc);
    let monitor = OnTerminal::start(command(&["monitor", "-log-level=debug", &rpc]), 200, 24);
    assert_eq!(agent.swim("event", &["e\n[INFO] forged"]).code, Some(0));
    monitor.wait_for(r"user-event: e\n[INFO] forged");
    monitor.wait_for("output: \\u{1b}[2Jx\r\ny");
    assert!(!monitor.output().contains('\x1b'), "{:?}", monitor.output());
}

/// A direction override would make the rest of a line read backwards.
#[test]
fn direction_overrides_are_escaped() {
    const ODD: &str = "a\u{202e}b";
    for format in ["-log-format=text", "-log-format=json"] {
        let (node, handler) = (format!("-node={ODD}"), format!("-event-handler=user=echo {ODD}; false"));
        let ports = ["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", "-log-level=debug"];
        let mut log = Running::start(&[&ports[..], &[format, &node, &handler]].concat());
        log.wait_for("Log data will now stream in");
        let rpc = format!("-rpc-addr={}", log.output.split("RPC addr: '").nth(1).unwrap().split('\'').next().unwrap());
        for arguments in [
            &["event", "-coalesce=false", ODD][..],
            &["set", ODD, ODD],
            &["get", "-format=json"],
            &["members", "-format=json"],
            &["info", "-format=json"],
            &["force-leave", &format!("{ODD}c")],
        ] {
            let all = [&[arguments[0], &*rpc], &arguments[1..]].concat();
            let ended = OnTerminal::start(command(&all), 200, 24).ended();
            assert!(!ended.output.contains('\u{202e}'), "{arguments:?}: {:?}", ended.output);
        }
        for line in ["Error invoking script", "Received event: value", "Cannot force leave"] {
            log.wait_for(line);
        }
        assert!(log.output.contains(r"\u{202e}b 127.0.0.1") && !log.output.contains('\u{202e}'), "{}", log.output);
    }
}
