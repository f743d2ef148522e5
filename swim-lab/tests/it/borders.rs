//! Two zones share a narrow link, which goes down while their members keep sending events.

use core::cell::{Cell, RefCell};
use core::time::Duration;
use std::rc::Rc;

use swim_core::Transport;
use swim_driver::{Cluster, Event, Options, Runtime as _};
use swim_sim::network::{Bandwidth, Fault, Route};
use swim_sim::rng::Rng;
use swim_sim::{Simulated, Simulation, ms, run, secs};

#[derive(Clone, Copy, Debug)]
struct Case {
    members: usize,
    transport: Transport,
    kbit_per_second: u64,
    /// The share of the link that the events take.
    percent: u32,
    outage: Duration,
    /// How many bytes of events each member retains, if that is too little for the outage.
    retention: Option<usize>,
}

/// What all members have seen. Times count from the start of the simulation.
#[derive(Default)]
struct Seen {
    clusters: RefCell<Vec<Cluster<Simulated>>>,
    /// For each accepted event: when it was sent, and how many members lack it.
    events: RefCell<Vec<(Duration, usize)>>,
    /// When an event has last been refused, or has arrived late.
    abnormal: Cell<Duration>,
}

impl Case {
    /// 20 s, and three times what the spare bandwidth needs for one copy of the backlog.
    fn bound(self) -> Duration {
        secs(20) + self.outage * 3 * self.percent / (100 - self.percent)
    }

    /// How long a row of the sweep may take. The probes of 100 members fill much of the narrower link.
    fn limit(self) -> Duration {
        if self.members == 100 && self.kbit_per_second == 250 { self.bound() * 2 } else { self.bound() }
    }

    /// How long after the outage all is normal again, and how many events were given up. Ends soon after the `limit`.
    async fn play(self, sim: &Simulation, rng: &mut Rng, limit: Duration) -> (Duration, u64) {
        let (origin, names) = (sim.clock(), Vec::from_iter((0..self.members).map(|place| format!("m{place}"))));
        let seen = self.start(sim, &names, rng).await;
        let zone = |zone: usize| Vec::from_iter(names.iter().skip(zone).step_by(2).map(String::as_str));
        let [east, west] = [0, 1].map(|it| Vec::from_iter(zone(it).iter().map(|name| sim.address(name))));
        let rate = self.kbit_per_second * 125;
        for route in [Route::between(&east, &west), Route::between(&west, &east)] {
            sim.network().impose(route, Fault::SharedLink(Bandwidth { rate, queue: rate / 5 }));
        }
        let (every, clusters) = (secs(EVENT_COST * 50) / self.percent / rate as u32, seen.clusters.take());
        let mut senders = clusters.iter().cycle();
        let missed = || clusters.iter().map(|it| it.stats().user_events_missed).sum();
        let mut keep_up = async |time| {
            let end = sim.clock() + time;
            while let Some(cluster) = senders.next().filter(|_| sim.clock() < end) {
                let payload = Vec::from_iter((0..50).flat_map(|_| rng.next_u64().to_le_bytes()));
                let serial = seen.events.borrow().len().to_be_bytes();
                match cluster.user_event(serial, Some(&payload), false) {
                    Ok(_) => seen.events.borrow_mut().push((sim.clock() - origin, self.members)),
                    Err(_) => seen.abnormal.set(sim.clock() - origin),
                }
                sim.sleep(every).await;
            }
            let now = sim.clock() - origin;
            let is_late = |(sent, lacking): &(Duration, usize)| (now - *sent > NORMAL).then_some(*lacking as u64);
            if seen.events.borrow().iter().filter_map(is_late).sum::<u64>() > missed() {
                seen.abnormal.set(now);
            }
            now
        };
        keep_up(secs(10)).await;
        assert_eq!(seen.abnormal.get(), Duration::ZERO, "the load alone has jammed the border: {self:?}");
        sim.partition(&[&zone(0)]);
        let healed = keep_up(self.outage).await;
        sim.heal();
        while keep_up(secs(1)).await < seen.abnormal.get().min(healed + limit) + secs(15) {}
        (seen.abnormal.get() - healed, missed())
    }

    async fn start(self, sim: &Simulation, names: &[String], rng: &mut Rng) -> Rc<Seen> {
        let (origin, seen) = (sim.clock(), Rc::new(Seen::default()));
        for (place, name) in names.iter().enumerate() {
            let (mut options, seen) = (Options::lan(name.as_str(), ([0, 0, 0, 0], 7946).into()), seen.clone());
            options.seeds = names[..2].to_vec();
            (options.config.zone, options.config.transport) = (Some(format!("z{}", place % 2)), self.transport);
            let retention = &mut options.config.serf.event_retention_bytes;
            *retention = self.retention.unwrap_or(*retention);
            sim.node(name, move |runtime| {
                let (options, seen) = (options.clone(), seen.clone());
                async move {
                    let cluster = Cluster::<Simulated>::start(options).await.expect("the options are valid");
                    let mut events = cluster.events();
                    seen.clusters.borrow_mut().push(cluster);
                    while let Some(event) = events.next().await {
                        if matches!(event, Event::Missed { .. }) {
                            seen.abnormal.set(runtime.now() - origin);
                        }
                        let Event::User { name, .. } = event else { continue };
                        let serial = usize::from_be_bytes((*name).try_into().expect("it is a number"));
                        let (now, (sent, lacking)) = (runtime.now() - origin, &mut seen.events.borrow_mut()[serial]);
                        *lacking -= 1;
                        if now - *sent > NORMAL {
                            seen.abnormal.set(now);
                        }
                    }
                }
            });
            sim.sleep(ms(1 + rng.below(100))).await;
        }
        sim.sleep(secs(15)).await;
        seen
    }

    fn holds(self, seed: u64, limit: Duration) -> bool {
        let (time, missed) = run(seed, async |sim| self.play(sim, &mut Rng::new(seed), limit).await);
        println!("{self:?}: normal after {time:.1?} of {limit:?}, {missed} given up");
        time <= limit && (missed > 0) == self.retention.is_some()
    }
}

fn sweep() -> impl Iterator<Item = Case> {
    (0..48).map(|row| Case {
        members: [10, 30, 100][row / 16],
        transport: [Transport::Udp, Transport::Tcp][row / 8 % 2],
        kbit_per_second: [250, 1000][row / 4 % 2],
        percent: [25, 50][row / 2 % 2],
        outage: secs([3, 60][row % 2]),
        retention: None,
    })
}

#[test]
#[ignore = "slow"]
fn a_short_outage_does_not_jam_a_border() {
    for transport in [Transport::Udp, Transport::Tcp] {
        let case =
            Case { members: 30, transport, kbit_per_second: 250, percent: 25, outage: secs(10), retention: None };
        assert!(case.holds(1, case.bound()));
    }
}

/// Each member has to learn that each of the other zone's senders has dropped its events.
#[test]
#[ignore = "long: simulates 100 members under load"]
fn an_outage_beyond_the_retention_does_not_jam_a_border() {
    for transport in [Transport::Udp, Transport::Tcp] {
        let (outage, retention) = (secs(60), Some(200_000));
        let case = Case { members: 100, transport, kbit_per_second: 250, percent: 25, outage, retention };
        assert!(case.holds(2, case.bound()));
    }
}

#[test]
#[ignore = "long: simulates 48 clusters under load"]
fn every_border_of_the_sweep_recovers() {
    assert_eq!(sweep().filter(|case| !case.holds(77, case.limit())).count(), 0);
}

/// The bytes on the link for an event with a payload of 400, its ack included.
const EVENT_COST: u64 = 625;
/// An event that takes longer is late.
const NORMAL: Duration = secs(2);
