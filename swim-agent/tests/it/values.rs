//! Tests the commands `set` and `get`, which publish and read the values of members.

use core::fmt::Debug;
use core::time::Duration;
use std::fs;
use std::thread;
use std::time::Instant;

use serde_json::{Value, json};

use crate::client::Client;
use crate::support::{Agent, Directory, Finished, PATIENCE, UNHURRIED, command, swim};

fn ok(found: &Finished) -> &str {
    assert_eq!((found.code, &*found.stderr), (Some(0), ""), "{found:?}");
    &found.stdout
}

/// Handlers and RPC clients are informed of changed values only if their filter contains `value` or `value:KEY`. The
/// filter `*` does not include them.
#[test]
fn handlers_and_clients_are_told() {
    let files = Directory::new("value-handlers");
    let [out, all] = ["out", "all"].map(|name| files.path().join(name).display().to_string());
    let handler = format!(
        "-event-handler=value:cert=printf '%s %s %s ' $SERF_VALUE_MEMBER $SERF_VALUE_KEY \"$SERF_VALUE_REMOVED\" >> {out}; \
         cat >> {out}; echo >> {out}"
    );
    let a = Agent::start("alpha", &[UNHURRIED]);
    let b = Agent::start("bravo", &[UNHURRIED, &handler, &format!("-event-handler=*=echo $SERF_EVENT >> {all}")]);
    ok(&a.swim("join", &[&b.bind.to_string()]));
    a.members_until(|members| members.matches("alive").count() == 2);
    let mut client = Client::shaken(&b);
    assert_eq!(client.ask("stream", 1, &json!({ "Type": "value:cert" })), Ok(None));
    let written = |path: &str| fs::read_to_string(path).unwrap_or_default();
    ok(&a.swim("set", &["shards", "1-9"]));
    ok(&a.swim("set", &["cert", "one"]));
    until(|| written(&out), |found| found == "alpha cert  one\n");
    ok(&a.swim("set", &["-delete", "cert"]));
    until(|| written(&out), |found| found == "alpha cert  one\nalpha cert 1 \n");
    let record = |value: Value| (1, json!({ "Event": "value", "Key": "cert", "Member": "alpha", "Value": value }));
    assert_eq!([client.record(), client.record()], [record(json!({ "hex": "6f6e65" })), record(Value::Null)]);
    assert!(!written(&all).contains("value"), "{}", written(&all));
}

/// Calls `ask` again and again until `enough` accepts the result. A change by another member takes time to arrive.
fn until<T: Debug>(ask: impl Fn() -> T, enough: impl Fn(&T) -> bool) {
    let start = Instant::now();
    while !enough(&ask()) {
        assert!(start.elapsed() < PATIENCE, "{:?}", ask());
        thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn values_are_read_by_others() {
    let (a, b) = (Agent::start("alpha", &[UNHURRIED]), Agent::start("bravo", &[UNHURRIED]));
    ok(&a.swim("join", &[&b.bind.to_string()]));
    a.members_until(|members| members.matches("alive").count() == 2);
    let files = Directory::new("values");
    let pem = "-----BEGIN CERTIFICATE-----\n".repeat(100);
    let file = files.write("cert.pem", &pem);

    assert_eq!(ok(&a.swim("set", &["shards", "1-9"])), "Successfully published the value\n");
    ok(&a.swim("set", &["cert", &format!("@{file}")]));
    assert_eq!(ok(&a.swim("get", &["shards"])), "1-9\n");
    let of_alpha = |key: &str| b.swim("get", &["-member=alpha", key]);
    until(|| of_alpha("cert"), |found| found.stdout == pem);
    assert_eq!(ok(&b.swim("get", &["-member=alpha"])), "cert  2800\nshards  3\n");
    let document = b.swim("get", &["-format=json", "-member=alpha", "shards"]);
    assert_eq!(ok(&document), "{\n  \"shards\": \"1-9\"\n}\n");

    assert_eq!(ok(&a.swim("set", &["-delete", "shards"])), "Successfully removed the value\n");
    until(|| of_alpha("shards"), |found| found.code == Some(1));
    assert_eq!(of_alpha("shards").stdout, "No value with the key 'shards'\n");
    ok(&a.swim("set", &["-for=100ms", "lease", "1"]));
    until(|| of_alpha("lease"), |found| found.code == Some(1));

    let refused = a.swim("set", &["long", &"x".repeat(70_000)]);
    assert_eq!(refused.code, Some(1));
    assert!(refused.stdout.contains("at most 49152 are allowed"), "{refused:?}");
    assert_eq!(b.swim("get", &["-member=nobody", "k"]).stdout, "Error getting values: no such member\n");
}

#[test]
fn raw_values_are_exact() {
    let (agent, files) = (Agent::start("alpha", &[]), Directory::new("raw"));
    let path = files.path().join("value");
    for value in [&b"line\n"[..], b"\xff\0binary", b"dG9rZW4", b""] {
        fs::write(&path, value).unwrap();
        ok(&agent.swim("set", &["key", &format!("@{}", path.display())]));
        let got = command(&["get", "-raw", &format!("-rpc-addr={}", agent.rpc), "key"]).output().unwrap();
        assert_eq!((got.status.code(), &*got.stdout), (Some(0), value));
    }
    // An error must not end up in the file that was meant for the value.
    for arguments in [&["-raw", "none"][..], &["-raw"], &["-raw", "-format=json", "key"]] {
        let refused = agent.swim("get", arguments);
        assert_eq!((refused.code, &*refused.stdout, refused.stderr.is_empty()), (Some(1), "", false), "{arguments:?}");
    }
}

/// With a values file, other members never see a restarted agent without its values.
#[test]
fn a_restart_removes_no_value() {
    let files = Directory::new("values-file");
    let watcher = Agent::start("watcher", &[UNHURRIED]);
    let [file, snapshot] = ["values", "snapshot"].map(|name| files.path().join(name).display().to_string());
    let seed = watcher.bind.to_string();
    let start = || Agent::start("owner", &[UNHURRIED, "-values-file", &file, "-snapshot", &snapshot, "-join", &seed]);
    let mut owner = start();
    // The long value does not fit into a packet, so it has to be fetched.
    let long = "x".repeat(5000);
    for arguments in [&["a", "1"][..], &["-for=1h", "b", "2"], &["c", &long], &["d", "4"], &["-delete", "d"]] {
        ok(&owner.swim("set", arguments));
    }
    assert_eq!(owner.swim("set", &["", "refused"]).code, Some(1));
    let listed = || watcher.swim("get", &["-member=owner"]).stdout;
    until(listed, |found| found == "a  1\nb  1\nc  5000\n");
    let mut client = Client::shaken(&watcher);
    assert_eq!(client.ask("stream", 1, &json!({ "Type": "value" })), Ok(None));
    for round in ["1", "2"] {
        ok(&owner.swim("leave", &[]));
        owner.ended();
        owner = start();
        ok(&owner.swim("set", &["round", round]));
        assert_eq!(client.record().1["Key"], "round", "no other value has changed");
    }
    owner.wait_for(&format!("Restored 4 value(s) from {file}"));
    assert_eq!(listed(), "a  1\nb  1\nc  5000\nround  1\n");
}

#[test]
fn lifetimes_go_on_while_the_agent_is_stopped() {
    let files = Directory::new("values-expire");
    let file = files.path().join("values").display().to_string();
    let agent = Agent::start("a", &["-values-file", &file]);
    ok(&agent.swim("set", &["-for=2s", "soon", "x"]));
    ok(&agent.swim("set", &["-for=1h", "late", "x"]));
    ok(&agent.swim("set", &["-for=1ms", "over", "x"]));
    drop(agent);
    let agent = Agent::start("a", &["-values-file", &file]);
    assert_eq!(agent.swim("get", &["over"]).code, Some(1));
    until(|| agent.swim("get", &[]).stdout, |found| found == "late  1\n");
    drop(agent);

    // Serf's wire format has no values, but the file keeps them.
    let mut agent = Agent::start("a", &["-values-file", &file, "-wire=serf"]);
    agent.wait_for(&format!("[WARN] agent: Value 'late' of {file} is not published"));
    assert_eq!(agent.swim("set", &["-delete", "late"]).code, Some(1));
    assert!(fs::read_to_string(&file).unwrap().contains("late"));
}

#[test]
fn values_that_cannot_be_kept_are_refused() {
    let files = Directory::new("values-unkept");
    let agent = Agent::start_in(files.path(), &["-values-file=gone/values"]);
    let refused = agent.swim("set", &["key", "x"]);
    assert!(refused.stdout.contains("Failed to write values file gone/values: no such file"), "{refused:?}");
    assert_eq!(ok(&agent.swim("get", &[])), "");
}

const UNSTORED: &str = "the change is published, but will not survive a restart";

#[test]
fn values_are_stored_beside_the_snapshot_for_one_name() {
    let files = Directory::new("default-values");
    let snapshot = format!("-snapshot={}", files.path().join("snapshot").display());
    ok(&Agent::start("a", &[&snapshot]).swim("set", &["maintenance", "disk"]));
    for (name, has_value) in [("clone", false), ("a", true)] {
        let said = Agent::start(name, &[&snapshot]).swim("get", &["maintenance"]);
        assert_eq!(said.stdout.contains("disk"), has_value, "{name}: {said:?}");
    }

    let agent = Agent::start("a", &[&snapshot]);
    let other = files.write("snapshot.values", "somebody's notes");
    let said = agent.swim("set", &["maintenance", "over"]).stdout;
    assert!(said.contains(UNSTORED) && said.contains("not overwritten"), "{said}");
    assert_eq!(fs::read_to_string(other).unwrap(), "somebody's notes");
}

#[test]
fn a_damaged_default_file_is_never_overwritten() {
    let files = Directory::new("unusable-values");
    let snapshot = format!("-snapshot={}", files.path().join("snapshot").display());
    ok(&Agent::start("a", &[&snapshot]).swim("set", &["maintenance", "disk"]));
    let intact = fs::read_to_string(files.path().join("snapshot.values")).unwrap();
    let damaged = intact.replacen(',', "", 1);
    let file = files.write("snapshot.values", &damaged);
    let said = swim(&["validate", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", &snapshot]);
    assert!(said.code == Some(0) && said.stderr.contains("the agent would exit"), "{said:?}");

    let said = swim(&["agent", "-node=a", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", &snapshot]);
    assert!(
        said.code == Some(1) && said.stdout.contains(&file) && said.stdout.contains("Correct or remove"),
        "{said:?}"
    );
    assert_eq!(fs::read_to_string(file).unwrap(), damaged);
    drop(Agent::start_with(crate::support::name_serf, "127.0.0.1", "a", &[&snapshot]));

    files.write("snapshot.values", "");
    let said = swim(&["agent", "-node=a", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", &snapshot]);
    assert!(said.code == Some(1) && said.stdout.contains("it is empty"), "{said:?}");

    files.write("snapshot.values", &intact);
    assert!(Agent::start("a", &[&snapshot]).swim("get", &["maintenance"]).stdout.contains("disk"));
}

#[test]
fn a_change_that_cannot_be_stored_is_published_and_fails() {
    let files = Directory::new("unstored-values");
    let snapshot = format!("-snapshot={}", files.path().join("snapshot").display());
    ok(&Agent::start("a", &[&snapshot]).swim("set", &["shards", "1-9"]));

    // This directory is in the way of the file's next version.
    let obstacle = files.path().join("snapshot.values.new");
    fs::create_dir(&obstacle).unwrap();
    let agent = Agent::start("a", &[&snapshot]);
    ok(&agent.swim("set", &["shards", "1-9"]));
    for (name, arguments) in [("set", ["maintenance", "disk"]), ("tags", ["-set", "state=draining"])] {
        let said = agent.swim(name, &arguments);
        assert!(said.code == Some(1) && said.stdout.contains(UNSTORED), "{said:?}");
    }
    assert!(ok(&agent.swim("get", &["maintenance"])).contains("disk"));
    assert!(ok(&agent.swim("members", &[])).contains("draining"));
    assert!(fs::read_to_string(files.path().join("snapshot.values")).unwrap().contains("shards"));

    fs::remove_dir(obstacle).unwrap();
    ok(&agent.swim("set", &["maintenance", "disk"]));
    drop(agent);
    assert_eq!(ok(&Agent::start("a", &[&snapshot]).swim("get", &[])), "maintenance  4\nshards  3\n");
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "namespaces: needs a mount namespace and iproute2"]
fn a_short_value_is_stored_on_a_full_disk() {
    let script = r#"
mkdir disk
mount -t tmpfs -o size=256k none disk
$swim agent -node=c -bind=127.0.0.3 -rpc-addr="unix:$PWD/c" -snapshot=disk/snapshot >c.log 2>&1 &
until [ -S c ]; do sleep 0.1; done
export SERF_RPC_ADDR="unix:$PWD/c"
$swim set shards 1-9 >/dev/null
cat /dev/zero >disk/log 2>/dev/null || true
$swim set maintenance disk >/dev/null
$swim set cert "$(seq 2000)" 2>&1 | grep -o 'will not survive'
grep -o 'cert\|maintenance\|shards' disk/snapshot.values
"#;
    let expected = ["met", "will not survive", "maintenance", "shards"];
    assert_eq!(crate::faults::in_a_network_of_its_own(script), expected);
}

/// A value goes away with its member.
#[test]
fn values_of_forgotten_members_are_reported_as_removed() {
    let handler = "-event-handler=value:cert=echo \"<$SERF_VALUE_MEMBER:$SERF_VALUE_REMOVED>\"";
    let mut reader = Agent::start("reader", &["-log-level=debug", handler]);
    let owner = Agent::start("owner", &["-join", &reader.bind.to_string()]);
    ok(&owner.swim("set", &["cert", "one"]));
    reader.wait_for("<owner:>");
    let mut client = Client::shaken(&reader);
    assert_eq!(client.ask("stream", 1, &json!({ "Type": "value" })), Ok(None));
    drop(owner);
    reader.members_until(|members| members.contains("failed"));
    ok(&reader.swim("force-leave", &["-prune", "owner"]));
    reader.wait_for("<owner:1>");
    assert_eq!(client.record(), (1, json!({ "Event": "value", "Key": "cert", "Member": "owner", "Value": null })));
}

#[test]
fn values_that_serfs_wire_takes_away_are_logged() {
    let serf = Agent::start("serf", &["-wire=serf"]);
    let mut agent = Agent::start("a", &["-log-level=debug", "-event-handler=value=echo \"<$SERF_VALUE_REMOVED>\""]);
    ok(&agent.swim("set", &["cert", "one"]));
    ok(&agent.swim("join", &[&serf.bind.to_string()]));
    agent.wait_for("[WARN] agent: Value 'cert' is lost: the agent has adopted Serf's wire format");
    agent.wait_for("<1>");
}
