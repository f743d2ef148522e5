//! `swim query` as a way to run a command across the cluster: its exit code, and its warnings.

use crate::support::Agent;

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
