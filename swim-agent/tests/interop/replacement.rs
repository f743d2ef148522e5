//! Serf's agent is killed and ours takes its place with the same flags, and the other way round. The agents listen on
//! all interfaces, which is the default of Serf's agent, so each needs a network namespace of its own.

use std::process::Command;

/// A Serf agent that listens on all interfaces announces its IPv4 address in 16 bytes, and Serf's agents compare
/// addresses byte by byte. If our agent took its place and announced the same address in 4 bytes, the other agents
/// would ignore the tags of our agent. If they declared it failed, they would also ignore its refutation.
#[test]
#[ignore = "namespaces: needs a network namespace and iproute2"]
fn a_killed_agent_is_replaced_by_the_other_program() {
    // The script runs in a PID namespace of its own. When the script ends, the kernel kills all other processes in that
    // namespace, such as the agents.
    let output = Command::new("timeout")
        .args(["120", "unshare", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child"])
        .args(["/bin/sh", "-c", SCRIPT, env!("CARGO_BIN_EXE_swim")])
        .output()
        .expect("util-linux is installed");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{said}{}", String::from_utf8_lossy(&output.stderr));
    let expected = ["first", "second", "third"].map(|role| format!("{role} is alive\n{role} is back after a stall\n"));
    assert_eq!(said, expected.concat());
}

const SCRIPT: &str = r#"
set -e
mount -t proc proc /proc
ip link add here type veth peer name there
unshare --net sleep 120 &
neighbour="nsenter --net=/proc/$!/ns/net"
until ip link set there netns $! 2>/dev/null && [ -z "$(ip -o link show there 2>/dev/null)" ]; do sleep 0.1; done
ip address add 10.77.0.1/24 dev here
$neighbour ip address add 10.77.0.2/24 dev there
ip link set lo up
ip link set here up
$neighbour ip link set lo up
$neighbour ip link set there up

serf agent -profile=local -node=observer -bind=0.0.0.0 >/dev/null 2>&1 &
until serf members >/dev/null 2>&1; do sleep 0.1; done

# The time limit is that of the whole.
until_listed() {
    until serf members -name=replaced -status="$1" -tag="role=$2" | grep -q .; do sleep 0.1; done
}

# Program, role and a further flag: an agent that takes the place of the last one.
replace() {
    [ -z "$agent" ] || kill -KILL "$agent"
    $neighbour "$1" agent -profile=local -node=replaced -bind=0.0.0.0 -join=10.77.0.1 -tag="role=$2" $3 >/dev/null 2>&1 &
    agent=$!
    until_listed alive "$2"
    echo "$2 is alive"
    kill -STOP "$agent"
    until_listed failed "$2"
    kill -CONT "$agent"
    until_listed alive "$2"
    echo "$2 is back after a stall"
}

agent=
replace serf first
replace "$0" second -allow=10.77.0.0/24
replace serf third
"#;
