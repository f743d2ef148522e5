//! Agents with `-transport=udp-only`, and the README's driver, which needs that transport.

use std::process::Command;

use crate::bare::example;
use crate::handlers::event;
use crate::support::{Agent, Running, reserved, swim};

const UDP_ONLY: &str = "-transport=udp-only";
const NO_ANSWER: &str = "no answer in time (is it running, and is its transport also udp-only?)";

/// The example `udp_only` of the core. `docs/tests/complete.rs` checks that the documentation shows the same code.
fn readme_driver() -> Command {
    example("udp_only")
}

#[test]
fn the_driver_in_the_readme_joins_an_agent_and_prints_its_events() {
    let agent = Agent::start("a", &[UDP_ONLY]);
    let mut driver = readme_driver();
    driver.arg(agent.bind.to_string());
    let mut driver = Running::spawn(driver);
    agent.members_until(|members| members.contains("bare-") && members.matches(" alive").count() == 2);
    driver.wait_for("name: a,");
    event(&agent, "deploy", "");
    driver.wait_for("User {");
}

#[test]
fn agents_say_that_they_use_it_and_pass_the_check_of_paths() {
    let mut first = Agent::start("a", &["-dev", UDP_ONLY, "-stall-tolerance=1h"]);
    first.wait_for("Transport: udp-only");
    first.wait_for("agent -dev -transport=udp-only -node=second");
    let second = Agent::start("b", &[UDP_ONLY, &format!("-join={}", first.bind)]);
    assert!(second.swim("info", &[]).stdout.contains("transport = udp-only"));
    second.swim_until("reachability", &[], |it| it.stdout.ends_with("Successfully contacted all live nodes\n"));

    drop(second);
    let failed = first.swim("reachability", &[]);
    let said = failed.stdout + &failed.stderr;
    assert!(said.contains("only UDP has to pass"), "{said}");
}

#[test]
fn a_mistaken_mix_explains_itself() {
    let mut seed = Agent::start("seed", &["-label=one"]);
    let mut joiner = Agent::start("joiner", &["-label=one", UDP_ONLY, &format!("-retry-join={}", seed.bind)]);
    joiner.wait_for(NO_ANSWER);
    seed.wait_for(&format!("{} uses -transport=udp-only, but this agent does not", joiner.bind));
    for (mut agent, misleading) in [(joiner, "TCP"), (seed, "label")] {
        agent.signal("TERM");
        agent.ended();
        assert!(!agent.output.contains(misleading), "{}", agent.output);
    }
}

#[test]
fn a_seed_that_lacks_the_flag_does_not_start_a_second_cluster() {
    let (running, own) = (Agent::start_reserved("running", &[UDP_ONLY]), reserved());
    let seeds = [own, running.bind].map(|seed| format!("-retry-join={seed}"));
    let mut forgetful = Agent::start("forgetful", &[&format!("-bind={own}"), &seeds[0], &seeds[1]]);
    let cause = format!("{} refuses TCP because it uses -transport=udp-only", running.bind);
    forgetful.wait_for(&cause);
    let ready = forgetful.swim_until("ready", &["-timeout=1s"], |it| it.stdout.contains(&cause));
    assert_eq!(ready.code, Some(1));
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "namespaces: needs a network namespace, iproute2 and nftables"]
fn a_seed_without_the_flag_is_not_ready_behind_a_firewall_that_drops_tcp() {
    let script = r#"
nft 'add table ip t; add chain ip t in { type filter hook input priority 0; }; add rule ip t in tcp dport 8001 drop'
"$swim" agent -node=running -bind=127.0.0.1:8001 -rpc-addr="unix:$PWD/running" -transport=udp-only >running.log 2>&1 &
"$swim" agent -node=forgetful -bind=127.0.0.1:8002 -rpc-addr="unix:$PWD/forgetful" -profile=local \
    -retry-join=127.0.0.1:8001 -retry-join=127.0.0.1:8002 >forgetful.log 2>&1 &
until_said forgetful 'transport=udp-only, but this agent does not'
"$swim" ready -rpc-addr="unix:$PWD/forgetful" >/dev/null || echo unready
"#;
    assert_eq!(crate::faults::in_a_network_of_its_own(script), ["met", "unready"]);
}

#[test]
fn the_driver_in_the_readme_says_why_it_cannot_join_an_ordinary_agent() {
    let seed = Agent::start("seed", &[]);
    let mut driver = readme_driver();
    driver.arg(seed.bind.to_string());
    Running::spawn(driver).wait_for(NO_ANSWER);
}

/// A socket for IPv4 cannot send to an IPv6 address, just as one on 127.0.0.1 cannot send to another host.
#[test]
fn the_driver_in_the_readme_says_that_it_cannot_send() {
    let mut driver = readme_driver();
    driver.arg(format!("[::1]:{}", reserved().port()));
    let mut driver = Running::spawn(driver);
    driver.wait_for("(os error");
    driver.wait_for("`UdpSocket::bind`");
}

#[test]
fn the_warning_about_silent_seeds_does_not_ask_for_tcp() {
    let seed = format!("-retry-join={}", reserved());
    let mut agent = Agent::start("a", &[UDP_ONLY, &seed, "-heal-interval=1s"]);
    agent.wait_for("that their port is open for UDP");
    assert!(!agent.output.contains("TCP"), "{}", agent.output);
}

#[test]
fn tls_is_refused() {
    let refused = swim(&["agent", "-bind=127.0.0.1:0", UDP_ONLY, "-tls-ca=ca", "-tls-cert=cert", "-tls-key=key"]);
    let said = refused.stdout + &refused.stderr;
    assert!(refused.code == Some(1) && said.contains("-transport=udp-only cannot be used with TLS"), "{said}");
}
