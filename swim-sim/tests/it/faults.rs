//! Tests the faults that can be imposed on the simulated network, and long-lived streams, with hosts that are no nodes.

use core::cell::RefCell;
use core::future::{pending, poll_fn};
use core::net::SocketAddr;
use core::pin::Pin;
use core::time::Duration;
use std::io;
use std::rc::Rc;

use futures_io::{AsyncRead, AsyncWrite};
use swim_core::Instant;
use swim_core::ids::StreamId;
use swim_core::node::input::{StreamFailure, StreamInput};
use swim_driver::{Listener, Runtime};
use swim_sim::internal::{Scene, Script};
use swim_sim::network::{Bandwidth, Fault, FaultId, Route};
use swim_sim::runtime::SimulatedStream;
use swim_sim::world::HostId;
use swim_sim::{Latency, Simulated, World, ms, run, secs};

/// What a host has seen.
#[derive(Default)]
struct Log {
    datagrams: Vec<(Instant, SocketAddr)>,
    accepted: Vec<SocketAddr>,
    opened: usize,
    data: Vec<(Instant, Vec<u8>)>,
    sent: usize,
    failures: Vec<StreamFailure>,
}

/// Logs what arrives. On each stream, it writes `writes` numbered pieces of `len` bytes, a millisecond apart.
struct Host {
    log: Rc<RefCell<Log>>,
    writes: u32,
    len: usize,
}

impl Host {
    fn talk(&self, scene: &mut Scene, id: StreamId) {
        for number in 0..self.writes {
            scene.write(ms(1) * number, id, vec![number as u8; self.len]);
        }
    }
}

impl Script for Host {
    fn on_datagram(&mut self, scene: &mut Scene, from: SocketAddr, _: &[u8]) {
        self.log.borrow_mut().datagrams.push((scene.now(), from));
    }

    fn listens(&self) -> bool {
        true
    }

    fn on_accept(&mut self, scene: &mut Scene, id: StreamId, from: SocketAddr) {
        self.log.borrow_mut().accepted.push(from);
        self.talk(scene, id);
    }

    fn on_stream(&mut self, scene: &mut Scene, id: StreamId, input: StreamInput<'_>) {
        let mut log = self.log.borrow_mut();
        match input {
            StreamInput::Opened => {
                log.opened += 1;
                self.talk(scene, id);
            }
            StreamInput::Data(bytes) => log.data.push((scene.now(), bytes.to_vec())),
            StreamInput::Sent => log.sent += 1,
            StreamInput::Failed(failure) => log.failures.push(failure),
            StreamInput::Finished => {}
        }
    }
}

/// Three hosts, numbered from 0, with a latency of 1 ms.
struct Net {
    world: World,
    hosts: Vec<HostId>,
    logs: Vec<Rc<RefCell<Log>>>,
}

impl Net {
    fn new(writes: u32, len: usize) -> Self {
        let mut world = World::new(1, Latency::Constant(ms(1)));
        let logs: Vec<Rc<RefCell<Log>>> = (0..3).map(|_| Rc::default()).collect();
        let start = |n: usize| world.stage(at(n), Box::new(Host { log: Rc::clone(&logs[n]), writes, len }));
        let hosts = (0..3).map(start).collect();
        Self { world, hosts, logs }
    }

    fn impose(&mut self, route: Route, fault: Fault) -> FaultId {
        self.world.network_mut().impose(route, fault)
    }

    /// Whether a datagram arrives at any host.
    fn passes(&mut self, from: usize, to: usize, len: usize) -> bool {
        let count = |net: &Self| net.logs.iter().map(|log| log.borrow().datagrams.len()).sum::<usize>();
        let before = count(self);
        self.world.inject(at(from), at(to), &vec![0; len]);
        self.world.run_for(secs(1));
        count(self) > before
    }

    /// Dials, lets 10 ms pass, and returns whether the stream is open.
    fn dial(&mut self, from: usize, to: usize) -> bool {
        let before = self.log(from).opened;
        self.world.dial(self.hosts[from], at(to));
        self.world.run_for(ms(10));
        self.log(from).opened > before
    }

    fn log(&self, host: usize) -> core::cell::Ref<'_, Log> {
        self.logs[host].borrow()
    }

    fn bytes(&self, host: usize) -> Vec<u8> {
        self.log(host).data.iter().flat_map(|(_, bytes)| bytes.clone()).collect()
    }
}

fn at(host: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1 + host as u8], 7946))
}

fn numbered(writes: u32, len: usize) -> Vec<u8> {
    (0..writes).flat_map(|number| vec![number as u8; len]).collect()
}

/// The number of an address at which no host runs.
const ELSEWHERE: usize = 9;

#[test]
fn blocked_udp_affects_only_the_datagrams_on_its_route() {
    #[rustfmt::skip]
    let table = [
        // Whether datagrams pass:                0 to 1 1 to 0 0 to 2 1 to 2
        (Route::all(),                           [false, false, false, false]),
        (Route::out_of(at(0)),                   [false, true,  false, true]),
        (Route::towards(at(0)),                  [true,  false, true,  true]),
        (Route::out_of(at(0)).and_back(),        [false, false, false, true]),
        (Route::between(&[at(0)], &[at(1)]),     [false, true,  true,  true]),
    ];
    for (route, expected) in table {
        let mut net = Net::new(1, 1);
        let fault = net.impose(route.clone(), Fault::UdpBlocked);
        let pairs = [(0, 1), (1, 0), (0, 2), (1, 2)];
        assert_eq!(pairs.map(|(from, to)| net.passes(from, to, 10)), expected, "{route:?}");
        assert!(net.dial(0, 1) && net.bytes(0) == [0] && net.bytes(1) == [0], "{route:?}");
        net.world.network_mut().lift(fault);
        assert!(pairs.iter().all(|(from, to)| net.passes(*from, *to, 10)), "{route:?}");
    }
}

#[test]
fn an_mtu_counts_the_headers_and_spares_streams() {
    let mut net = Net::new(1, 5000);
    net.impose(Route::all(), Fault::Mtu(1280));
    assert!(net.passes(0, 1, 1252) && !net.passes(0, 1, 1253));
    assert!(net.dial(0, 1) && net.bytes(1).len() == 5000);
}

#[test]
fn a_rate_limit_passes_a_burst_of_five_and_then_its_rate() {
    let mut net = Net::new(0, 0);
    let limit = net.impose(Route::towards(at(2)), Fault::PacketRate(50));
    (0..20).for_each(|n| net.world.inject(at(n % 2), at(2), b"x"));
    net.world.run_for(ms(2));
    assert_eq!(net.log(2).datagrams.len(), 5, "both senders share the bucket");
    for _ in 0..1000 {
        net.world.inject(at(0), at(2), b"x");
        net.world.run_for(ms(2));
    }
    assert_eq!(net.log(2).datagrams.len(), 105);
    assert_eq!(net.world.network_mut().usage(limit).map(|usage| usage.datagrams), Some(1020));
}

#[test]
fn a_shared_link_queues_the_datagrams_of_all_senders_and_drops_the_tail() {
    let mut net = Net::new(0, 0);
    let link = Fault::SharedLink(Bandwidth { rate: 1000, queue: 300 });
    let link = net.impose(Route::between(&[at(0), at(1)], &[at(2)]), link);
    (0..4).for_each(|n| net.world.inject(at(n % 2), at(2), &[0; 72]));
    net.world.run_for(secs(1));
    let times: Vec<Duration> = net.log(2).datagrams.iter().map(|(at, _)| *at - Instant::ZERO).collect();
    assert_eq!(times, [ms(101), ms(201), ms(301)]);
    let usage = net.world.network_mut().usage(link).expect("it is in effect");
    assert_eq!((usage.bytes_offered, usage.bytes_passed), (400, 300));
}

#[test]
fn a_shared_link_delays_a_stream_which_leaves_room_for_datagrams() {
    let mut net = Net::new(100, 1460);
    net.impose(Route::out_of(at(0)), Fault::SharedLink(Bandwidth { rate: 15_000, queue: 3000 }));
    net.dial(0, 1);
    net.world.run_for(secs(1));
    assert!((0..8).any(|_| net.passes(0, 2, 722)), "the queue is not always full");
    net.world.run_for(secs(10));
    assert_eq!(net.bytes(1), numbered(100, 1460));
    let last = net.log(1).data.last().expect("data").0 - Instant::ZERO;
    assert!((ms(10_003)..ms(10_500)).contains(&last), "100 segments of 1500 bytes, some of them sent again: {last:?}");
}

#[test]
fn handshakes_and_acks_pass_a_shared_link() {
    let mut net = Net::new(1, 100);
    let link = Fault::SharedLink(Bandwidth { rate: 1 << 30, queue: 1 << 30 });
    let back = net.impose(Route::towards(at(0)), link);
    assert!(net.dial(0, 1));
    net.world.run_for(secs(5));
    let offered = net.world.network_mut().usage(back).expect("it is in effect").bytes_offered;
    assert_eq!(offered, 60 + 140 + 40, "the answer to the SYN, a segment and an ack");

    net.impose(Route::out_of(at(2)), Fault::SharedLink(Bandwidth { rate: 1, queue: 1000 }));
    assert!(!net.dial(2, 1), "the SYN needs a minute");
}

#[test]
fn blocked_tcp_hangs_dials_and_stalls_streams_in_both_directions() {
    let mut net = Net::new(100, 1);
    assert!(net.dial(0, 1));
    let fault = net.impose(Route::towards(at(1)), Fault::TcpBlocked);
    let before = (net.bytes(0), net.bytes(1));
    assert!(!net.dial(2, 1) && net.passes(0, 1, 10));
    net.world.run_for(secs(5));
    assert_eq!((net.bytes(0), net.bytes(1)), before);
    assert!(net.logs.iter().all(|log| log.borrow().failures.is_empty()));
    net.world.network_mut().lift(fault);
    net.world.run_for(secs(10));
    assert_eq!((net.bytes(0), net.log(2).opened), (numbered(100, 1), 1));
}

#[test]
fn a_sidecar_accepts_dials_to_the_dead_and_says_nothing() {
    let mut net = Net::new(3, 1);
    net.world.crash(net.hosts[2]);
    assert!(!net.dial(1, 2) && net.log(1).failures == [StreamFailure::Refused]);
    net.impose(Route::all(), Fault::Sidecar);
    assert!(net.dial(0, 2));
    net.world.run_for(secs(3600));
    assert!(net.log(0).data.is_empty() && net.log(0).failures.is_empty());
    assert!(net.dial(0, 1) && net.bytes(0) == [0, 1, 2], "a live peer answers");
}

#[test]
fn nothing_arrives_at_another_source_address() {
    let mut net = Net::new(0, 0);
    net.impose(Route::out_of(at(0)), Fault::OtherSource(at(ELSEWHERE)));
    assert!(net.passes(0, 1, 1) && net.dial(0, 1));
    assert_eq!((net.log(1).datagrams[0].1, net.log(1).accepted[0]), (at(ELSEWHERE), at(ELSEWHERE)));
    assert!(!net.passes(1, ELSEWHERE, 1) && !net.dial(1, ELSEWHERE));
    assert!(net.passes(1, 0, 1) && net.dial(1, 0));
}

#[test]
fn a_host_behind_nat_gets_only_replies() {
    let mut net = Net::new(1, 1);
    net.impose(Route::out_of(at(0)), Fault::BehindNat { host: at(0), source: at(ELSEWHERE) });
    assert!(net.passes(0, 1, 1) && net.log(1).datagrams[0].1 == at(ELSEWHERE));
    assert!(net.passes(1, ELSEWHERE, 1) && net.log(0).datagrams[0].1 == at(1));
    assert!(!net.passes(1, 0, 1) && !net.dial(1, 0) && !net.dial(1, ELSEWHERE));
    assert!(net.dial(0, 1) && net.bytes(0) == [0]);
}

#[test]
fn each_write_on_a_long_lived_stream_takes_one_latency() {
    let mut net = Net::new(5000, 20);
    net.dial(0, 1);
    net.world.run_for(secs(6));
    // The acceptor begins to write at 1 ms, and the dialler at 2 ms.
    for (host, first) in [(0, ms(2)), (1, ms(3))] {
        assert_eq!((net.bytes(host), net.log(host).sent), (numbered(5000, 20), 5000));
        assert!((0..).zip(&net.log(host).data).all(|(n, (at, _))| *at == Instant::ZERO + first + ms(n)));
    }
}

#[test]
fn a_long_lived_stream_keeps_up_under_loss() {
    let mut net = Net::new(5000, 20);
    net.dial(0, 1);
    net.world.network_mut().default_link_mut().loss = 0.1;
    net.world.run_for(secs(10));
    assert_eq!([net.bytes(0), net.bytes(1)], [numbered(5000, 20), numbered(5000, 20)]);
}

#[test]
fn a_stream_to_a_host_that_is_cut_off_is_silent_and_its_buffer_fills() {
    let mut net = Net::new(1000, 1000);
    net.dial(0, 1);
    net.world.network_mut().partition([[at(1)].as_slice()]);
    net.world.run_for(secs(60));
    assert!((260..280).contains(&net.log(0).sent) && net.log(0).failures.is_empty(), "{}", net.log(0).sent);
    net.world.network_mut().heal();
    net.world.run_for(secs(60));
    assert_eq!((net.log(0).sent, net.bytes(1)), (1000, numbered(1000, 1000)));
}

#[test]
fn a_stream_is_reset_when_its_peer_restarts() {
    for is_cut_off in [false, true] {
        let mut net = Net::new(5000, 20);
        net.dial(0, 1);
        if is_cut_off {
            net.world.network_mut().partition([[at(1)].as_slice()]);
        }
        net.world.crash(net.hosts[1]);
        let log = Rc::<RefCell<Log>>::default();
        net.world.stage(at(1), Box::new(Host { log: Rc::clone(&log), writes: 0, len: 0 }));
        net.world.run_for(secs(1));
        assert_eq!(net.log(0).failures.is_empty(), is_cut_off);
        net.world.network_mut().heal();
        net.world.run_for(secs(2));
        assert!(net.log(0).failures == [StreamFailure::Reset] && log.borrow().data.is_empty());
    }
}

async fn write(stream: &mut SimulatedStream, bytes: &[u8]) -> io::Result<usize> {
    poll_fn(|cx| Pin::new(&mut *stream).poll_write(cx, bytes)).await
}

async fn read(stream: &mut SimulatedStream) -> io::Result<Vec<u8>> {
    let mut buffer = [0; 256];
    let len = poll_fn(|cx| Pin::new(&mut *stream).poll_read(cx, &mut buffer)).await?;
    Ok(buffer[..len].to_vec())
}

async fn has_news(stream: &mut SimulatedStream) -> bool {
    poll_fn(|cx| Pin::new(&mut *stream).poll_read(cx, &mut [0]).is_ready().into()).await
}

async fn echo(runtime: Simulated) -> io::Result<()> {
    let (mut listener, _) = runtime.listen(SocketAddr::from(([0; 4], 7))).await?;
    let (mut stream, _) = listener.accept().await?;
    loop {
        let bytes = read(&mut stream).await?;
        write(&mut stream, &bytes).await?;
    }
}

#[test]
fn programs_have_long_lived_streams_and_sidecars() {
    run(1, async |sim| {
        sim.network().default_link_mut().latency = Latency::Constant(ms(1));
        sim.node("server", echo);
        sim.node("client", |_| pending::<()>());
        sim.sleep(ms(10)).await;
        let (client, server) = (sim.runtime("client"), SocketAddr::new(sim.address("server").ip(), 7));
        let mut stream = client.connect(server).await.expect("it listens");
        let began = sim.clock();
        for number in 0..5000_u32 {
            write(&mut stream, &[number as u8; 100]).await.expect("it is open");
            assert_eq!(read(&mut stream).await.expect("it is open"), [number as u8; 100]);
        }
        assert_eq!(sim.clock() - began, secs(10));

        let firewall = sim.network().impose(Route::all(), Fault::TcpBlocked);
        write(&mut stream, b"late").await.expect("it is open");
        sim.sleep(secs(30)).await;
        assert!(!has_news(&mut stream).await);
        sim.network().lift(firewall);
        assert_eq!(read(&mut stream).await.expect("it is open"), b"late");

        sim.crash("server");
        // As after `kill -9`, the kernel closes the connection, and answers further data with a reset.
        assert_eq!(read(&mut stream).await.expect("the end of the stream"), b"");
        write(&mut stream, b"more").await.expect("the reset has not come yet");
        sim.sleep(ms(3)).await;
        assert_eq!(
            write(&mut stream, b"more").await.map_err(|error| error.kind()),
            Err(io::ErrorKind::ConnectionReset)
        );
        assert!(client.connect(server).await.is_err());
        sim.network().impose(Route::all(), Fault::Sidecar);
        let mut stream = client.connect(server).await.expect("the sidecar accepts");
        write(&mut stream, b"anyone?").await.expect("it is open");
        sim.sleep(secs(60)).await;
        assert!(!has_news(&mut stream).await);
    });
}
