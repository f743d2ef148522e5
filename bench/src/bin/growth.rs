//! How the cost of one member grows with the cluster, in virtual time. README.md lists the loads and their arguments.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::str::FromStr;
use std::time::Duration;

use swim_core::{Config, Event, Instant, Key, Node, Query, Reply, StreamAction, StreamInput, Transport, UserEvent};
use swim_sim::application::{Step, Watcher};
use swim_sim::network::{Latency, Matrix};
use swim_sim::rng::Rng;
use swim_sim::world::{HostId, Verdict, World};
use swim_sim::{ms, secs};

fn main() {
    match std::env::args().nth(1).as_deref() {
        Some("crowd") => crowd(),
        Some("departures") => Cluster::new(0).departures(),
        Some("zones") => Cluster::new(0).zones(),
        Some("values") => Cluster::new(arg("keys", 20)).measure("values"),
        Some(load @ ("idle" | "events" | "query")) => Cluster::new(0).measure(load),
        _ => {
            eprintln!("usage: growth idle|events|values|query|departures|zones|crowd [n=MEMBERS] [KEY=VALUE]...");
            std::process::exit(2);
        }
    }
}

struct Cluster {
    world: World,
    hosts: Vec<HostId>,
    keys: usize,
    rng: Rng,
    delays: Rc<RefCell<Delays>>,
}

/// The time that each event and each change of a value took, in ms. Their first bytes say when they were sent.
#[derive(Default)]
struct Delays(Vec<f32>);

impl Watcher for Delays {
    fn on_step(&mut self, step: &Step<'_>) {
        let age = |bytes: &[u8]| (step.at.as_nanos() - u64::from_le_bytes(bytes[..8].try_into().unwrap())) as f32 / 1e6;
        for event in step.events.iter().filter(|_| step.host.index().is_multiple_of(SAMPLED_ONE_IN)) {
            match event {
                Event::User { payload: Some(payload), .. } => self.0.push(age(payload)),
                Event::Values { member, changed } => {
                    let values = step.node.member(member.as_bytes()).unwrap().values();
                    self.0.extend(changed.iter().filter_map(|key| values.get(key)).map(age));
                }
                _ => {}
            }
        }
    }
}

const REGIONS: usize = 5;
const SAMPLED_ONE_IN: usize = 10;

type Counters = BTreeMap<&'static str, u64>;

impl Cluster {
    /// Starts `n=` members, one every 10 ms, and waits until the connections of the start have been closed.
    fn new(keys: usize) -> Self {
        let (members, seed) = (arg("n", 100), arg("seed", 1));
        let mut world =
            World::new(seed, Latency::Uniform(Duration::from_micros(250), Duration::from_micros(arg("far", 450))));
        if std::env::args().nth(1).as_deref() == Some("zones") {
            let delays = |from: usize| (0..REGIONS).map(|to| ms(30) * from.abs_diff(to) as u32).collect();
            let mut matrix = Matrix::new((0..REGIONS).map(delays).collect());
            (0..members).for_each(|slot| matrix.put(address(slot), slot % REGIONS));
            world.network_mut().set_matrix(Some(matrix));
        }
        world.set_digesting(false);
        world.set_keeping(false);
        let mut cluster = Self { world, hosts: Vec::new(), keys, rng: Rng::new(seed + 1000), delays: Rc::default() };
        for _ in 0..members {
            cluster.add();
            cluster.world.run_for(ms(10));
        }
        let whole = (1..600).find(|_| {
            cluster.world.run_for(ms(100));
            cluster.nodes().all(|node| node.summary().members == members)
        });
        let (sums, each) = (cluster.counters(), members as f64);
        println!(
            "start: whole {:.1} s after the last; a member: {:.0} kB, {:.0} dials, {:.1} ms of processor time; {}",
            whole.map_or(f64::INFINITY, |steps| f64::from(steps) / 10.0),
            cluster.nodes().map(sent).sum::<f64>() / each / 1e3,
            dials(&sums) / each,
            cpu() * 1e3 / each,
            trouble(&sums),
        );
        cluster.world.run_for(secs(65));
        cluster.world.watch(Rc::clone(&cluster.delays));
        cluster.world.network_mut().default_link_mut().loss = arg("loss", 0.0) / 100.0;
        cluster
    }

    fn add(&mut self) -> HostId {
        let mut config = config(self.hosts.len(), &mut self.rng);
        let len = arg("len", 32);
        config.values = (0..self.keys).map(|index| (key(index), payload(Instant::ZERO, len, &mut self.rng))).collect();
        let host = self.world.start(config).unwrap();
        if !self.hosts.is_empty() {
            self.world.join(host, &[address(0)], false);
        }
        self.hosts.push(host);
        host
    }

    fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.hosts.iter().map(|host| self.world.node(*host).unwrap())
    }

    fn counters(&self) -> Counters {
        let mut sums = Counters::new();
        self.nodes()
            .flat_map(|node| node.stats().iter())
            .for_each(|(name, count)| *sums.entry(name).or_default() += count);
        sums
    }

    fn since(&self, before: &Counters) -> Counters {
        self.counters().into_iter().map(|(name, count)| (name, count - before[name])).collect()
    }

    /// Runs a load, with random pauses and senders. Returns the number of messages, and their useful bytes.
    fn run(&mut self, load: &str, time: Duration) -> (f64, f64) {
        let (end, mut count, mut useful) = (self.world.now() + time, 0.0, 0);
        let (every, len) =
            if load == "events" { (arg("every", 60.0), arg("len", 100)) } else { (arg("every", 10.0), arg("len", 32)) };
        loop {
            let chance = (1 + self.rng.below(1 << 30)) as f64 / f64::from(1 << 30);
            let next = self.world.now() + Duration::from_secs_f64(-chance.ln() * every / self.hosts.len() as f64);
            if next > end || load == "idle" {
                break;
            }
            self.world.run_to(next);
            let (host, bytes) =
                (self.hosts[self.rng.below(self.hosts.len() as u64) as usize], payload(next, len, &mut self.rng));
            let name = key(self.rng.below(self.keys.max(1) as u64) as usize);
            match load {
                "events" => _ = self.world.user_event(host, event(&name, &bytes)).unwrap(),
                "values" => self.world.set_value(host, &name, Some(&bytes)).unwrap(),
                _ => panic!("there is no load {load}"),
            }
            (count, useful) = (count + 1.0, useful + name.len() + len);
        }
        self.world.run_to(end);
        (count, useful as f64)
    }

    fn measure(&mut self, load: &str) {
        if load == "query" {
            return (0..arg("queries", 3)).for_each(|_| self.query());
        }
        self.run(load, secs(arg("warm", 3)));
        self.delays.take();
        let (before, sent_before, began) = (self.counters(), self.nodes().map(sent).collect::<Vec<_>>(), cpu());
        let (time, members) = (arg("secs", 20.0), self.hosts.len() as f64);
        let (count, useful) = self.run(load, Duration::from_secs_f64(time));
        let (spent, grown, each) = (cpu() - began, self.since(&before), members * time);
        let rates = sorted(self.nodes().zip(sent_before).map(|(node, before)| (sent(node) - before) / time));
        let (mean, packets) =
            (rates.iter().sum::<f64>() / members, (grown["datagrams_sent"] + grown["tunnel_packets_sent"]) as f64);
        println!(
            "{load}: a member, a second: {mean:.0} B (median {:.0}, busiest {:.0}), {:.1} packets, \
             {:.2} dials, {:.2} comparisons, {:.0} us",
            quantile(&rates, 0.5),
            quantile(&rates, 1.0),
            packets / each,
            dials(&grown) / each,
            grown["compares_started"] as f64 / each,
            spent * 1e6 / each,
        );
        if count > 0.0 {
            let (delays, deliveries) = (sorted(self.delays.take().0.into_iter().map(f64::from)), count * members);
            println!(
                "   {:.0} messages a second; a delivery: {:.0} B ({:.1} times the content), {:.2} packets, \
                 {:.3} repairs, {:.1} us; delay {:.1} ms, p99 {:.1}",
                count / time,
                mean * time / count,
                mean * time / useful,
                packets / deliveries,
                grown["compares_mended"] as f64 / deliveries,
                spent * 1e6 / deliveries,
                quantile(&delays, 0.5),
                quantile(&delays, 0.99),
            );
        }
        let open = sorted(self.nodes().map(|node| node.summary().tunnels as f64));
        println!("   {} connections, at most {}; {}", quantile(&open, 0.5), quantile(&open, 1.0), trouble(&grown),);
        self.join(load);
    }

    /// One more member joins while the load goes on.
    fn join(&mut self, load: &str) {
        let (host, members, keys) = (self.add(), self.hosts.len(), self.keys);
        let steps = (1..=200).find(|_| {
            self.run(load, ms(50));
            self.world.node(host).unwrap().members().filter(|member| member.values().len() == keys).count() == members
        });
        let counters: Counters = self.world.node(host).unwrap().stats().iter().collect();
        println!(
            "   a join: complete within {} ms, {} kB received, {} dials; {}",
            steps.map_or(f64::INFINITY, |steps| f64::from(steps) * 50.0),
            (counters["bytes_received"] + counters["stream_bytes_received"]) / 1000,
            dials(&counters),
            trouble(&counters),
        );
    }

    /// `count=` members join, send an event and leave. Then one more joins.
    fn departures(&mut self) {
        let staying = self.hosts.len();
        for _ in 0..arg("count", 1000) {
            let host = self.add();
            self.world.run_for(ms(200));
            self.world
                .user_event(host, event("hello", &payload(self.world.now(), arg("len", 100), &mut self.rng)))
                .unwrap();
            self.world.on(host, |node, now| node.leave(now));
            self.world.run_for(secs(2));
            self.world.crash(host);
        }
        let host = self.add();
        self.world.run_for(secs(5));
        let stats = self.world.node(host).unwrap().stats();
        println!(
            "a join among {staying}: {} kB received in 5 s",
            (stats.bytes_received + stats.stream_bytes_received) / 1000
        );
    }

    /// The members are in five regions in a row, 30 ms apart. Random ones send 60 events, one a second.
    fn zones(&mut self) {
        self.world.run_for(secs(120));
        self.world.set_keeping(true);
        let across = Rc::new(std::cell::Cell::new(0));
        let counted = Rc::clone(&across);
        let regions: BTreeMap<_, _> = (0..self.hosts.len()).map(|slot| (address(slot), slot % REGIONS)).collect();
        self.world.tap(move |_, from, to, datagram| {
            counted.set(counted.get() + usize::from(datagram.len() > 250 && regions[&from] != regions[&to]));
            Verdict::Pass
        });
        let mut sent = Vec::new();
        for _ in 0..60 {
            let (slot, now) = (self.rng.below(self.hosts.len() as u64) as usize, self.world.now());
            let bytes = payload(now, 200, &mut self.rng);
            self.world.user_event(self.hosts[slot], event("e", &bytes)).unwrap();
            sent.push((slot % REGIONS, now, bytes));
            self.world.run_for(secs(1));
        }
        self.world.run_for(secs(10));
        for (step, whom) in [(1, "member"), (REGIONS, "of the sender's region")] {
            let times = sorted(sent.iter().map(|(region, start, bytes)| {
                let is_it = |event: &Event| matches!(event, Event::User { payload: Some(it), .. } if **it == **bytes);
                let hosts = self.hosts.iter().skip(region % step).step_by(step);
                let arrivals = hosts.map(|host| self.world.events(*host).iter().find(|(_, event)| is_it(event)));
                arrivals
                    .map(|it| it.map_or(f64::INFINITY, |(at, _)| (*at - *start).as_secs_f64() * 1e3))
                    .fold(0.0, f64::max)
            }));
            println!(
                "to the last {whom}: median {:.1} ms, longest {:.0}",
                quantile(&times, 0.5),
                quantile(&times, 1.0)
            );
        }
        println!("copies across a border: {}", across.get() / sent.len());
    }

    fn query(&mut self) {
        for host in &self.hosts {
            self.world.answer_queries(*host, |_| Some(b"load=0.42".to_vec()));
        }
        self.world.set_keeping(true);
        let (asker, start, before) = (self.hosts[self.hosts.len() / 2], self.world.now(), self.counters());
        let command = self.world.query(asker, Query { name: b"load", request_ack: true, ..Query::default() }).unwrap();
        self.world.run_for(secs(1));
        let early = self.since(&before);
        self.world.run_for(secs(19));
        let replies = self.world.replies(asker).iter();
        let answers = replies.filter(|(_, to, reply)| *to == command && matches!(reply, Reply::Response { .. }));
        let times = sorted(answers.map(|(at, ..)| (*at - start).as_secs_f64() * 1e3));
        println!(
            "query: {} of {} answers, half after {:.0} ms, the last after {:.0}; \
             {} dials of all in the first second; {}",
            times.len(),
            self.hosts.len(),
            quantile(&times, 0.5),
            quantile(&times, 1.0),
            dials(&early),
            trouble(&self.since(&before)),
        );
    }
}

fn sent(node: &Node) -> f64 {
    let stats = node.stats();
    (stats.bytes_sent + 28 * stats.datagrams_sent + stats.stream_bytes_sent) as f64
}

/// At least so many connections were opened. Redials and fetches of events have no counter.
fn dials(counters: &Counters) -> f64 {
    (counters["tunnels_opened"] + counters["values_requests"] + counters["push_pulls_started"]) as f64
}

/// The counters that should stay at 0 in a healthy cluster on a good network.
fn trouble(counters: &Counters) -> String {
    let signs = [
        "over_limit",
        "dropped",
        "missed",
        "delayed",
        "repeat",
        "taken_over",
        "failures",
        "suspicions",
        "paths_",
        "unconfirmed",
    ];
    let found = counters.iter().filter(|(name, count)| **count > 0 && signs.iter().any(|sign| name.contains(sign)));
    let found: Vec<_> = found.map(|(name, count)| format!("{name} {count}")).collect();
    if found.is_empty() { "no trouble".into() } else { found.join(", ") }
}

/// The seed's timers never run, so it does not notice that its visitors are gone.
fn crowd() {
    let (members, mut rng, mut now) = (arg("n", 10_000), Rng::new(arg("seed", 1)), Instant::ZERO);
    let node = |slot, now, rng: &mut Rng| {
        Node::new(config(slot, rng), std::array::from_fn(|_| rng.below(256) as u8), now).unwrap()
    };
    let (mut seed, len, mut hellos) = (node(0, now, &mut rng), arg("len", 100), Vec::new());
    for slot in 1..members {
        now += ms(1);
        let (mut visitor, later, mut datagram) = (node(slot, now, &mut rng), now + ms(10), Vec::new());
        visitor.join(now, &[address(0)], false);
        carry(now, [&mut visitor, &mut seed]);
        while seed.poll_event().is_some() {}
        if len > 0 {
            visitor.user_event(later, event("hello", &payload(now, len, &mut rng))).unwrap();
            hellos.extend(visitor.poll_transmit(later, &mut datagram).map(|_| (address(slot), datagram)));
        }
    }
    hellos.iter_mut().for_each(|(from, datagram)| seed.handle_datagram(now, *from, datagram).unwrap());
    // The visitors' events all have the same Lamport time. These replace them among the recent ones.
    for _ in 0..hellos.len().min(600) {
        seed.user_event(now, event("more", &payload(now, len, &mut rng))).unwrap();
    }
    while seed.poll_transmit(now, &mut Vec::new()).is_some() {}
    now += secs(10);
    let (mut new, began) = (node(members, now, &mut rng), cpu());
    new.join(now, &[address(0)], false);
    carry(now, [&mut new, &mut seed]);
    let spent = cpu() - began;
    let events: Vec<_> = std::iter::from_fn(|| new.poll_event()).collect();
    println!(
        "a join: {} members, {} kB, {:.1} ms at both ends; the program gets {} member events, {} user events, {:?}",
        new.summary().members,
        new.stats().stream_bytes_received / 1000,
        spent * 1e3,
        events.iter().filter(|event| matches!(event, Event::Member { .. })).count(),
        events.iter().filter(|event| matches!(event, Event::User { .. })).count(),
        events.iter().find(|event| matches!(event, Event::Missed { .. })),
    );
    for late in 1..=8 {
        let mut other = node(members + late, now, &mut rng);
        other.join(now, &[address(0)], false);
        carry(now, [&mut other, &mut seed]);
        if late == 8 {
            let (known, bytes) = (other.summary().members, other.stats().stream_bytes_received);
            println!("the ninth join of a second: {known} members, {:.1} kB", bytes as f64 / 1e3);
        }
    }
    for is_busy in [false, true] {
        let (name, mut times) = (seed.local().name().clone(), Vec::new());
        for _ in 0..50 {
            now += secs(1);
            if is_busy {
                seed.user_event(now, event("more", b"")).unwrap();
                carry(now, [&mut new, &mut seed]);
            }
            let began = cpu();
            new.ping(now, name.as_bytes());
            carry(now, [&mut new, &mut seed]);
            times.push((cpu() - began) * 1e6);
        }
        println!(
            "a ping and its ack{}: {:.0} us",
            if is_busy { " after an event" } else { "" },
            quantile(&sorted(times), 0.5)
        );
    }
}

/// Delivers the datagrams between two nodes, and the first stream that the first one opens. All else is lost.
fn carry(now: Instant, nodes: [&mut Node; 2]) {
    let addresses = [0, 1].map(|side| nodes[side].local().address());
    let (mut ends, mut buf, mut is_busy) = (None, Vec::new(), true);
    while std::mem::take(&mut is_busy) {
        for (from, to) in [(0, 1), (1, 0)] {
            while let Some(transmit) = nodes[from].poll_transmit(now, &mut buf) {
                if transmit.destination == addresses[to] {
                    is_busy |= nodes[to].handle_datagram(now, addresses[from], &mut buf).is_ok();
                }
            }
            while let Some(action) = nodes[from].poll_stream() {
                is_busy = true;
                match (action, ends) {
                    (StreamAction::Open { id, peer }, None) if from == 0 && peer == addresses[1] => {
                        ends = nodes[1].accept_stream(now, addresses[0]).map(|far| [id, far]);
                        nodes[0].handle_stream(now, id, StreamInput::Opened);
                    }
                    (StreamAction::Send { id, data }, Some(ends)) if id == ends[from] => {
                        nodes[to].handle_stream(now, ends[to], StreamInput::Data(&data));
                        nodes[from].handle_stream(now, id, StreamInput::Sent);
                    }
                    (StreamAction::Finish { id }, Some(ends)) if id == ends[from] => {
                        nodes[to].handle_stream(now, ends[to], StreamInput::Finished);
                    }
                    _ => {}
                }
            }
        }
    }
}

fn config(slot: usize, rng: &mut Rng) -> Config {
    let mut config = Config::lan(format!("node-{:011x}", rng.next_u64() >> 20).as_str(), address(slot));
    config.tags = [("role", "web"), ("version", "1.4.2")].into_iter().collect();
    config.trusts_all_hosts = true;
    config.zone = arg("zones", false).then(|| format!("region-{}", slot % REGIONS));
    if arg("key", true) {
        config.wire.keyring.add(Key::new(&[7; 32]).unwrap()).unwrap();
    }
    if arg("transport", String::new()) == "tcp" {
        config.transport = Transport::Tcp;
    }
    config
}

fn address(slot: usize) -> SocketAddr {
    let [.., high, low] = (slot + 1).to_be_bytes();
    ([10, 0, high, low], 7946).into()
}

fn key(index: usize) -> String {
    format!("shard/{index:02}")
}

fn event<'a>(name: &'a str, payload: &'a [u8]) -> UserEvent<'a> {
    UserEvent { name: name.as_bytes(), payload: Some(payload), coalesce: false }
}

fn payload(now: Instant, len: usize, rng: &mut Rng) -> Vec<u8> {
    now.as_nanos().to_le_bytes().into_iter().chain((8..len).map(|_| rng.below(256) as u8)).collect()
}

fn arg<T: FromStr>(key: &str, default: T) -> T {
    let found = std::env::args().find_map(|word| Some(word.strip_prefix(key)?.strip_prefix('=')?.to_string()));
    found.map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("bad value for {key}")))
}

fn sorted(values: impl IntoIterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<_> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    values
}

fn quantile(sorted: &[f64], share: f64) -> f64 {
    sorted.get(((sorted.len().max(1) - 1) as f64 * share).round() as usize).copied().unwrap_or(f64::NAN)
}

/// The processor time of this process, in seconds.
fn cpu() -> f64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
