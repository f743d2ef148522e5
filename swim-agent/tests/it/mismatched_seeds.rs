//! What both sides log when a seed answers, but its key or label differs.

use crate::support::{Agent, at_once};

const KEY: &str = "-encrypt=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";
const OTHER_KEY: &str = "-encrypt=T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s=";

/// With an interval of one second and its backoff, the last of these attempts comes after the five seconds at which
/// an agent warns of silent seeds.
const ATTEMPTS: usize = 5;

#[test]
fn the_log_names_the_mismatch_and_not_the_firewall() {
    #[rustfmt::skip]
    let table: [(&[&str], &[&str], &str); 6] = [
        // the seed's flags, the joiner's flags, what the seed logs
        (&[],           &[KEY],        "The sender is encrypting, but this agent has no key"),
        (&[KEY],        &[],           "The sender is not encrypting"),
        (&[KEY],        &[OTHER_KEY],  "The sender encrypts with another key"),
        (&["-label=a"], &[],           "The sender has no label, but this agent has one"),
        (&[],           &["-label=b"], "The sender has a label, but this agent has none"),
        (&["-label=a"], &["-label=b"], "The sender's label differs from this agent's"),
    ];
    at_once(table, |(seed_flags, joiner_flags, expected)| {
        let mut seed = Agent::start("seed", seed_flags);
        let join = format!("-retry-join={}", seed.bind);
        let mut joiner = Agent::start("joiner", &[&[&*join, "-heal-interval=1s"], joiner_flags].concat());
        seed.wait_for(expected);
        if !expected.contains("label") {
            seed.wait_until(|log| log.contains("key (-encrypt, -encrypt-file or -keyring-file)"));
        }
        joiner.wait_for_several(ATTEMPTS, "answers, but cannot be joined");
        assert!(!joiner.output.contains("Could not join any seed"), "{}", joiner.output);
    });
}
