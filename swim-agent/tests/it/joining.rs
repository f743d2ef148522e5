//! Tests joins that reach no other member, and reloads that change the list of members to join.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::{io, thread};

use crate::support::{Agent, Directory, reserved, swim};

fn alive(agent: &Agent, count: usize) {
    agent.members_until(|members| members.matches(" alive").count() == count);
}

/// If an agent reaches only itself, the join fails. If this counted as a success, the agent would not try again, and
/// would stay alone.
#[test]
fn the_agent_itself_is_no_cluster() {
    let a = Agent::start("a", &[]);
    let own = a.bind.to_string();
    let joined = a.swim("join", &[&own]);
    assert_eq!(joined.code, Some(1));
    let said = "Failed to join 127.0.0.1: no other member answers there";
    assert!(joined.stdout.contains(said), "{}", joined.stdout);
    let b = Agent::start("b", &[]);
    let joined = b.swim("join", &[&b.bind.to_string(), &own]);
    assert_eq!(joined.stdout, "Successfully joined cluster by contacting 1 nodes.\n");
    // A join that reaches only the agent itself also fails if the agent is already in a cluster.
    assert_eq!(b.swim("join", &[&b.bind.to_string()]).code, Some(1));
}

/// The first member of a new cluster tries to join through a load balancer. There is no other member yet, so the load
/// balancer connects the member to itself, and the join fails.
#[test]
fn the_agent_itself_behind_another_address() {
    let a = Agent::start("a", &[]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (balancer, member) = (listener.local_addr().unwrap().to_string(), a.bind);
    thread::spawn(move || {
        for near in listener.incoming() {
            let (near, far) = (near.unwrap(), TcpStream::connect(member).unwrap());
            for (mut from, mut to) in [(near.try_clone().unwrap(), far.try_clone().unwrap()), (far, near)] {
                thread::spawn(move || {
                    let _ = io::copy(&mut from, &mut to);
                    let _ = to.shutdown(Shutdown::Write);
                });
            }
        }
    });
    let joined = a.swim("join", &[&balancer]);
    assert_eq!(joined.code, Some(1));
    let said = "Failed to join 127.0.0.1: no other member answers there";
    assert!(joined.stdout.contains(said), "{}", joined.stdout);
    let b = Agent::start("b", &[]);
    let joined = b.swim("join", &[&balancer]);
    assert_eq!(joined.stdout, "Successfully joined cluster by contacting 1 nodes.\n");
}

/// All members may have the same list of members to join, although it contains their own addresses.
#[test]
fn one_list_for_all_members() {
    let (first, second) = (reserved().to_string(), reserved().to_string());
    for flag in ["-join", "-retry-join"] {
        let [one, two] = [&first, &second].map(|address| format!("{flag}={address}"));
        let start = |name: &str, bind: &str| {
            Agent::start(name, &["-retry-interval=1s", "-retry-max=1", &one, &two, &format!("-bind={bind}")])
        };
        let mut a = start("a", &first);
        if flag == "-join" {
            assert!(a.output.contains("No other member answers yet."), "{}", a.output);
        }
        a.wait_for_several(4, "Joining cluster...");
        assert_eq!(a.output.matches("[WARN] agent: Join failed: ").count(), 1, "{}", a.output);
        let b = start("b", &second);
        a.wait_for("[INFO] agent: Join completed. Synced with 1 initial agents");
        alive(&b, 2);
    }
}

/// All members may be configured to join the same single member. That member, which can only reach itself at first,
/// stops trying once others have joined it.
#[test]
fn one_member_for_all_members() {
    let first = reserved().to_string();
    let seed = format!("-retry-join={first}");
    let mut a = Agent::start("a", &["-retry-interval=1s", &seed, &format!("-bind={first}")]);
    a.wait_for("[WARN] agent: Join failed: ");
    let b = Agent::start("b", &[&seed]);
    alive(&b, 2);
    a.wait_for("[INFO] agent: Join completed. Other agents have joined this one");
}

#[test]
fn a_seed_with_members_no_longer_calls_itself_the_first() {
    let (own, absent) = (reserved(), reserved());
    let seeds = [format!("-retry-join={own}"), format!("-retry-join={absent}")];
    let mut a = Agent::start("a", &["-retry-interval=1s", &seeds[0], &seeds[1], &format!("-bind={own}")]);
    a.wait_for("this agent is the first of its cluster");
    let _b = Agent::start("b", &[&seeds[0]]);
    a.wait_for("EventMemberJoin: b");
    // An attempt may have been under way during the join.
    for attempts in [2, 1] {
        a.forget();
        a.wait_for_several(attempts, "Joining cluster...");
    }
    assert!(!a.output.contains("first of its cluster"), "{}", a.output);
}

/// A wrong address in `retry_join` can be corrected without a restart.
#[test]
fn corrected_members_to_join() {
    let directory = Directory::new("corrected");
    let a = Agent::start("a", &[]);
    let config = |seed: &str| directory.write("a.json", &format!("{{\"retry_join\": [\"{seed}\"]}}"));
    for first in [reserved().to_string(), String::new()] {
        let file = if first.is_empty() { directory.write("a.json", "{}") } else { config(&first) };
        // The interval is so long that the join succeeds in time only if the reload causes an immediate attempt.
        let mut b = Agent::start("b", &["-config-file", &file, "-retry-interval=10m"]);
        if !first.is_empty() {
            b.wait_for("retrying in 10m0s");
        }
        config(&a.bind.to_string());
        b.signal("HUP");
        b.wait_for("[INFO] agent: Join completed. Synced with 1 initial agents");
        alive(&b, 2);
        // If an agent already belongs to a cluster, a reload with another address to join does not make it join that
        // address.
        config(&reserved().to_string());
        b.forget();
        b.signal("HUP");
        b.wait_for("Reloading configuration...");
        assert_eq!(b.swim("event", &["after-the-reload"]).code, Some(0));
        b.wait_for("Received event: user-event: after-the-reload");
        assert!(!b.output.contains("Joining cluster"), "{}", b.output);
        assert_eq!(b.swim("leave", &[]).code, Some(0));
        b.ended();
    }
}

/// An address without a host, such as `:7946`, stands for all interfaces of this machine, for IPv4 and IPv6.
#[test]
fn both_address_families() {
    let a = Agent::start("a", &["-bind=:0", "-allow=127.0.0.0/8", "-rpc-addr=:0", "-advertise=127.0.0.1:1"]);
    let (rpc, port) = (a.rpc.rsplit(':').next().unwrap(), a.bind.port());
    let hosts: &[&str] = if TcpListener::bind("[::1]:0").is_ok() { &["127.0.0.1", "[::1]"] } else { &["127.0.0.1"] };
    for host in hosts {
        let members = swim(&["members", &format!("-rpc-addr={host}:{rpc}")]);
        assert_eq!(members.code, Some(0), "{host}: {}", members.stdout);
        assert!(TcpStream::connect(format!("{host}:{port}")).is_ok(), "{host}");
    }
}
