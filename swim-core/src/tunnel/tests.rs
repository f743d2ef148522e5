use super::*;
use crate::testing::{Parts, address};
use crate::wire::reader::Reader;

struct Scene(Parts, Tunnels);

impl Scene {
    fn new() -> Self {
        Self(Parts::new(), Tunnels::new(Duration::from_secs(10), Duration::ZERO))
    }

    fn send(&mut self, peer: SocketAddr, packet: &[u8]) -> Option<bool> {
        self.1.send(&mut self.0.cx(), peer, Record::Packet, packet, &|_, peer| peer != address(9))
    }

    fn actions(&mut self) -> Vec<StreamAction> {
        self.1.check(&self.0.timers);
        core::iter::from_fn(|| self.0.outbox.streams.poll()).collect()
    }

    /// Accepts a tunnel of the member at `from`, whose connection comes from `source`.
    fn accept(&mut self, source: SocketAddr, from: SocketAddr) -> StreamId {
        let id = self.0.outbox.streams.next_id();
        let greeting = Greeting { from, to: address(1), challenge: 0, generation: theirs() };
        assert!(self.1.accept(&mut self.0.cx(), id, source, greeting, Generation::NONE, false));
        self.1.on_sent(&mut self.0.cx(), id);
        id
    }
}

fn theirs() -> Generation {
    generation::read(&mut Reader::new(&[7; 16]))
}

#[test]
fn what_an_end_says_about_the_peer() {
    let (peer, proxy) = (address(2), ([10, 0, 0, 1], 1).into());
    #[rustfmt::skip]
    let table = [
        // source  farewell  end           says
        (peer,     false,    End::Closed,  Some(Ended::Process(peer, theirs()))),
        (peer,     false,    End::Reset,   Some(Ended::Connection(peer))),
        (proxy,    false,    End::Closed,  Some(Ended::Connection(peer))),
        (peer,     true,     End::Closed,  None),
        (peer,     false,    End::Failed,  None),
        (peer,     false,    End::Aborted, None),
    ];
    for (source, farewell, end, says) in table {
        let mut scene = Scene::new();
        let id = scene.accept(source, peer);
        if farewell {
            scene.1.on_farewell(id);
        }
        assert_eq!(scene.1.carries_to(id), (!farewell).then_some(peer), "nothing is repeated for a peer that stops");
        assert_eq!((scene.1.end(&mut scene.0.cx(), id, end), scene.1.len()), (says, 0), "{source} {end:?}");
    }
}

#[test]
fn a_busy_peer_is_dialled_again_with_the_same_packets() {
    let mut scene = Scene::new();
    assert_eq!(scene.send(address(2), b"packet"), Some(true));
    for _ in 0..=REDIALS_MAX {
        let [StreamAction::Open { id, .. }] = scene.actions()[..] else { panic!("no dial") };
        scene.1.greet(&mut scene.0.cx(), id, b"hello".to_vec(), true);
        let [StreamAction::Send { data, .. }] = &scene.actions()[..] else { panic!("nothing is sent") };
        assert!(data.starts_with(b"hello") && data.ends_with(b"packet"));
        assert_eq!(scene.1.end(&mut scene.0.cx(), id, End::Reset), None);
        if let Some(waiting) = scene.1.choose(address(2)) {
            scene.1.on_timeout(&mut scene.0.cx(), waiting, Duration::ZERO);
        }
    }
    assert_eq!(scene.send(address(2), b"packet"), None);
    scene.0.now += AVOID_FAILED;
    assert_eq!(scene.send(address(2), b"packet"), Some(true));
}

#[test]
fn packets_need_a_fit_peer_and_room() {
    let mut scene = Scene::new();
    assert_eq!((scene.send(address(9), b"packet"), scene.actions()), (None, Vec::new()));
    for _ in 0..QUEUE_MAX / 1024 {
        assert_eq!(scene.send(address(2), &[0; 1024 - HEADER_LEN]), Some(true));
    }
    assert_eq!((scene.send(address(2), b"x"), scene.send(address(3), b"x")), (Some(false), Some(true)));
}

#[test]
fn a_full_pool_closes_the_tunnel_that_was_used_least_recently() {
    let (mut scene, peer) = (Scene::new(), |n: usize| SocketAddr::new(address(2).ip(), n as u16));
    for n in 1..=USABLE_MAX + 1 {
        scene.0.now += Duration::from_millis(1);
        scene.accept(peer(n), peer(n));
        scene.send(peer(1), b"packet");
    }
    assert_eq!([1, 2, 3].map(|n| scene.1.choose(peer(n)).is_some()), [true, false, true]);
}

#[test]
fn a_stall_needs_a_packet_and_a_probe_that_no_trial_has_explained() {
    let (mut scene, peer, second) = (Scene::new(), address(2), Duration::from_secs(1));
    let (id, asked) = (scene.accept(peer, peer), scene.0.now);
    scene.1.send_keepalive(&mut scene.0.cx(), id);
    assert_eq!(scene.1.stalled(asked + second, second, asked, true), None);
    scene.send(peer, b"packet");
    assert_eq!(scene.1.stalled(asked + second, second, asked, true), Some(peer));
    assert_eq!(scene.1.stalled(asked + second * 20, second, asked + second, true), None);
}

#[test]
fn a_tunnel_is_replaced_only_for_its_own_unanswered_probes() {
    let (mut scene, peer) = (Scene::new(), address(2));
    let (id, start) = (scene.accept(peer, peer), scene.0.now);
    scene.0.paths.change(start, peer, start, |discovery| discovery.stream_asked = Some(start));
    for (has_answered, stays) in [(false, true), (true, true), (false, false)] {
        scene.0.now += STALE_AFTER * 2;
        scene.1.on_data(scene.0.now, id, b"packet");
        if has_answered {
            scene.1.on_answer(peer);
        }
        scene.1.before_path_probe(&mut scene.0.cx(), peer, Duration::ZERO);
        assert_eq!(scene.1.contains(id), stays);
    }
}
