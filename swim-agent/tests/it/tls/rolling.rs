//! The rounds of restarts in docs/security.md, under a stream of events.

use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::{fs, thread};

use serde_json::json;

use super::{all_alive, authority, flags, metric};
use crate::client::Client;
use crate::support::{Agent, Directory, reserved};

const NAMES: [&str; 3] = ["a", "b", "c"];
const KEY: &str = "-encrypt=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";

struct Rolling {
    agents: Vec<Agent>,
    snapshots: Directory,
    /// What the earlier processes of each member have logged.
    logs: [String; 3],
    sent: u64,
}

impl Rolling {
    fn start(flags: impl Fn(&str) -> Vec<String>) -> Self {
        let snapshots = Directory::new("rolling");
        let mut cluster = Self { agents: Vec::new(), snapshots, logs: Default::default(), sent: 0 };
        for name in NAMES {
            let seed = cluster.agents.first().map(|first| format!("-join={}", first.bind));
            let flags = flags(name).into_iter().chain(seed).chain([format!("-bind={}", reserved())]);
            cluster.agents.push(cluster.agent(name, flags));
        }
        all_alive(&cluster.agents);
        cluster
    }

    fn agent(&self, name: &str, flags: impl Iterator<Item = String>) -> Agent {
        let snapshot = format!("-snapshot={}", self.snapshots.path().join(name).display());
        super::agent(name, &flags.collect::<Vec<_>>(), &[&snapshot, "-stall-tolerance=2m"])
    }

    /// Restarts each member with new flags, while the next one sends events.
    fn round(&mut self, flags: impl Fn(&str) -> Vec<String>) {
        for (at, name) in NAMES.into_iter().enumerate() {
            let (mut sender, is_over) = (Client::shaken(&self.agents[(at + 1) % 3]), &AtomicBool::new(false));
            let (mut sent, least) = (self.sent, self.sent + 10);
            thread::scope(|scope| {
                scope.spawn(|| {
                    while sent < least || !is_over.load(Ordering::Relaxed) && sent < least + EVENTS_MAX {
                        sent += 1;
                        let event = json!({ "Name": format!("e{sent}."), "Coalesce": false });
                        assert_eq!(sender.ask("event", sent, &event), Ok(None));
                        thread::sleep(Duration::from_millis(20));
                    }
                });
                let old = &mut self.agents[at];
                old.signal("TERM");
                old.ended();
                self.logs[at] += &old.output;
                let bind = format!("-bind={}", old.bind);
                self.agents[at] = self.agent(name, flags(name).into_iter().chain([bind]));
                all_alive(&self.agents);
                thread::sleep(Duration::from_millis(200));
                is_over.store(true, Ordering::Relaxed);
            });
            let earlier = core::mem::replace(&mut self.sent, sent);
            for (agent, log) in self.agents.iter_mut().zip(&self.logs) {
                for line in (earlier + 1..=sent).map(|number| format!("user-event: e{number}.")) {
                    if !log.contains(&line) {
                        agent.wait_for(&line);
                    }
                }
            }
        }
    }

    fn finish(self) {
        for (agent, log) in self.agents.iter().zip(self.logs) {
            let log = log + &agent.output;
            assert_eq!(log.matches("user-event: e").count() as u64, self.sent, "each event comes once: {log}");
            assert!(!log.contains("EventMemberFailed") && !log.contains("TLS connection"), "{log}");
            assert_eq!(metric(agent, "swim_tls_plain_connections_total"), 0.0);
        }
    }
}

/// Ends the sender if the test has failed.
const EVENTS_MAX: u64 = 5000;

#[test]
fn from_a_shared_key_to_tls() {
    let ca = authority(&NAMES);
    let mut cluster = Rolling::start(|_| vec![KEY.into()]);
    let (any_in, plain_out) = ("-encrypt-verify-incoming=false", "-encrypt-verify-outgoing=false");
    for more in
        [&[KEY, "-tls-mode=accept"][..], &[KEY, "-tls-mode=dial"], &[KEY, any_in], &[KEY, any_in, plain_out], &[]]
    {
        cluster
            .round(|name| flags(ca.path(), name).into_iter().chain(more.iter().map(|flag| (*flag).into())).collect());
    }
    cluster.finish();
}

#[test]
fn to_a_new_ca() {
    let (old, new, both) = (authority(&NAMES), authority(&NAMES), Directory::new("both"));
    let trust = ["ca", "crl"].map(|name| {
        let text = [&old, &new].map(|ca| fs::read_to_string(ca.path().join(format!("{name}.pem"))).unwrap());
        format!("-tls-{name}={}", both.write(name, &text.concat()))
    });
    let mut cluster = Rolling::start(|name| flags(old.path(), name));
    cluster.round(|name| [&flags(old.path(), name)[..], &trust].concat());
    cluster.round(|name| [&flags(new.path(), name)[..], &trust].concat());
    cluster.round(|name| flags(new.path(), name));
    cluster.finish();
}
