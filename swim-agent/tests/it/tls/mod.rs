//! Agents with mutual TLS, and the command `tls`.

mod command;
mod openssl;
mod rolling;

use std::fs;
use std::net::UdpSocket;
use std::path::Path;

use swim_driver::conformance::support::{join, options, reaches, start_with};
use swim_tokio::{Options, Tls};

use crate::metrics::{ask, value};
use crate::moving::on_two_hosts;
use crate::support::{Agent, Directory, Finished, NO_LEAVE, swim};

/// Runs `swim tls` for the CA in `directory`.
fn tls(directory: &Path, arguments: &[&str]) -> Finished {
    swim(&[&["tls", &format!("-dir={}", directory.display())], arguments].concat())
}

/// A directory with a CA, and certificates for the `members`.
fn authority(members: &[&str]) -> Directory {
    let directory = Directory::new("tls");
    assert_eq!(tls(directory.path(), members).code, Some(0));
    directory
}

fn flags(directory: &Path, member: &str) -> Vec<String> {
    let files = [("ca", "ca"), ("crl", "crl"), ("cert", member), ("key", &format!("{member}-key"))];
    files.map(|(flag, name)| format!("-tls-{flag}={}/{name}.pem", directory.display())).into()
}

fn agent(name: &str, flags: &[String], more: &[&str]) -> Agent {
    let usual = ["-metrics-addr=127.0.0.1:0", "-stall-tolerance=4s"];
    Agent::start(name, &flags.iter().map(String::as_str).chain(usual).chain(more.iter().copied()).collect::<Vec<_>>())
}

fn metric(agent: &Agent, series: &str) -> f64 {
    let metrics = ask(agent.banner("Metrics"), "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n");
    value(&metrics, series).unwrap_or_else(|| panic!("no {series} in {metrics}"))
}

fn all_alive(agents: &[Agent]) {
    for agent in agents {
        agent.members_until(|members| members.matches("alive").count() == agents.len());
    }
}

fn reload(agents: &mut [Agent]) {
    agents.iter().for_each(|agent| agent.signal("HUP"));
    for agent in agents {
        agent.wait_for("Reloaded the TLS files");
        assert!(!agent.output.contains("EventMemberFailed"), "{}", agent.output);
        agent.output = agent.output.replace("Reloaded the TLS files", "");
    }
}

#[test]
fn the_list_of_a_replaced_ca_may_go_later() {
    let (old, new) = (authority(&["gone"]), authority(&["a"]));
    assert_eq!(tls(old.path(), &["-revoke", "gone"]).code, Some(0));
    let own = ["ca.pem", "crl.pem"].map(|name| (name, fs::read_to_string(new.path().join(name)).unwrap()));
    for (name, text) in &own {
        new.write(name, &(fs::read_to_string(old.path().join(name)).unwrap() + text));
    }
    let mut agents = [agent("a", &flags(new.path(), "a"), &[])];
    for (name, text) in &own {
        new.write(name, text);
        reload(&mut agents);
    }
}

#[test]
fn an_older_list_is_rejected() {
    let ca = authority(&["a", "b"]);
    let older = fs::read_to_string(ca.path().join("crl.pem")).unwrap();
    let mut agents = [agent("a", &flags(ca.path(), "a"), &[])];
    assert_eq!(tls(ca.path(), &["-revoke", "b"]).code, Some(0));
    reload(&mut agents);
    ca.write("crl.pem", &older);
    agents[0].signal("HUP");
    agents[0].wait_for("or older than the one in use (revoked certificates that it lacks: 1)");

    let unaware = Vec::from_iter(flags(ca.path(), "b").into_iter().filter(|flag| !flag.contains("crl")));
    let revoked = agent("b", &unaware, &[]);
    assert_eq!(revoked.swim("join", &[&agents[0].bind.to_string()]).code, Some(1));
}

#[test]
fn the_life_of_a_cluster() {
    life(4);
}

#[test]
#[ignore = "alone: starts ten agents, and changes their certificates"]
fn the_life_of_ten_agents() {
    life(10);
}

fn life(count: usize) {
    let names: Vec<_> = (0..count).map(|n| format!("m{n}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let (old, new, installed) = (authority(&names), authority(&names), Directory::new("installed"));
    let install = |name: &str, from: &[&Directory]| {
        let text = from.iter().map(|from| fs::read_to_string(from.path().join(name)).unwrap()).collect::<String>();
        installed.write(name, &text);
    };
    let install_member = |name: &str, from| [".pem", "-key.pem"].map(|end| install(&format!("{name}{end}"), &[from]));
    let install_trust = |from: &[&Directory]| ["ca.pem", "crl.pem"].map(|name| install(name, from));
    install_trust(&[&old]);
    let mut agents: Vec<Agent> = Vec::new();
    for name in &names {
        install_member(name, &old);
        let join = agents.first().map(|first| format!("-join={}", first.bind));
        let more: Vec<_> =
            join.as_deref().into_iter().chain(["-event-handler=query:who=echo $SERF_SELF_NAME"]).collect();
        agents.push(agent(name, &flags(installed.path(), name), &more));
    }
    let works = |agents: &mut [Agent], word: &str| {
        all_alive(agents);
        assert_eq!(agents[1].swim("event", &["-coalesce=false", word]).code, Some(0));
        assert_eq!(agents[1].swim("set", &["step", word]).code, Some(0));
        for agent in agents.iter_mut() {
            agent.wait_for(&format!("user-event: {word}"));
            agent.members_until(|_| agent.swim("get", &["-member=m1", "step"]).stdout.contains(word));
        }
    };
    works(&mut agents, "joined");
    let answers = agents[2].swim("query", &["-until-answered", "-timeout=1h", "who"]).stdout;
    assert!(names.iter().all(|name| answers.contains(&format!("Response from '{name}': {name}"))), "{answers}");
    assert!(agents[0].output.contains("Encrypted: true") && metric(&agents[0], "swim_encrypted") == 1.0);
    assert!(agents[0].swim("info", &[]).stdout.contains("encrypted = true"));
    // Another test may have a UDP port with the same number as one of them.
    assert!(agents.iter().filter(|agent| UdpSocket::bind(agent.bind).is_err()).count() <= 1);

    let days = |agent: &Agent| (metric(agent, "swim_tls_certificate_expiry_seconds") / 86_400.0).round();
    assert_eq!(days(&agents[1]), 365.0);
    assert_eq!(tls(old.path(), &["-renew", "-days=30", "m1"]).code, Some(0));
    install_member("m1", &old);
    reload(&mut agents[1..2]);
    assert_eq!(days(&agents[1]), 30.0);

    install_trust(&[&old, &new]);
    reload(&mut agents);
    works(&mut agents, "both");
    names.iter().for_each(|name| _ = install_member(name, &new));
    reload(&mut agents);
    works(&mut agents, "replaced");
    install_trust(&[&new]);
    reload(&mut agents);
    works(&mut agents, "new");
    assert!(agents.iter().all(|agent| metric(agent, "swim_tls_refusals_total") == 0.0));

    let revoked = agents.pop().unwrap();
    assert_eq!(tls(new.path(), &["-revoke", &revoked.name]).code, Some(0));
    install_trust(&[&new]);
    for agent in &mut agents {
        agent.signal("HUP");
    }
    for agent in &mut agents {
        agent.wait_for(&format!("EventMemberFailed: {}", revoked.name));
    }
    let back = revoked.swim("join", &[&agents[0].bind.to_string()]).stdout;
    assert!(back.contains("TLS: the peer refused this member's certificate: it is revoked"), "{back}");
    agents[0].wait_for("this member refused the peer's certificate: it is revoked");
    works(&mut agents, "revoked");

    drop(agents.pop());
    works(&mut agents, "crashed");
}

/// Silence would take ten minutes to count.
#[test]
fn a_crash_is_seen_through_tls_and_a_stop_is_not_taken_for_one() {
    let (names, patient) = (["a", "b", "c", "d", "e"], "-stall-tolerance=10m");
    let ca = authority(&names);
    let mut agents = vec![agent("a", &flags(ca.path(), "a"), &[patient])];
    let join = format!("-join={}", agents[0].bind);
    agents.extend(names[1..].iter().map(|name| agent(name, &flags(ca.path(), name), &[patient, &join, NO_LEAVE])));
    all_alive(&agents);
    for agent in &agents {
        agent.members_until(|_| metric(agent, "swim_tunnels") >= 4.0);
    }
    drop(agents.pop());
    agents[0].wait_for("EventMemberFailed: e");
    agents[3].signal("TERM");
    agents[3].ended();
    std::thread::sleep(core::time::Duration::from_secs(1));
    assert_eq!(agents[0].swim("members", &[]).stdout.matches("alive").count(), 4);
}

#[tokio::test]
async fn all_runtimes_speak_it() {
    let ca = authority(&["a"]);
    let [ca_file, cert, key] = ["ca.pem", "a.pem", "a-key.pem"].map(|name| ca.path().join(name));
    let with_tls = |name| Options { tls: Some(Tls::new(&ca_file, &cert, &key)), ..options(name) };
    let a: swim_tokio::Cluster = start_with(with_tls("a")).await;
    let b: swim_smol::Cluster = start_with(with_tls("b")).await;
    let file = serde_json::json!({
        "name": "c", "bind": "127.0.0.1:0", "tls": { "ca": ca_file, "cert": cert, "key": key, "mode": "only" },
    });
    let c: swim_asyncstd::Cluster = start_with(serde_json::from_value(file).unwrap()).await;
    join(&b, &a).await;
    join(&c, &b).await;
    join(&a, &c).await;
    reaches(&a, b"c").await;
    reaches(&b, b"a").await;
    reaches(&c, b"b").await;
    for stats in [a.tls_stats(), b.tls_stats(), c.tls_stats()].map(Option::unwrap) {
        assert!(stats.handshakes >= 2 && (stats.refusals, stats.plain_connections) == (0, 0), "{stats:?}");
    }
}

#[test]
fn both_sides_log_a_peer_without_tls() {
    let ca = authority(&["a"]);
    let (mut secure, mut plain) = (agent("a", &flags(ca.path(), "a"), &[]), agent("b", &[], &[]));
    assert!(plain.swim("join", &[&secure.bind.to_string()]).stdout.contains("TLS: the peer accepts only TLS"));
    secure.wait_for("failed: this member refused a peer without TLS");
    assert!(secure.swim("join", &[&plain.bind.to_string()]).stdout.contains("it runs without TLS"));
    plain.wait_for("failed: the peer uses TLS, but this member does not");
    secure.wait_for(&format!("TLS connection to {} failed: the peer closed", plain.bind));
    let said = secure.swim("join", &[&plain.rpc.to_string()]).stdout;
    assert!(said.contains("has another gossip port"), "{said}");

    ca.write("a.pem", "");
    secure.signal("HUP");
    secure.wait_for("its previous content stays in use: certificate file");
    assert!(metric(&secure, "swim_tls_reload_errors_total") >= 1.0);
}

#[test]
fn the_keys_of_a_file_take_effect() {
    let directory = Directory::new("tls");
    assert_eq!(tls(&directory.path().join("tls"), &["-name=gossip.example", "web-1"]).code, Some(0));
    let file = concat!("-config-file=", env!("CARGO_MANIFEST_DIR"), "/tests/deployment/tls/agent.json");
    let mut agent = Agent::start_in(directory.path(), &[file]);
    agent.wait_for("TLS: dial, NOT ENFORCED YET");
    agent.wait_for("this member also accepts traffic without it");
    let info = agent.swim("info", &[]).stdout;
    assert!(info.contains("tls = dial") && info.contains("encrypted = false"), "{info}");
}

#[test]
fn settings_that_cannot_work_are_refused() {
    let ca = authority(&["a"]);
    let all = flags(ca.path(), "a");
    for (given, more, expected) in [
        (&all[..3], "-tls-mode=only", "-tls-key is missing"),
        (&all[..0], "-tls-mode=dial", "-tls-ca is missing"),
        (&all[..], "-tls-mode=on", "Unknown TLS mode: on"),
        (&all[..], "-wire=serf", "TLS cannot be used with -wire=serf"),
        (&all[..], "-discover=x", "TLS cannot be used with -discover"),
        (&all[..], "-encrypt=AAAAAAAAAAAAAAAAAAAAAA==", "TLS cannot be used with a key of 16 or 24 bytes"),
        (&all[..], "-tls-name=other", "lacks the cluster name 'other'"),
        (&all[..], "-tls-key=/dev/zero", "key file /dev/zero: not a regular file"),
    ] {
        let mut arguments = vec!["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0"];
        arguments.extend(given.iter().map(String::as_str).chain([more]));
        let finished = swim(&arguments);
        assert!(finished.code == Some(1) && finished.stdout.contains(expected), "{more}: {finished:?}");
    }
}

/// The link needs about 20 s for the joiner's state, of which the buffers of TLS and TCP could take most at once.
#[test]
#[ignore = "namespaces: needs a network namespace and iproute2"]
fn a_long_state_passes_a_narrow_link() {
    on_two_hosts(
        r#"
"$swim" tls m
echo '{"user_event_size_limit": 9216}' >long.json
for n in 1 2; do
    agent $n -bind=10.0.1.$n -config-file=long.json -tls-ca=tls/ca.pem -tls-cert=tls/m.pem -tls-key=tls/m-key.pem
done
for n in $(seq 40); do
    "$swim" event -rpc-addr="unix:$PWD/m2" -coalesce=false report "x$(head -c 6600 /dev/urandom | base64 -w 0)"
done
tc -n h2 qdisc add dev overlay root tbf rate 128kbit burst 1600 latency 1s
"$swim" join -rpc-addr="unix:$PWD/m2" -replay 10.0.1.1"#,
    );
}
