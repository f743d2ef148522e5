//! Commands do what their user has meant, or fail and change nothing.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::handlers::Scene;
use crate::support::{Agent, Directory, TOKEN, UNHURRIED, name_serf, swim};

#[test]
fn events_with_one_name_all_arrive() {
    let scene = Scene::new("purge", &["user:purge=cat >> LOG"], &[]);
    for path in ["/a", "/b", "/c"] {
        scene.agent.swim("event", &["purge", path]);
    }
    assert_eq!(scene.log_until(|log| log.contains("/c")), "/a\n/b\n/c\n");
    assert!(scene.agent.serf("event", &["x"]).stdout.ends_with("Coalescing enabled: true\n"));
}

#[test]
fn a_member_that_leaves_alone_runs_all_handlers() {
    let scene = Scene::new("last", &["member-leave=echo A >> LOG", "member-leave=echo B >> LOG"], &[]);
    scene.agent.swim("leave", &[]);
    scene.log_until(|log| log == "A\nB\n");
}

#[test]
fn under_the_name_serf_most_stray_words_are_only_a_warning() {
    let agent = Agent::start("a", &[]);
    for (name, arguments) in [("members", &["list"][..]), ("info", &["all"]), ("tags", &["-set", "a=1", "b=2"])] {
        let said = agent.serf(name, arguments);
        assert!(said.code == Some(0) && said.stderr.starts_with("Warning: This command takes no"), "{name}: {said:?}");
    }
    let said = agent.serf("members", &["list", "-status=failed"]);
    assert!(said.stdout.contains("a=1") && said.stderr.contains("ignored, including flags"), "{said:?}");
    for (name, flag) in [("tags", "-rpc-addr=127.0.0.1:1"), ("keys", "-rpc-addr=127.0.0.1:1"), ("join", "-rpc-auth=x")]
    {
        let said = agent.serf(name, &["127.0.0.1:1", flag]);
        assert!(said.code == Some(1) && said.stdout.contains("arguments") && said.stderr.is_empty(), "{said:?}");
    }
    let seed = Agent::start("b", &[]);
    let said = agent.serf("join", &[&seed.bind.to_string(), "-rpc-addr=127.0.0.1:1"]);
    assert!(said.code == Some(0) && said.stderr.contains("-rpc-addr is taken as an argument"), "{said:?}");
    for (name, arguments) in [("query", ["ping", "-node=b"]), ("force-leave", ["b", "-prune"])] {
        assert!(agent.serf(name, &arguments).stdout.contains("must come before the arguments"), "{name}");
    }
}

#[test]
fn a_status_that_does_not_exist_is_named() {
    let agent = Agent::start("a", &[]);
    let words = "There is no status 'dead'. The statuses are alive, leaving, left and failed.";
    for filter in ["-status=dead", "-status=alive|dead"] {
        let (own, serf) = (agent.swim("members", &[filter]), agent.serf("members", &[filter]));
        assert!(own.code == Some(1) && own.stdout.contains(words), "{own:?}");
        assert!(serf.code == Some(0) && serf.stderr.contains(words), "{serf:?}");
    }
    assert!(agent.swim("watch", &["-status=dead"]).stdout.contains(words));
    for filter in ["-status=alive|failed", "-status=a.*"] {
        assert!(agent.swim("members", &[filter]).stdout.ends_with("alive\n"), "{filter}");
    }
}

#[test]
fn a_duration_without_a_unit_names_its_flag() {
    let said = swim(&["agent", "-stall-tolerance=5"]);
    assert!(said.stdout.contains("-stall-tolerance needs a number with a unit, such as 500ms"), "{said:?}");
    let said = swim(&["query", "-timeout=5", "ping"]);
    assert!(said.stderr.contains("-timeout: parse error. Write a number with a unit"), "{said:?}");
}

#[test]
fn a_help_flag_after_an_argument_is_no_success() {
    let said = swim(&["event", "deploy", "-h"]);
    assert!(said.code == Some(1) && said.stderr.starts_with("Nothing was done"), "{said:?}");
    assert_eq!(swim(&["event", "-coalesce", "-h"]).code, Some(0));
}

#[test]
fn surplus_arguments_and_late_flags_are_refused() {
    let agent = Agent::start("a", &[]);
    let (surplus, late) = ("This command takes no arguments.", "must come before the arguments");
    #[rustfmt::skip]
    let table: [(&str, &[&str], &str); 11] = [
        ("leave",        &["m2"],                      surplus),
        ("tags",         &["-set", "a=1", "b=2"],      surplus),
        ("members",      &["m2"],                      surplus),
        ("info",         &["m2"],                      surplus),
        ("monitor",      &["debug"],                   surplus),
        ("reachability", &["m2"],                      surplus),
        ("keys",         &["-list", "x"],              surplus),
        ("event",        &["deploy", "-coalesce"],     late),
        ("set",          &["key", "-delete"],          late),
        ("join",         &["127.0.0.1:1", "--replay"], late),
        ("rtt",          &["a", "-format=json"],       late),
    ];
    for (name, arguments, words) in table {
        let is_strict = matches!(name, "leave" | "event" | "set");
        for said in [agent.swim(name, arguments)].into_iter().chain(is_strict.then(|| agent.serf(name, arguments))) {
            assert!(said.code == Some(1) && said.stdout.contains(words), "{name}: {said:?}");
        }
    }
    for name in ["keygen", "version", "man"] {
        assert!(swim(&[name, "file"]).stdout.starts_with(surplus), "{name}");
    }
    assert!(agent.swim("members", &[]).stdout.ends_with("alive\n"));
    for payload in [
        &["deploy", "-5"][..],
        &["deploy", "-v"],
        &["deploy", "--version"],
        &["--", "deploy", "-coalesce"],
        &["--", "deploy", "-v"],
    ] {
        assert!(agent.swim("event", payload).stdout.contains("dispatched"), "{payload:?}");
    }
}

#[test]
fn a_reload_applies_the_tags_that_have_changed() {
    for (is_serf, state) in [(false, "state=draining"), (true, "state=serving")] {
        let files = Directory::new("reload-tags");
        let write = |tags: &str| files.write("a.json", &format!(r#"{{"tags": {{"state": "serving", {tags}}}}}"#));
        let config = format!("-config-file={}", write(r#""role": "web", "old": "1""#));
        let how = |command: &mut _| {
            if is_serf {
                name_serf(command)
            }
        };
        let mut agent = Agent::start_with(how, "127.0.0.1", "a", &[&config]);
        agent.swim("tags", &["-set=state=draining", &format!("-set=note={}", "x".repeat(300))]);
        if !is_serf {
            // These tags fit only without the note. The next reload must still change the role.
            write(&format!(r#""role": "db", "long": "{}""#, "x".repeat(300)));
            agent.signal("HUP");
            agent.wait_for("Failed to update tags");
        }
        write(r#""role": "db""#);
        agent.signal("HUP");
        let members = agent.members_until(|members| members.contains("role=db"));
        assert!(members.contains(state) && !members.contains("old="), "{members}");
        assert_eq!(members.contains("note="), !is_serf, "{members}");
    }
}

#[test]
fn an_incomplete_list_of_keys_is_an_error() {
    let files = Directory::new("many-keys");
    let keys = Vec::from_iter((0..31).map(|n| STANDARD.encode([n; 32])));
    let keyring = files.write("keys.json", &serde_json::to_string(&keys).unwrap());
    let agent = Agent::start("a", &[TOKEN, "-keyring-file", &keyring]);
    let said = agent.swim("keys", &["-use", &keys[30]]);
    assert!(said.code == Some(1) && said.stdout.contains("do not fit into one answer"), "{said:?}");
    let said = agent.swim("keys", &["-list"]);
    assert!(said.code == Some(1) && said.stdout.contains(&keys[0]), "{said:?}");
    assert!(said.stdout.contains("of 31 keys") && said.stdout.contains("The list is incomplete"), "{said:?}");
}

#[test]
fn oversized_requests_name_the_limit() {
    let agent = Agent::start("a", &[]);
    let long = format!("a={}", "x".repeat(70_000));
    #[rustfmt::skip]
    let table: [(&str, &[&str], &str); 5] = [
        ("event",   &["deploy", &long],         "at most 65536"),
        ("query",   &["deploy", &long],         "at most 65536"),
        ("tags",    &["-set", &long],           "at most 65536"),
        ("members", &["-tag", &long],           "longer than 32768 bytes"),
        ("members", &["-tag", &long[..40_000]], "longer than 32768 bytes"),
    ];
    for (name, arguments, words) in table {
        let said = agent.swim(name, arguments);
        assert!(said.code == Some(1) && said.stdout.contains(words), "{name}: {said:?}");
    }
}

#[test]
fn a_join_outlives_its_command_for_a_slow_seed() {
    let [a, live, slow] = ["a", "live", "slow"].map(|name| Agent::start(name, &[UNHURRIED]));
    slow.signal("STOP");
    let said = a.swim("join", &[&slow.bind.to_string(), &live.bind.to_string()]);
    assert!(said.stdout.contains("contacting 1 nodes"), "{said:?}");
    // If the command had waited for the timeout, nothing would dial this seed again.
    slow.signal("CONT");
    a.members_until(|members| members.matches("alive").count() == 3);
}

#[test]
fn rtt_and_reachability_wait_for_no_timer() {
    let a = Agent::start("a", &[UNHURRIED]);
    let others = ["b", "c", "d"].map(|name| Agent::start(name, &[UNHURRIED, &format!("-join={}", a.bind)]));
    a.members_until(|members| members.matches("alive").count() == 4);
    for other in &others {
        assert_eq!(a.swim("rtt", &[&other.name]).code, Some(0), "{}", other.name);
    }
    let found: serde_json::Value = serde_json::from_str(&a.swim("reachability", &["-format=json"]).stdout).unwrap();
    // With this profile, the query itself lasts eight seconds.
    assert!(found["reached"] == true && found["query_seconds"].as_f64().unwrap() < 8.0, "{found}");
}
