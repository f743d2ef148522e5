//! Tests who can reach an agent that has no key or no token (docs/security.md).

use crate::faults::in_a_network_of_its_own;

/// Each address is on the loopback interface of the test's own network.
const AGENT: &str = r#"
agent() { # name, flags
    name=$1 && shift
    "$swim" agent -node=$name -rpc-addr="unix:$PWD/$name" "$@" >$name.log 2>&1 &
    until [ -S $name ]; do sleep 0.1; done
}
"#;

#[test]
#[ignore = "namespaces: needs a network namespace, iproute2 and curl"]
fn without_a_key_only_the_allowed_networks_are_heard() {
    let script = r#"
for ip in 10.0.0.1 10.0.0.2 10.0.1.7; do ip address add $ip/32 dev lo; done
agent closed -bind=10.0.0.1 -allow=10.0.0.0/24 -metrics-addr=10.0.0.1:9100
agent allowing -bind=10.0.0.2 -allow=10.0.0.0/24 -allow=10.0.1.7/32
agent far -bind=10.0.1.7 $open
"$swim" join -rpc-addr="unix:$PWD/far" 10.0.0.1 2>&1 | grep -o 'its allowed_networks'
until_said closed 'Ignored 10.0.1.7, which is outside allowed_networks'
curl -s 10.0.0.1:9100/metrics | grep -o '^swim_strangers_ignored_total [1-9]' | cut -d' ' -f1
"$swim" join -rpc-addr="unix:$PWD/closed" 10.0.1.7 2>&1 | grep -o 'only to loopback and to its allowed_networks'
counted far alive
"$swim" join -rpc-addr="unix:$PWD/far" 10.0.0.2 >/dev/null
until_counted allowing alive 2

# Datagrams are ignored too.
agent quiet -bind=10.0.0.1:8000 -allow=10.0.0.0/24 -transport=udp-only
agent caller -bind=10.0.1.7:8000 $open -transport=udp-only -retry-join=10.0.0.1:8000
until_said quiet 'which is outside allowed_networks'
counted quiet alive
"#;
    let refusal = "only to loopback and to its allowed_networks";
    let expected = ["met", "its allowed_networks", "swim_strangers_ignored_total", refusal, "1", "1"];
    assert_eq!(in_a_network_of_its_own(&[AGENT, script].concat()), expected);
}

#[test]
#[ignore = "namespaces: needs a network namespace and iproute2"]
fn an_agent_that_other_hosts_can_reach_needs_a_key_or_allowed_networks() {
    let script = r#"
ip link add eth0 type veth peer name peer
ip address add 10.0.0.1/24 dev eth0
ip link set eth0 up && ip link set peer up
"$swim" agent -bind=0.0.0.0:8000 2>&1 | grep -o -e -dev -e 'swim keygen' -e -allow
"$swim" agent -bind=0.0.0.0:8000 -allow=10.0.1.0/24 2>&1 | grep -o allowed_networks
agent allowing -bind=0.0.0.0:8001 -allow=10.0.0.0/24
agent keyed -bind=0.0.0.0:8002 -encrypt="$("$swim" keygen)"
ln -s "$swim" serf
swim=./serf
agent like-serf -bind=0.0.0.0:8003
"#;
    let expected = ["met", "-dev", "swim keygen", "-allow", "allowed_networks"];
    assert_eq!(in_a_network_of_its_own(&[AGENT, script].concat()), expected);
}

/// Linux gives a connection to an interface's second address the first address as its source.
#[test]
#[ignore = "namespaces: needs a network namespace, iproute2 and curl"]
fn a_local_client_is_known_at_any_address() {
    let script = r#"
ip link add eth0 type veth peer name peer
for ip in 10.0.0.1 10.0.0.2; do ip address add $ip/24 dev eth0; done
ip link set eth0 up && ip link set peer up
key=$("$swim" keygen)
"$swim" agent -bind=10.0.0.1:8000 -encrypt="$key" -rpc-addr=10.0.0.2:7373 -metrics-addr=:9100 >c.log 2>&1 &
until_said c 'Log data'
"$swim" keys -rpc-addr=10.0.0.2:7373 -list | grep -cF "$key"
for ip in 127.0.0.1 10.0.0.1; do
    curl -s -o /dev/null -w '%{http_code}\n' -H 'Host: localhost:9100' $ip:9100/members
done
"#;
    assert_eq!(in_a_network_of_its_own(script), ["met", "1", "200", "403"]);
}

/// Only root can become another user, so this checks nothing for other users.
#[test]
#[ignore = "namespaces: needs root"]
fn another_user_can_only_list_the_members() {
    use std::os::unix::process::CommandExt as _;
    use std::process::Command;

    use crate::support::{Agent, Directory};

    const KEY: &str = "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";
    if !rustix::process::geteuid().is_root() {
        return;
    }
    let directory = Directory::new("other-user");
    let a = Agent::start(
        "a",
        &["-encrypt", KEY, "-config-file", &directory.write("a.json", r#"{"event_handlers": ["user=true hush"]}"#)],
    );
    // The other user may be unable to reach the program by its path.
    let program = std::fs::File::open(env!("CARGO_BIN_EXE_swim")).unwrap();
    let other = |name: &str, arguments: &[&str]| {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "exec 3<&1 1>&2; exec /proc/self/fd/3 \"$@\"", "swim", name, "-rpc-addr", &a.rpc]);
        let said = command.args(arguments).uid(65_534).current_dir("/").stdout(program.try_clone().unwrap());
        String::from_utf8(said.output().unwrap().stderr).unwrap()
    };
    assert!(other("members", &[]).contains("alive"));
    assert!(other("rtt", &["a"]).contains("rtt: "));
    let info = other("info", &[]);
    assert!(info.contains("members = 1") && !info.contains("hush"), "{info}");
    assert!(a.swim("info", &[]).stdout.contains("hush"));
    for line in ["event e", "query q", "tags -set=a=b", "get", "set k v", "monitor", "join 127.0.0.1:1", "leave"] {
        let words = Vec::from_iter(line.split(' '));
        let said = other(words[0], &words[1..]);
        assert!(said.contains("Permission denied") && said.contains("rpc_auth"), "{line}: {said}");
    }
    for flag in ["-list".to_owned(), format!("-install={KEY}"), format!("-use={KEY}"), format!("-remove={KEY}")] {
        let said = other("keys", &[&flag]);
        assert!(said.contains("Permission denied") && !said.contains(KEY), "{said}");
    }
    assert!(a.swim("keys", &["-list"]).stdout.contains(KEY));

    directory.write("a.json", r#"{"rpc_auth": "token"}"#);
    a.signal("HUP");
    a.swim_until("members", &[], |said| said.code == Some(1));
    assert!(other("keys", &["-rpc-auth=token", "-list"]).contains(KEY));
}
