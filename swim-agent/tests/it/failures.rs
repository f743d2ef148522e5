//! Tests that the sender of a query learns why a member does not answer.

use serde_json::{Value, json};

use crate::client::Client;
use crate::support::{Agent, UNHURRIED, name_serf};

const UNTIL_ANSWERED: [&str; 2] = ["-until-answered", "-timeout=10m"];

fn pair(flags: &[&str]) -> (Agent, Agent) {
    let a = Agent::start("a", &[UNHURRIED]);
    let b = Agent::start("b", &[&[UNHURRIED, &format!("-join={}", a.bind)], flags].concat());
    a.members_until(|members| members.matches("alive").count() == 2);
    (a, b)
}

#[test]
fn each_kind_of_failure_ends_the_query_with_its_reason() {
    let (a, mut b) = pair(&[
        "-handler-timeout=2s",
        "-event-handler=query:exit=printf 'no\\033\\ndisk full\\n'; exit 3",
        "-event-handler=query:slow=echo begun; sleep 60",
        "-event-handler=query:long=seq 1000",
        "-event-handler=query:both=exit 1",
        "-event-handler=query:both=exit 2",
        "-event-handler=query:both=sleep 0.1",
        "-event-handler=query:one=exit 1",
        "-event-handler=query:one=echo done",
    ]);
    let ask = |name| a.swim("query", &[&UNTIL_ANSWERED[..], &["-node=b", name]].concat());
    for (name, start, end) in [
        ("exit", "(exit status 3): no", "disk full\n"),
        ("slow", "(killed after 2s): ", "begun\n"),
        ("long", "(response exceeds limit of 1024 bytes): ", "\n1000\n"),
        ("both", "(exit status 2)", "\n"),
    ] {
        let said = ask(name);
        assert!(said.stdout.contains(&format!("Failed on 'b' {start}")), "{said:?}");
        assert!(said.code == Some(1) && said.stdout.contains(&format!("{end}Total Acks: 1\nTotal Responses: 0")));
    }
    assert_eq!(ask("one").code, Some(0));
    b.wait_for("exit status 3: no\\u{1b}\\ndisk full\n");

    let said = a.swim("query", &["-format=json", "-timeout=10m", "-node=b", "both"]);
    let failures = json!({ "b": { "Reason": "exit status 2", "Output": "" } });
    assert_eq!(said.code, Some(0));
    assert_eq!(
        serde_json::from_str::<Value>(&said.stdout).unwrap(),
        json!({ "Acks": ["b"], "Responses": {}, "Failures": failures })
    );
    assert!(!a.serf("query", &["-timeout=1s", "-node=b", "both"]).stdout.contains("Failed"));
}

#[test]
fn a_query_that_a_busy_handler_skips_fails() {
    let (a, mut b) = pair(&["-handler-skip-busy", "-event-handler=query=sleep 3"]);
    a.swim("query", &["-timeout=1s", "-node=b", "first"]);
    b.wait_for("slow");
    let said = a.swim("query", &[&UNTIL_ANSWERED[..], &["-node=b", "second"]].concat());
    assert!(said.stdout.contains("(the handler has not run: it is still running)"), "{said:?}");
}

#[test]
fn no_handler_starts_for_a_query_that_has_expired() {
    let (a, mut b) = pair(&["-event-handler=user=sleep 4", "-event-handler=query=echo late"]);
    a.swim("event", &["busy"]);
    b.wait_for("slow");
    a.swim("query", &["-timeout=500ms", "-node=b", "job"]);
    b.wait_for("for query: job: its sender has given up");
}

#[test]
fn clients_send_failures_and_get_them_only_on_request() {
    let (a, b) = pair(&[]);
    let (mut asker, mut worker) = (Client::shaken(&a), Client::shaken(&b));
    worker.ask("stream", 1, &json!({ "Type": "query" })).unwrap();
    for (seq, failures, expected) in [(2, true, "failure"), (3, false, "response")] {
        let query = json!({ "Name": "job", "FilterNodes": ["b"], "UntilAnswered": true, "Failures": failures });
        asker.ask("query", seq, &query).unwrap();
        let id = worker.record().1["ID"].clone();
        worker.ask("respond", 2 * seq, &json!({ "ID": id, "Failure": "no such job" })).unwrap();
        assert_eq!(worker.ask("respond", 2 * seq + 1, &json!({ "ID": id, "Payload": "x" })).is_err(), failures);
        let (_, record) = asker.record();
        assert_eq!((&record["Type"], record["Reason"] == "no such job"), (&json!(expected), failures));
        assert_eq!(asker.record().1["Type"], if failures { "done" } else { "all-answered" });
    }
}

#[test]
fn a_failed_handler_leaves_the_query_to_a_client() {
    let (a, mut b) = pair(&["-event-handler=query=exit 1", "-event-handler=query=exit 2"]);
    let (mut asker, mut worker) = (Client::shaken(&a), Client::shaken(&b));
    worker.ask("stream", 1, &json!({ "Type": "query:job" })).unwrap();
    // So does `swim monitor`, which never answers.
    let mut monitor = Client::shaken(&b);
    monitor.ask("stream", 1, &json!({ "Type": "*", "FromNow": true })).unwrap();
    for (seq, name) in [(2, "job"), (3, "other")] {
        let query = json!({ "Name": name, "FilterNodes": ["b"], "Failures": true, "Timeout": 600_000_000_000_u64 });
        asker.ask("query", seq, &query).unwrap();
        b.wait_for("exit status 2");
    }
    // The handlers run in order, so they are done with the first query.
    assert_eq!(asker.record().0, 3);
    let id = worker.record().1["ID"].clone();
    assert_eq!(worker.ask("respond", 2, &json!({ "ID": id, "Payload": "x" })), Ok(None));
}

#[test]
fn under_the_name_serf_the_last_member_answers_for_all() {
    let a = Agent::start_with(name_serf, "127.0.0.1", "a", &["-event-handler=query=echo me"]);
    let b = Agent::start_with(name_serf, "127.0.0.1", "b", &[&format!("-join={}", a.bind)]);
    a.members_until(|members| members.matches("alive").count() == 2);
    drop(b);
    a.members_until(|members| members.contains("failed"));
    assert_eq!(a.serf("query", &[&UNTIL_ANSWERED[..], &["who"]].concat()).code, Some(0));
}
