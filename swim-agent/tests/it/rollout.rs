//! `swim query` as a way to run a command across the cluster: its exit code, and its warnings.

use crate::support::{Agent, Running};

#[test]
fn a_member_that_dies_before_it_answers_fails_the_query() {
    let a = Agent::start("a", &["-event-handler=query=echo done"]);
    // The handler's shell is a child of the agent.
    let dies = "-event-handler=query=sleep 1; kill -9 $PPID";
    let _b = Agent::start("b", &[&format!("-join={}", a.bind), dies]);
    a.members_until(|members| members.matches("alive").count() == 2);
    // It has acknowledged the first query, and is named in the second.
    for filter in [&[][..], &["-node=b"]] {
        let said = a.swim("query", &[filter, &["-until-answered", "-timeout=5s", "deploy"]].concat());
        assert!(said.code == Some(1) && said.stderr.contains("No answer from: b"), "{said:?}");
    }
}

#[test]
fn filters_and_flags_that_do_something_else_than_it_seems() {
    let a = Agent::start("a", &["-tag=env=preprod", "-event-handler=query=echo done"]);
    #[rustfmt::skip]
    let table: [(&[&str], i32, &str, bool); 4] = [
        // the arguments; the exit code, a part of standard error, and whether the member answers
        (&["-tag=env=preprod", "deploy"], 0, "",                 true),
        (&["-tag=env=prod", "deploy"],    0, "also goes to a",   true),
        (&["-tag=env=^prod$", "deploy"],  0, "no live member",   false),
        (&["deploy", "-node=b"],          0, "-node=b",          true),
    ];
    for (arguments, code, words, answers) in table {
        let said = a.swim("query", &[&["-until-answered", "-timeout=30s"], arguments].concat());
        assert_eq!((said.code, said.stdout.contains("done")), (Some(code), answers), "{said:?}");
        assert!(said.stderr.contains(words) && said.stderr.is_empty() == words.is_empty(), "{said:?}");
    }
    let said = a.swim("query", &["-until-answered", "-tag=env=(", "deploy"]);
    assert!(said.code == Some(1) && said.stdout.contains("RE2"), "{said:?}");
}

#[test]
fn a_named_member_that_the_tags_leave_out_owes_no_answer() {
    let web = Agent::start("web", &["-tag=role=web", "-event-handler=query=echo done"]);
    let _db = Agent::start("db", &[&format!("-join={}", web.bind)]);
    web.members_until(|members| members.matches("alive").count() == 2);
    for (nodes, code) in [(&["-node=web", "-node=db"][..], 0), (&["-node=db"], 0), (&["-node=web", "-node=typo"], 1)] {
        let said = web.swim("query", &[nodes, &["-until-answered", "-timeout=1h", "-tag=role=web", "deploy"]].concat());
        assert_eq!(said.code, Some(code), "{said:?}");
    }
}

#[test]
fn a_member_that_is_never_reached_is_named() {
    let patient = "-stall-tolerance=1m";
    let a = Agent::start("a", &[patient, "-event-handler=query=echo done"]);
    let b = Agent::start("b", &[patient, "-tag=role=db", &format!("-join={}", a.bind)]);
    a.members_until(|members| members.matches("alive").count() == 2);
    b.signal("STOP");
    let rpc = format!("-rpc-addr={}", a.rpc);
    let [mut of_all, mut of_b] = [&["deploy"][..], &["-tag=role=db", "deploy"]].map(|arguments| {
        let mut query = Running::start(&[&["query", &rpc, "-until-answered", "-timeout=1h"], arguments].concat());
        query.wait_for("dispatched");
        query
    });
    a.swim("force-leave", &["-prune", "b"]);
    assert!(of_all.ended() == Some(0) && of_all.output.contains("not reached: b"), "{}", of_all.output);
    assert!(of_b.ended() == Some(1) && of_b.output.contains("No answer from: b"), "{}", of_b.output);
}
