//! Tests of the flag `-format=json`, for every command that prints something.

use serde_json::{Value, json};

use crate::support::{Agent, Finished, Running, TOKEN, UNHURRIED, swim};

/// Parses the output of a command, which must be a single JSON document. Also checks the command's exit code.
fn document(found: &Finished, code: i32) -> Value {
    assert_eq!((found.code, &*found.stderr), (Some(code), ""), "{found:?}");
    serde_json::from_str(&found.stdout).unwrap_or_else(|error| panic!("{error}: {found:?}"))
}

#[test]
fn every_command_has_a_document() {
    let key = "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";
    let other = "T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s=";
    let encrypt = format!("-encrypt={key}");
    let a = Agent::start("alpha", &[TOKEN, &encrypt, UNHURRIED, "-event-handler=query:up=echo yes"]);
    let b = Agent::start("bravo", &[&encrypt, UNHURRIED]);
    let ask = |name: &str, arguments: &[&str]| document(&a.swim(name, &[&["-format=json"], arguments].concat()), 0);

    assert_eq!(ask("join", &[&b.bind.to_string()]), json!({ "nodes": 1 }));
    a.members_until(|members| members.matches("alive").count() == 2);
    assert_eq!(ask("event", &["deploy", "1.2.3"]), json!({ "name": "deploy", "coalesce": false }));
    assert_eq!(
        ask("tags", &["-set", "role=web", "-delete", "none"]),
        json!({ "set": { "role": "web" }, "deleted": ["none"] })
    );
    assert_eq!(ask("members", &["-name=alpha"])["members"][0]["tags"]["role"], "web");
    assert_eq!(ask("info", &[])["agent"]["name"], "alpha");
    assert_eq!(ask("query", &["-until-answered", "-timeout=1h", "-node=alpha", "up"])["Responses"]["alpha"], "yes\n");

    a.rtt_known("bravo");
    let rtt = ask("rtt", &["bravo"]);
    assert_eq!(rtt["nodes"], json!(["bravo", "alpha"]));
    assert!(rtt["rtt_ms"].as_f64().is_some_and(|millis| (0.0..1000.0).contains(&millis)), "{rtt}");

    let none = json!([]);
    let reached = ask("reachability", &["-verbose"]);
    assert_eq!((&reached["reached"], &reached["members"], &reached["live"]), (&json!(true), &json!(2), &json!(2)));
    assert_eq!((&reached["acks"], &reached["missing"]), (&json!(["alpha", "bravo"]), &none));
    assert_eq!((&reached["unexpected"], &reached["duplicates"]), (&none, &none));
    assert!(reached["query_seconds"].as_f64() >= reached["last_ack_seconds"].as_f64(), "{reached}");

    let changed = json!({ "messages": {}, "nodes": 2 });
    let change = |flag: String| document(&a.swim("keys", &["-format=json", "-force", &flag]).without_key_warning(), 0);
    assert_eq!(change(format!("-install={other}")), changed);
    assert_eq!(change(format!("-use={other}")), changed);
    assert_eq!(ask("keys", &["-list"])["keys"], json!({ key: 2, other: 2 }));
    assert_eq!(change(format!("-remove={key}")), changed);

    // No member has this name, so nobody acknowledges the query. As in Serf, `Acks` is then `null` and not an empty
    // list.
    assert_eq!(ask("query", &["-timeout=1s", "-node=nobody", "up"]), json!({ "Acks": null, "Responses": {} }));
    assert_eq!(ask("force-leave", &["-prune", "bravo"]), json!({ "name": "bravo", "prune": true }));
    assert_eq!(ask("leave", &[]), json!({ "left": true }));
}

/// Commands that ignore their arguments still accept the flag `-format` anywhere among them.
#[test]
fn commands_without_an_agent() {
    for arguments in [&["keygen", "-format=json"][..], &["keygen", "--format", "json"]] {
        let key = document(&swim(arguments), 0);
        assert_eq!(key["key"].as_str().map(str::len), Some(44), "{key}");
    }
    let version = json!({
        "version": env!("CARGO_PKG_VERSION"),
        "protocol": { "max": 5, "min": 2, "version": 5 },
    });
    assert_eq!(document(&swim(&["version", "-format=json"]), 0), version);
}

/// With `-format=json`, errors are printed to stderr, because programs expect only JSON on stdout. The exit codes are
/// the same as without the flag.
#[test]
fn errors_stay_out_of_the_way() {
    let [a, guarded] = [&[][..], &[TOKEN]].map(|flags| Agent::start("alpha", flags));
    let [rpc, guarded] = [&a, &guarded].map(|agent| format!("-rpc-addr={}", agent.rpc));
    #[rustfmt::skip]
    let table: [(&[&str], &str); 7] = [
        (&["members", "-format=json", "-rpc-addr=127.0.0.1:1"],     "Error connecting to Serf agent: dial tcp 127.0.0.1:1: connect: connection refused\n"),
        (&["rtt", "-format=json", &rpc, "nobody"],                  "Could not find a coordinate for node \"nobody\"\n"),
        (&["query", "-format=json", &rpc, "_serf_conflict"],        "Error sending query: Queries cannot contain the '_serf_' prefix\n"),
        (&["join", "-format=json", &rpc, "127.0.0.1:1"],            "Error joining the cluster: "),
        (&["keys", "-format=json", &guarded, "-rpc-auth=token", "-list"], "failed:  alpha  Keyring is empty"),
        (&["tags", "-format=json", &rpc, "-set", "bad"],            "Error: Invalid tag: 'bad'\n"),
        (&["event", "-format=json", &rpc],                          "An event name must be specified.\n"),
    ];
    for (arguments, text) in table {
        let found = swim(arguments);
        assert_eq!((found.code, &*found.stdout), (Some(1), ""), "{arguments:?}");
        assert!(found.stderr.starts_with(text), "{arguments:?}: {}", found.stderr);
    }
}

/// Whether a command succeeds does not depend on the format.
#[test]
fn exit_codes_are_those_of_the_text() {
    let agent = Agent::start("alpha", &[]);
    #[rustfmt::skip]
    let table: &[(&[&str], i32)] = &[
        (&["event", "x", &"y".repeat(600)],     1),
        (&["force-leave", "nobody"],            0),
        (&["get"],                              0),
        (&["get", "none"],                      1),
        (&["get", "-member=nobody"],            1),
        (&["info"],                             0),
        (&["join", "127.0.0.1:1"],              1),
        (&["keys", "-list"],                    1),
        (&["keys", "-install=x"],               1),
        (&["members", "-name=nobody"],          0),
        (&["members", "-name=("],               1),
        (&["monitor", "-log-level=loud"],       1),
        (&["query", "-timeout=50ms", "x"],      0),
        (&["rtt", "nobody"],                    1),
        (&["set", "-delete", "none"],           0),
        (&["set", "", "x"],                     1),
        (&["tags", "-delete", "none"],          0),
    ];
    for (arguments, code) in table {
        for format in ["-format=text", "-format=json"] {
            let found = agent.swim(arguments[0], &[&[format], &arguments[1..]].concat());
            assert_eq!(found.code, Some(*code), "{arguments:?} {format}: {found:?}");
        }
    }
}

/// An unknown format is refused before the command does anything.
#[test]
fn unknown_formats_change_nothing() {
    let agent = Agent::start("alpha", &[]);
    for arguments in [
        &["leave"][..],
        &["force-leave", "alpha"],
        &["event", "x"],
        &["tags", "-set", "x=1"],
        &["join", "127.0.0.1:1"],
        &["rtt", "alpha"],
        &["reachability"],
        &["keys", "-list"],
        &["monitor"],
    ] {
        let found = agent.swim(arguments[0], &[&["-format=xml"], &arguments[1..]].concat());
        let expected = "Encoding error: Invalid output format \"xml\"\n";
        assert_eq!((found.code, &*found.stdout), (Some(1), expected), "{arguments:?}");
    }
    let members = agent.swim("members", &[]).stdout;
    assert!(members.contains("alive") && !members.contains("x=1"), "{members}");
    assert_eq!(agent.swim("info", &["-format=json"]).stdout.matches("\"event_time\": \"1\"").count(), 1);
}

/// If a member does not answer, the JSON output of `reachability` names that member, and the exit code is 1.
#[test]
fn who_is_not_reached_is_in_the_document() {
    let a = Agent::start("alpha", &[UNHURRIED, "-stall-tolerance=10m"]);
    let b = Agent::start("bravo", &[UNHURRIED, &format!("-join={}", a.bind)]);
    a.members_until(|members| members.matches("alive").count() == 2);
    // A killed member would be declared failed at once.
    b.signal("STOP");
    let found = document(&a.swim("reachability", &["-format=json"]), 1);
    assert_eq!((&found["reached"], &found["missing"]), (&json!(false), &json!(["bravo"])), "{found}");
    assert_eq!(found["paths"]["findings"][0]["fault"], "cut", "{found}");
}

/// With `-format=json`, `monitor` prints each JSON document on a line of its own.
#[test]
fn monitor_has_lines() {
    let agent = Agent::start("alpha", &[]);
    let mut monitor = Running::start(&["monitor", "-format=json", &format!("-rpc-addr={}", agent.rpc)]);
    monitor.wait_for("Accepted client");
    assert_eq!(agent.swim("event", &["-coalesce=false", "mon", "pl"]).code, Some(0));
    monitor.wait_for(r#"{"Coalesce":false,"Event":"user","LTime":1,"Name":"mon","Payload":"pl"}"#);
    monitor.signal("INT");
    assert_eq!(monitor.ended(), Some(0));
    for line in monitor.output.lines() {
        assert!(serde_json::from_str::<Value>(line).is_ok(), "{line}");
    }
}
