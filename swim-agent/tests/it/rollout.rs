//! `swim query` as a way to run a command across the cluster: its exit code, and its warnings.

use crate::support::{Agent, Running};

#[test]
fn a_member_that_dies_before_it_answers_fails_the_query() {
    let a = Agent::start("a", &["-event-handler=query=echo done"]);
    // The handler's shell is a child of the agent.
    let dies = "-event-handler=query=sleep 1; kill -9 $PPID";
    let _b = Agent::start("b", &[&format!("-join={}", a.bind), dies]);
    let _c = Agent::start("c", &[&format!("-join={}", a.bind), "-event-handler=query=echo done"]);
    a.members_until(|members| members.matches("alive").count() == 3);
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
    let table: [(&[&str], i32, &str, bool); 10] = [
        // the arguments; the exit code, a part of the output, and whether the member answers
        (&["-tag=env=preprod", "deploy"],        0, "",                            true),
        (&["-tag=env=prod", "deploy"],           1, "write -tag 'env=.*(prod).*'", false),
        (&["-tag=env=.*(prod).*", "deploy"],     0, "",                            true),
        (&["-tag=env=pre|x", "deploy"],          1, "only a part",                 false),
        (&["-tag=env=^pre", "deploy"],           0, "",                            true),
        (&["-tag=unset=", "deploy"],             1, "write -tag 'unset=^$'",       false),
        (&["-tag=env=^prod$", "deploy"],         1, "no live member",              false),
        (&["-tag=env=(", "deploy"],              1, "RE2",                         false),
        (&["deploy", "-node=b"],                 1, "-node must come before",      false),
        (&["--", "deploy", "-node=b"],           0, "",                            true),
    ];
    for (arguments, code, words, answers) in table {
        let said = a.swim("query", &[&["-until-answered", "-timeout=30s"], arguments].concat());
        assert_eq!((said.code, said.stdout.contains("done")), (Some(code), answers), "{said:?}");
        assert!(said.stderr.contains(words) || said.stdout.contains(words), "{said:?}");
        assert!(code == 1 || said.stderr.is_empty(), "{said:?}");
    }
    let said = a.serf("query", &["-tag=env=prod", "-timeout=1h", "deploy"]);
    assert!(said.stdout.contains("done") && said.stderr.contains("also goes to a"), "{said:?}");
}

#[test]
fn a_query_goes_to_whole_matches_and_ends_with_their_answers() {
    let handler = "-event-handler=query=echo done";
    let a = Agent::start("a", &["-tag=env=preprod", handler]);
    let _b = Agent::start("b", &["-tag=env=prod", handler, &format!("-join={}", a.bind)]);
    a.members_until(|members| members.matches("alive").count() == 2);
    let said = a.swim("query", &["-tag=env=prod", "-timeout=1h", "-no-ack", "deploy"]);
    let expected = "Query 'deploy' dispatched\nResponse from 'b': done\nTotal Responses: 1\n";
    assert_eq!((said.code, &*said.stdout, &*said.stderr), (Some(0), expected, ""));
}

#[test]
fn a_query_waits_for_a_member_that_the_agent_does_not_list_yet() {
    for filter in [&["-node=a", "-node=late"][..], &["-tag=role=late"]] {
        let handler = "-event-handler=query=echo done";
        let a = Agent::start("a", &[handler]);
        let started = std::time::Instant::now();
        let said = a.swim("query", &[filter, &["-timeout=2s", "deploy"]].concat());
        assert!(said.code == Some(0) && started.elapsed().as_secs() >= 2, "{said:?}");
    }
}

#[test]
fn a_named_member_that_the_tags_leave_out_owes_no_answer() {
    let web = Agent::start("web", &["-tag=role=web", "-event-handler=query=echo done"]);
    let _db = Agent::start("db", &[&format!("-join={}", web.bind)]);
    web.members_until(|members| members.matches("alive").count() == 2);
    for (nodes, code) in [(&["-node=web", "-node=db"][..], 0), (&["-node=db"], 1), (&["-node=web", "-node=typo"], 1)] {
        let said = web.swim("query", &[nodes, &["-until-answered", "-timeout=1h", "-tag=role=web", "deploy"]].concat());
        assert_eq!(said.code, Some(code), "{said:?}");
    }
}

/// The agent stops waiting for a member that has failed, but the command still expects its answer.
#[test]
fn a_member_that_is_never_reached_is_named() {
    let patient = "-stall-tolerance=15s";
    let a = Agent::start("a", &[patient, "-event-handler=query=echo done"]);
    let b = Agent::start("b", &[patient, "-tag=role=db", &format!("-join={}", a.bind)]);
    a.members_until(|members| members.matches("alive").count() == 2);
    b.signal("STOP");
    let rpc = format!("-rpc-addr={}", a.rpc);
    let queries = [&["deploy"][..], &["-tag=role=db", "deploy"]].map(|arguments| {
        let mut query = Running::start(&[&["query", &rpc, "-until-answered", "-timeout=1h"], arguments].concat());
        query.wait_for("dispatched");
        query
    });
    for mut query in queries {
        assert!(query.ended() == Some(1) && query.output.contains("No answer from: b"), "{}", query.output);
    }
}
