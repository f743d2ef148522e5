//! Plays three hosts with real nodes and machines through random faults, and checks that no two commands overlap.

use core::net::SocketAddr;
use core::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use swim_tokio::swim_core::internal::Role;
use swim_tokio::swim_core::{Config, Instant, Node, Transport};

use super::{Action, Input, Lease, Machine, Time};
use crate::platform::Signal;

struct Host {
    node: Node,
    role: Role,
    machine: Machine,
    child: Option<Child>,
    /// Until when the agent and `lead` stand still, and until when no packet passes.
    agent_paused_until: Time,
    lead_paused_until: Time,
    cut_off_until: Time,
}

struct Child {
    /// How long it takes to stop after a signal, which may be longer than any grace.
    stops_in: Duration,
    ends_at: Time,
    guard_kills_at: Time,
}

struct World {
    hosts: Vec<Host>,
    now: Time,
    rng: ChaCha8Rng,
    tokens: Vec<u64>,
}

fn address(index: usize) -> SocketAddr {
    ([127, 0, 0, 1], 7000 + index as u16).into()
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world =
            Self { hosts: Vec::new(), now: Time::ZERO, rng: ChaCha8Rng::seed_from_u64(seed), tokens: Vec::new() };
        for index in 0..3 {
            let mut config = Config::lan(format!("m{index}"), address(index));
            config.transport = Transport::UdpOnly;
            let mut node = Node::new(config, [seed as u8 * 3 + index as u8; 32], Instant::ZERO).unwrap();
            node.note_time_of_day(Instant::ZERO, Duration::from_hours(1));
            node.join_seeds(Instant::ZERO, &[address(0)], false);
            let role = Role { grace: world.up_to(8000), only_votes: index == 2 && seed.is_multiple_of(3) };
            node.elect_for_work(Instant::ZERO, "job", 3, role);
            let (machine, never) = (Machine::new(role.grace), Time::ZERO);
            world.hosts.push(Host {
                node,
                role,
                machine,
                child: None,
                agent_paused_until: never,
                lead_paused_until: never,
                cut_off_until: never,
            });
        }
        world
    }

    fn up_to(&mut self, millis: u64) -> Duration {
        Duration::from_millis(self.rng.next_u64() % millis)
    }

    fn instant(&self) -> Instant {
        Instant::ZERO + self.now
    }

    /// Most faults hit the host with the command.
    fn disturb(&mut self) {
        let any = self.rng.next_u32() as usize % 3;
        let with_child = self.hosts.iter().position(|host| host.child.is_some());
        let index = with_child.filter(|_| !self.rng.next_u32().is_multiple_of(3)).unwrap_or(any);
        let (until, host) = (self.now + self.up_to(9000), &mut self.hosts[index]);
        let is_awake = host.lead_paused_until.max(host.agent_paused_until) <= self.now;
        match self.rng.next_u32() % 7 {
            0 => host.agent_paused_until = until,
            1 => host.lead_paused_until = until,
            2 => host.cut_off_until = until,
            3 => host.child.iter_mut().for_each(|child| child.ends_at = self.now),
            4 if is_awake => self.tell(index, Input::Stop(Signal::Terminate)),
            // The connection breaks.
            5 if is_awake => {
                self.enter_anew(index);
                self.tell(index, Input::Lease(None));
            }
            // `lead` is killed, and its guard kills the command.
            6 if is_awake => {
                (host.child, host.machine) = (None, Machine::new(host.role.grace));
                self.enter_anew(index);
            }
            _ => {}
        }
    }

    fn enter_anew(&mut self, index: usize) {
        let (now, host) = (self.instant(), &mut self.hosts[index]);
        host.node.resign(now, "job");
        host.node.elect_for_work(now, "job", 3, host.role);
    }

    fn tell(&mut self, index: usize, input: Input) {
        let (now, instant) = (self.now, self.instant());
        for action in self.hosts[index].machine.handle(now, input) {
            let (stops_in, host) = (self.up_to(12_000), &mut self.hosts[index]);
            match (action, &mut host.child) {
                (Action::Start(token), _) => {
                    assert!(self.hosts.iter().all(|host| !host.runs(now)), "two commands run at {now:?}");
                    assert!(self.tokens.last() < Some(&token));
                    self.tokens.push(token);
                    self.hosts[index].child = Some(Child { stops_in, ends_at: Time::MAX, guard_kills_at: Time::MAX });
                }
                (Action::Guard(at), Some(child)) => child.guard_kills_at = at,
                (Action::Signal(_), Some(child)) => child.ends_at = child.ends_at.min(now + child.stops_in),
                (Action::Kill, Some(child)) => child.ends_at = now,
                (Action::Guard(_) | Action::Signal(_) | Action::Kill, None) => panic!("{action:?} without a command"),
                (Action::Release(token), _) if host.agent_paused_until <= now => {
                    host.node.end_work(instant, "job", token);
                    self.enter_anew(index);
                }
                (Action::Release(_), _) => {}
                // A supervisor starts it again at once.
                (Action::Exit(_), _) => host.machine = Machine::new(host.role.grace),
            }
        }
    }

    fn step(&mut self) {
        self.now += STEP;
        let (now, instant) = (self.now, self.instant());
        let mut packet = Vec::new();
        for index in (0..3).chain(0..3) {
            if self.hosts[index].agent_paused_until > now {
                continue;
            }
            self.hosts[index].node.handle_timeout(instant);
            while let Some(transmit) = self.hosts[index].node.poll_transmit(instant, &mut packet) {
                let is_lost = self.rng.next_u32().is_multiple_of(20) || self.hosts[index].cut_off_until > now;
                let to = &mut self.hosts[usize::from(transmit.destination.port() - 7000)];
                if !is_lost && to.cut_off_until.max(to.agent_paused_until) <= now {
                    let _refused = to.node.handle_datagram(instant, address(index), &mut packet);
                }
                packet.clear();
            }
        }

        for index in 0..3 {
            let host = &self.hosts[index];
            if host.lead_paused_until > now {
                continue;
            }
            let lease = host.node.leadership("job").and_then(|it| it.work_lease(instant));
            let lease = lease.map(|(token, until)| Lease { token, until: until - Instant::ZERO });
            self.tell(index, if host.agent_paused_until > now { Input::Tick } else { Input::Lease(lease) });
            if self.hosts[index].child.is_some() && !self.hosts[index].runs(now) {
                self.tell(index, Input::Exited(0));
                self.hosts[index].child = None;
                self.tell(index, Input::Gone);
            }
        }
    }
}

impl Host {
    fn runs(&self, now: Time) -> bool {
        self.child.as_ref().is_some_and(|child| now < child.ends_at.min(child.guard_kills_at))
    }
}

#[test]
fn no_two_commands_overlap_and_one_always_follows() {
    for seed in 0..12 {
        let mut world = World::new(seed);
        for _ in 0..25 {
            let calm = world.up_to(if world.tokens.len().is_multiple_of(2) { 16_000 } else { 4000 });
            (0..calm.as_millis() / STEP.as_millis()).for_each(|_| world.step());
            world.disturb();
        }
        (0..50_000 / STEP.as_millis()).for_each(|_| world.step());
        assert!(world.hosts.iter().any(|host| host.runs(world.now)), "seed {seed} ends without a command");
        assert!(world.tokens.len() > 2, "seed {seed} has tested little");
    }
}

const STEP: Duration = Duration::from_millis(50);
