//! Fencing tokens in snapshots (`docs/protocol/elections.md` 4).

use core::time::Duration;
use std::fs;

use swim_driver::Leader;
use swim_sim::{Simulated, ms, secs};

use crate::members::{Members, stories};

const THREE: [&str; 3] = ["a", "b", "c"];

/// A directory with the members' snapshots.
struct Disks(tempfile::TempDir);

impl Disks {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("the temporary directory can be written"))
    }

    /// Starts the members with clocks that are so many seconds ahead, and lets them take part in the election.
    async fn start(&self, all: &Members<'_>, names: &[&str], ahead: i64) -> Vec<Leader<Simulated>> {
        for name in names {
            all.launch(name, |options| options.snapshot = Some(self.0.path().join(name)));
        }
        all.sim.sleep(secs(2)).await;
        names.iter().for_each(|name| all.sim.step_clock(name, ahead));
        names.iter().map(|name| all.at(name).elect("job", 3).expect("it has a snapshot")).collect()
    }

    fn token_lines(&self, name: &str) -> Vec<String> {
        let text = fs::read_to_string(self.0.path().join(name)).expect("the member has written it");
        text.lines().filter(|line| line.starts_with("# token: ")).map(str::to_owned).collect()
    }
}

async fn token_within(all: &Members<'_>, leaders: &[Leader<Simulated>], time: Duration) -> u64 {
    for _ in 0..time.as_millis() {
        if let Some(token) = leaders.iter().find_map(Leader::token) {
            return token;
        }
        all.sim.sleep(ms(1)).await;
    }
    panic!("nobody leads after {time:?}");
}

#[test]
fn the_token_rises_although_all_restart_with_clocks_that_are_behind() {
    for leaves in [false, true] {
        stories(2, async |all, _| {
            let disks = Disks::new();
            let leaders = disks.start(all, &THREE, 3600).await;
            let before = token_within(all, &leaders, secs(10)).await;
            for name in THREE {
                if leaves {
                    all.at(name).leave().await.expect("it runs");
                }
                all.sim.crash(name);
            }
            let leaders = disks.start(all, &THREE, 0).await;
            assert!(token_within(all, &leaders, secs(10)).await > before);
        });
    }
}

/// Only one member of the new majority has known the token, and it has restarted.
#[test]
fn the_token_rises_although_the_only_witness_restarts() {
    stories(2, async |all, _| {
        let disks = Disks::new();
        let leaders = disks.start(all, &["a", "b"], 3600).await;
        let before = token_within(all, &leaders, secs(10)).await;
        all.sim.crash("a");
        all.sim.crash("b");
        let leaders = disks.start(all, &["b", "c"], 0).await;
        assert!(token_within(all, &leaders, secs(20)).await > before);
    });
}

#[test]
fn only_a_new_token_is_written_and_the_handover_stays_quick() {
    stories(2, async |all, _| {
        let disks = Disks::new();
        let mut leaders = disks.start(all, &THREE, 0).await;
        let first = token_within(all, &leaders, secs(10)).await;
        all.sim.sleep(secs(20)).await;
        assert_eq!(THREE.map(|name| disks.token_lines(name)), THREE.map(|_| [format!("# token: {first} job")]));

        leaders.retain(|leader| leader.token().is_none());
        assert!(token_within(all, &leaders, ms(35)).await > first, "before a request is repeated");
    });
}
