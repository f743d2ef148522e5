//! Event handlers: the environment and the input of their scripts, how the agent uses the scripts' output, and what
//! happens if a script is faulty.
#![cfg(unix)]

use core::time::Duration;
use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::Instant;

use serde_json::json;

use crate::client::Client;
use crate::support::{Agent, Directory, NO_LEAVE, PATIENCE, Running, UNHURRIED, at_once, on_localhost, vectors};

/// Reads a file repeatedly until `enough` accepts its text, and returns the text.
pub(crate) fn file_until(path: &Path, enough: impl Fn(&str) -> bool) -> String {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let text = fs::read_to_string(path).unwrap_or_default();
        if enough(&text) {
            return text;
        }
        assert!(Instant::now() < deadline, "{} stays:\n{text}", path.display());
        sleep(Duration::from_millis(20));
    }
}

/// Sends a user event without coalescing.
pub(crate) fn event(agent: &Agent, name: &str, payload: &str) {
    let sent = agent.swim("event", &["-coalesce=false", name, payload]);
    assert_eq!(sent.code, Some(0), "{sent:?}");
}

/// Sends a query to which at least one of the agent's own handlers should respond. Returns the responses.
fn answers(agent: &Agent, name: &str) -> Vec<String> {
    query(agent, name, &["-until-answered", "-timeout=1h"])
}

/// Whether nobody responds to a query.
fn silence(agent: &Agent, name: &str) -> bool {
    query(agent, name, &["-timeout=3s"]).is_empty()
}

fn query(agent: &Agent, name: &str, flags: &[&str]) -> Vec<String> {
    let text = agent.swim("query", &[flags, &["-no-ack", name]].concat()).stdout;
    text.lines().filter(|line| line.starts_with("Response")).map(str::to_owned).collect()
}

/// With `-until-answered`, a query ends with the last answer, and fails if an answer is missing at the timeout.
#[test]
fn a_query_may_end_with_the_last_answer() {
    let scene = Scene::new("until-answered", &["query:up=echo yes"], &[]);
    let answered = scene.agent.swim("query", &["-until-answered", "-timeout=1h", "up"]);
    let text = "Query 'up' dispatched\nAck from 'a'\nResponse from 'a': yes\nTotal Acks: 1\nTotal Responses: 1\n";
    assert_eq!((answered.code, &*answered.stdout), (Some(0), text));
    assert_eq!(scene.agent.swim("query", &["-until-answered", "-timeout=100ms", "other"]).code, Some(1));
}

/// An agent with event handlers, and the directory that contains the file `log`, to which the handlers write.
pub(crate) struct Scene {
    pub(crate) agent: Agent,
    pub(crate) directory: Directory,
}

impl Scene {
    /// Starts an agent with `handlers`. In their text, `LOG` is replaced with the path of the file that
    /// [`log_until`](Self::log_until) reads.
    pub(crate) fn new(name: &str, handlers: &[&str], arguments: &[&str]) -> Self {
        let directory = Directory::new(name);
        let log = directory.path().join("log");
        let handlers: Vec<_> = handlers
            .iter()
            .map(|handler| format!("-event-handler={}", handler.replace("LOG", log.to_str().unwrap())))
            .collect();
        let mut all: Vec<_> = handlers.iter().map(String::as_str).collect();
        all.extend_from_slice(arguments);
        all.push("-log-level=debug");
        let agent = Agent::start("a", &all);
        Self { agent, directory }
    }

    /// Ends the loop [`UNTIL_TOLD`] in all scripts that run, and in all that start later.
    pub(crate) fn tell(&self) {
        self.directory.write("log.told", "");
    }

    pub(crate) fn log_until(&self, enough: impl Fn(&str) -> bool) -> String {
        file_until(&self.directory.path().join("log"), enough)
    }
}

/// Shell code that waits until [`Scene::tell`] is called. A fixed time could be too short on a slow machine. The loop
/// also ends when the test's directory is removed.
pub(crate) const UNTIL_TOLD: &str = "while [ ! -e LOG.told ] && [ -d \"$(dirname LOG)\" ]; do sleep 0.1; done";

/// The event handler's script that recorded the captured events. The capture contains only the script's output, from
/// which the script was reconstructed.
const DUMP: &str = r#"{ echo "=== $SERF_EVENT"; env | grep ^SERF_ | sort; echo --stdin; cat; echo --end; } >> LOG"#;

/// Repeats the captured events. For each of them, our agent must run the script with the same environment and input as
/// Serf's agent.
#[test]
fn environment_and_input_as_captured() {
    let directory = Directory::new("captured-handler");
    let log = directory.path().join("log");
    let handler = format!("-event-handler=*={}", DUMP.replace("LOG", log.to_str().unwrap()));
    // The value of the tag `sp` has two lines, of which `grep` in the script prints only the first.
    let tags = [UNHURRIED, "-tag=role=web", "-tag=dc-name=east 1", "-tag=sp=a\tb\nc"];
    let auth1 = Agent::start("auth1", &[&[&*handler][..], &tags].concat());
    let auth2 = Agent::start("auth2", &[UNHURRIED, "-tag=role=db", "-tag=x=1", "-join", &auth1.bind.to_string()]);
    let ends = |count: usize| move |text: &str| text.matches("--end\n").count() == count;
    // The script runs once for both joins, or twice if the second member joined later.
    let joined = file_until(&log, |text| text.contains("\nauth2\t") && text.ends_with("--end\n"));
    let runs = joined.matches("--end\n").count();
    assert!(runs <= 2, "{joined}");

    let mut client = Client::shaken(&auth1);
    let payloads = [("n", json!("line1\nline2")), ("n2", json!("nl\n")), ("n3", json!(null))];
    for (seq, (name, payload)) in (1..).zip(payloads) {
        let event = json!({ "Name": name, "Payload": payload, "Coalesce": false });
        assert_eq!(client.ask("event", seq, &event), Ok(None));
        file_until(&log, ends(runs + seq as usize));
    }
    let query = json!({ "Name": "hello", "Payload": "payl", "Timeout": 60_000_000_000_u64 });
    assert_eq!(client.ask("query", 4, &query), Ok(None));
    file_until(&log, ends(runs + 4));
    assert_eq!(auth2.swim("tags", &["-set", "y=2"]).code, Some(0));
    file_until(&log, ends(runs + 5));
    event(&auth1, "mon", "pl");
    let found = file_until(&log, ends(runs + 6));

    // For joins, compare only which lines occur, and not how often, because the number of runs varies.
    let split = |text: &str| {
        let (mut joins, mut others) = (Vec::new(), Vec::new());
        for run in text.split_inclusive("--end\n") {
            if run.starts_with("=== member-join") {
                let (environment, input) = run.split_once("--stdin\n").unwrap();
                joins.push(environment.to_owned());
                joins.extend(input.lines().filter(|line| *line != "--end").map(in_order));
            } else {
                others.push(run.lines().map(in_order).collect::<Vec<_>>());
            }
        }
        joins.sort();
        joins.dedup();
        (joins, others)
    };
    assert_eq!(split(&found), split(&on_localhost(vectors("event-handler.json")["text"].as_str().unwrap())));
}

/// A line that describes a member, with its tags sorted.
fn in_order(line: &str) -> String {
    match line.rsplit_once('\t') {
        Some((before, tags)) if line.matches('\t').count() == 3 => {
            let mut tags: Vec<_> = tags.split(',').collect();
            tags.sort_unstable();
            format!("{before}\t{}", tags.join(","))
        }
        _ => line.to_owned(),
    }
}

/// The script in `docs/handlers.md` writes a line for each web server that joins, and none for other members.
#[test]
fn the_script_in_the_manual() {
    let manual = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/handlers.md")).unwrap();
    let script = manual.split("```").find_map(|block| block.strip_prefix("sh\n#!/bin/sh\n")).unwrap();
    let directory = Directory::new("manual");
    let path = directory.write("members.sh", script);
    let handler = format!("-event-handler=member-join=cd {} && sh {path}", directory.path().display());
    let web = Agent::start("web-1", &[&handler, "-tag=role=web"]);
    let seed = web.bind.to_string();
    let _db = Agent::start("db-1", &["-join", &seed]);
    web.members_until(|members| members.matches(" alive").count() == 2);
    let _other = Agent::start("web-2", &["-join", &seed, "-tag=role=web"]);
    let log = file_until(&directory.path().join("web.log"), |log| log.contains("web-2"));
    assert_eq!(log, "member-join web-1 127.0.0.1\nmember-join web-2 127.0.0.1\n");
}

/// Each item of a filter is a separate handler. So if two items match an event, the script runs twice.
#[test]
fn filters_choose_events() {
    #[rustfmt::skip]
    let handlers = [
        "user:deploy,user=echo both $SERF_USER_EVENT >> LOG",
        "user:=echo any $SERF_USER_EVENT >> LOG",
        "query:load=echo query $SERF_QUERY_NAME >> LOG",
        "*=FOO=star; echo $FOO $SERF_EVENT >> LOG",
        "member-failed,member-leave,member-reap=echo never $SERF_EVENT >> LOG",
    ];
    let scene = Scene::new("filters", &handlers, &[]);
    scene.log_until(|log| log == "star member-join\n");
    event(&scene.agent, "deploy", "");
    scene.log_until(|log| log.ends_with("both deploy\nboth deploy\nany deploy\nstar user\n"));
    event(&scene.agent, "other", "");
    scene.log_until(|log| log.ends_with("both other\nany other\nstar user\n"));
    assert!(silence(&scene.agent, "load"));
    scene.log_until(|log| log.ends_with("query load\nstar query\n"));
    assert!(silence(&scene.agent, "loads"));
    scene.log_until(|log| log.ends_with("query load\nstar query\nstar query\n"));
}

/// If a script fails, its output is not sent as a response to the query. Otherwise, the response is what the script
/// writes to stdout and stderr. If several scripts respond to a query, only the first response counts.
#[test]
fn answers_to_queries() {
    #[rustfmt::skip]
    let handlers = [
        "query:fails=echo no; exit 3",
        "query:both=echo out; echo err >&2",
        "query:none=:",
        "query:twice=echo one",
        "query:twice=echo two",
        "query:missing=/nonexistent/script",
        "query:killed=echo no; kill -9 $$",
        "query:large=head -c 1100 /dev/zero | tr '\\0' x",
        "query:echo=cat",
    ];
    let mut scene = Scene::new("answers", &handlers, &[]);
    let agent = &mut scene.agent;
    let asked = &*agent;
    // A query without an answer lasts as long as its timeout, so ask all at once.
    at_once(["fails", "none", "missing", "killed", "large", "both", "twice", "echo"], |name| match name {
        "both" => assert_eq!(answers(asked, name), ["Response from 'a': out"]),
        "twice" => assert_eq!(answers(asked, name), ["Response from 'a': one"]),
        "echo" => {
            let text = asked.swim("query", &["-until-answered", "-timeout=1h", "-format=json", name, "payload"]).stdout;
            assert!(text.contains("\"a\": \"payload\\n\""), "{text}");
        }
        _ => assert!(silence(asked, name), "{name}"),
    });
    agent.wait_for("[ERR] agent: Error invoking script 'echo no; exit 3': exit status 3: no\n");
    agent.wait_for("[DEBUG] agent: Event 'query' script output: out\nerr\n");
    agent.wait_for(
        "[WARN] agent: Failed to respond to query 'query: twice': failed to respond to key query: response already sent\n",
    );
    agent.wait_for("[ERR] agent: Error invoking script '/nonexistent/script': exit status 127: ");
    agent.wait_for("[ERR] agent: Error invoking script 'echo no; kill -9 $$': signal: killed: no\n");
    agent.wait_for(
        "[WARN] agent: Failed to respond to query 'query: large': failed to respond to key query: \
         response exceeds limit of 1024 bytes\n",
    );
}

/// Only the last bytes of a long output are kept, both in the log and in memory.
#[test]
fn the_last_bytes_of_output_are_kept() {
    let handlers =
        ["user:some=head -c 8191 /dev/zero | tr '\\0' s; echo e", "user:much=yes | head -c 50000000; echo the end"];
    let mut scene = Scene::new("output", &handlers, &[]);
    let agent = &mut scene.agent;
    event(agent, "some", "");
    agent.wait_for("script output: ");
    // The output is one byte longer than the limit, so its first byte is left out.
    agent.wait_for(&format!("script output: {}e\n", "s".repeat(8190)));
    agent.wait_for("generated 8193 bytes of output, truncated to 8192\n");
    agent.forget();
    event(agent, "much", "");
    agent.wait_for("generated 50000008 bytes of output, truncated to 8192\n");
    agent.wait_for("y\nthe end\n");
    assert!(agent.output.len() < 20_000, "{}", agent.output.len());
    #[cfg(target_os = "linux")]
    assert!(agent.memory() < 100 << 20, "{}", agent.memory());
}

/// If only one script may run at a time, a slow script delays those after it, and a warning is logged. The agent itself
/// does not wait.
#[test]
fn slow_scripts_are_mentioned_and_wait_for_each_other() {
    let slow = format!("user:slow={UNTIL_TOLD}; echo slow >> LOG");
    let mut scene = Scene::new("slow", &[&slow, "user=echo $SERF_USER_EVENT >> LOG"], &[]);
    event(&scene.agent, "slow", "");
    event(&scene.agent, "quick", "");
    // This command would not return if the agent waited for the script.
    assert_eq!(scene.agent.swim("members", &[]).code, Some(0));
    scene.agent.wait_for("slow, execution exceeding 1s\n");
    assert_eq!(scene.log_until(|_| true), "");
    scene.tell();
    scene.log_until(|log| log == "slow\nslow\nquick\n");
}

/// If several scripts may run at the same time, a script that hangs does not delay the others.
#[test]
fn a_hanging_script_delays_no_other() {
    let handlers = [
        "user:hang=echo hangs >> LOG; while [ -e LOG ]; do sleep 0.1; done",
        "user=echo $SERF_USER_EVENT >> LOG",
        "query:q=echo answer",
    ];
    let scene = Scene::new("hang", &handlers, &["-handlers-at-once=2"]);
    event(&scene.agent, "hang", "");
    scene.log_until(|log| log.lines().count() == 2);
    for n in 0..10 {
        event(&scene.agent, &n.to_string(), "");
    }
    scene.log_until(|log| log.ends_with("0\n1\n2\n3\n4\n5\n6\n7\n8\n9\n"));
    assert_eq!(answers(&scene.agent, "q"), ["Response from 'a': answer"]);
}

/// A script that exceeds its time limit is killed, together with the processes that it has started. The next event is
/// then handled.
#[test]
fn a_time_limit_kills_with_all_children() {
    let script = "user:hang=sleep 60 & echo $! >> LOG; sleep 60 | sleep 60";
    let mut scene = Scene::new("limit", &[script, "user:next=echo next >> LOG"], &["-handler-timeout=5s"]);
    event(&scene.agent, "hang", "");
    event(&scene.agent, "next", "");
    scene.agent.wait_for(": killed after 5s\n");
    let log = scene.log_until(|log| log.ends_with("next\n"));
    let child = log.lines().next().unwrap().to_owned();
    // Wait until the child process no longer exists, or is a zombie that its new parent has not reaped yet.
    let status = Path::new("/proc").join(child).join("status");
    let deadline = Instant::now() + PATIENCE;
    while fs::read_to_string(&status).is_ok_and(|status| !status.contains("State:\tZ")) {
        assert!(Instant::now() < deadline, "the child lives");
        sleep(Duration::from_millis(20));
    }
}

/// Processes that a script leaves in the background can still print long after the script has ended. If the agent had
/// closed their output by then, printing would kill them, and `done` would not be written.
#[test]
fn children_in_the_background_are_listened_to() {
    let scene = Scene::new("printing", &["user:go=(sleep 2; echo a; sleep 0.1; echo b; echo done >> LOG) &"], &[]);
    event(&scene.agent, "go", "");
    scene.log_until(|log| log == "done\n");
}

/// The answer waits for the script's background processes, but the next script does not.
#[test]
fn children_in_the_background_add_to_the_answer() {
    let checks = format!("query:q=echo disk ok; echo asked >> LOG; ({UNTIL_TOLD}; echo database DOWN) &");
    let scene = Scene::new("background", &[&checks, "user=echo next >> LOG"], &[]);
    let mut query = Running::start(&["query", &format!("-rpc-addr={}", scene.agent.rpc), "-timeout=1h", "q"]);
    scene.log_until(|log| log == "asked\n");
    event(&scene.agent, "go", "");
    scene.log_until(|log| log == "asked\nnext\n");
    scene.tell();
    assert_eq!(query.ended(), Some(0));
    assert!(query.output.contains("Response from 'a': disk ok\ndatabase DOWN\n"), "{}", query.output);
}

#[test]
fn an_agent_that_stops_sends_the_answers_that_wait() {
    let script = format!("query:q=echo stopping; ({UNTIL_TOLD}) &");
    for signal in ["INT", "TERM"] {
        let scene = Scene::new("stopping", &[&script, "user=echo next >> LOG"], &[UNHURRIED, NO_LEAVE]);
        let asker = Agent::start("b", &[UNHURRIED, &format!("-join={}", scene.agent.bind)]);
        let mut query = Running::start(&["query", &format!("-rpc-addr={}", asker.rpc), "-node=a", "-timeout=1h", "q"]);
        query.wait_for("Ack from 'a'");
        // The next script runs only when the first has ended.
        event(&scene.agent, "go", "");
        scene.log_until(|log| log == "next\n");
        scene.agent.signal(signal);
        query.wait_for("Response from 'a': stopping");
    }
}

/// The background process prints only when the answer has been sent. Such output is normal after other events.
#[test]
fn output_that_comes_too_late_for_the_answer_causes_a_warning() {
    let script = format!("({UNTIL_TOLD}; echo late; sleep 0.2; echo later; echo done >> LOG) & echo early");
    let mut scene = Scene::new("late", &[&format!("query:q,user:go={script}")], &[]);
    event(&scene.agent, "go", "");
    assert_eq!(query(&scene.agent, "q", &["-timeout=8s"]), ["Response from 'a': early"]);
    scene.tell();
    scene.log_until(|log| log.matches("done").count() == 2);
    scene.agent.wait_for("printed more after it had exited");
    scene.agent.signal("TERM");
    scene.agent.ended();
    assert_eq!(scene.agent.output.matches("printed more after it had exited").count(), 1, "{}", scene.agent.output);
}

/// If a script closes its input and output, the agent still waits for the script to end. A script that does not read
/// its input causes no error.
#[test]
fn closed_streams_are_not_the_end() {
    let handlers = ["user:closes=exec <&- >&- 2>&-; sleep 1; echo closed >> LOG", "user=echo $SERF_USER_EVENT >> LOG"];
    let scene = Scene::new("closed", &handlers, &[]);
    event(&scene.agent, "closes", &"x".repeat(400));
    event(&scene.agent, "next", &"x".repeat(400));
    scene.log_until(|log| log == "closed\ncloses\nnext\n");
}

/// The queue of a busy handler has a maximum length, and a warning is logged for events that are dropped.
#[test]
fn the_queue_has_a_bound() {
    let handler = format!("user=echo $SERF_USER_EVENT >> LOG; {UNTIL_TOLD}");
    let mut scene = Scene::new("queue", &[&handler], &["-handler-queue=2"]);
    event(&scene.agent, "0", "");
    scene.log_until(|log| log == "0\n");
    (1..=5).for_each(|n| event(&scene.agent, &n.to_string(), ""));
    scene.agent.wait_for("its queue is full\n");
    assert_eq!(scene.log_until(|_| true), "0\n");
    scene.tell();
    let log = scene.log_until(|log| log.lines().count() >= 3);
    assert!(log.starts_with("0\n1\n2\n"), "{log}");
    assert!(scene.agent.output.contains("for user-event: "), "{}", scene.agent.output);
}

/// If a handler's script is running during a reload that does not change the handler, the agent does not start the
/// script a second time in parallel.
#[test]
fn a_reload_knows_its_handlers_again() {
    let handler = format!("user=echo $SERF_USER_EVENT >> LOG; {UNTIL_TOLD}");
    let mut scene = Scene::new("again", &[&handler], &["-handlers-at-once=2", "-handler-skip-busy"]);
    event(&scene.agent, "0", "");
    scene.log_until(|log| log == "0\n");
    scene.agent.signal("HUP");
    scene.agent.wait_for("==> Reloading configuration...");
    event(&scene.agent, "1", "");
    scene.agent.wait_for(" for user-event: 1: it is still running\n");
    scene.tell();
    assert_eq!(scene.log_until(|_| true), "0\n");
}

/// If a reload removes a handler, the events queued for it are dropped.
#[test]
fn a_reload_drops_what_waits_for_a_handler_that_is_gone() {
    let directory = Directory::new("gone");
    let log = directory.path().join("log");
    let handler = format!("user=echo $SERF_USER_EVENT >> LOG; {UNTIL_TOLD}").replace("LOG", log.to_str().unwrap());
    let file = directory.write("a.json", &json!({ "event_handlers": [handler] }).to_string());
    let mut agent = Agent::start("a", &["-config-file", &file]);
    event(&agent, "0", "");
    file_until(&log, |text| text == "0\n");
    event(&agent, "1", "");
    agent.wait_for("Received event: user-event: 1\n");
    directory.write("a.json", "{}");
    agent.signal("HUP");
    agent.wait_for(" for user-event: 1: it is no longer configured\n");
    directory.write("log.told", "");
    assert_eq!(file_until(&log, |_| true), "0\n");
}

#[test]
fn busy_handlers_can_be_skipped() {
    let handler = format!("user=echo $SERF_USER_EVENT >> LOG; {UNTIL_TOLD}");
    let mut scene = Scene::new("skip", &[&handler], &["-handler-skip-busy"]);
    event(&scene.agent, "0", "");
    scene.log_until(|log| log == "0\n");
    event(&scene.agent, "1", "");
    scene.agent.wait_for("for user-event: 1: it is still running\n");
    scene.tell();
    let deadline = Instant::now() + PATIENCE;
    // Send the event repeatedly, because it is dropped as long as the handler is busy.
    while scene.log_until(|_| true).lines().count() < 2 {
        assert!(Instant::now() < deadline, "the handler does not run again");
        event(&scene.agent, "later", "");
        sleep(Duration::from_millis(200));
    }
    let log = scene.log_until(|_| true);
    assert!(log.starts_with("0\nlater\n") && !log.contains('1'), "{log}");
}

/// A script may end its own agent, for example to start another version. The script keeps running after that.
#[test]
fn a_script_may_outlive_its_agent() {
    let handler = "user:restart=kill -TERM $PPID; sleep 2; echo done >> LOG";
    let mut scene = Scene::new("outlive", &[handler], &[]);
    event(&scene.agent, "restart", "");
    assert_eq!(scene.agent.ended(), Some(0));
    scene.log_until(|log| log == "done\n");
}

#[test]
fn hangup_replaces_handlers() {
    let directory = Directory::new("handlers-reload");
    let log = directory.path().join("log");
    let config = |name: &str| {
        let script = format!("user=echo {name} $SERF_USER_EVENT >> {}", log.display());
        directory.write("a.json", &json!({ "event_handlers": [script], "tags": { "config": name } }).to_string())
    };
    let file = config("old");
    let mut agent = Agent::start("a", &["-config-file", &file]);
    event(&agent, "1", "");
    file_until(&log, |log| log == "old 1\n");
    config("new");
    agent.signal("HUP");
    // A reload replaces the handlers before it changes the tags.
    agent.members_until(|members| members.ends_with("config=new\n"));
    event(&agent, "2", "");
    file_until(&log, |log| log == "old 1\nnew 2\n");
    // If the configuration is invalid, a reload changes nothing.
    directory.write("a.json", r#"{"event_handlers": ["bogus=x"]}"#);
    agent.signal("HUP");
    agent.wait_for("Invalid event script: Event 'bogus' invoking 'x'\n==> Failed to reload configs\n");
    agent
        .wait_for("[WARN] agent: failed to reload the settings, so the earlier ones stay in use: Invalid event script");
    event(&agent, "3", "");
    file_until(&log, |log| log == "old 1\nnew 2\nnew 3\n");
    // As in Serf, `info` shows the handlers that the agent was started with.
    assert!(agent.swim("info", &[]).stdout.contains("user: = echo old "));
}
