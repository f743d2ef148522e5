//! The marks that a peer gets if it is silent, slow or congested, and how long they last.

use core::time::Duration;

use crate::time::Instant;

/// What has lately gone wrong with a peer. Each mark sets the one deadline at which all of them
/// [expire](Self::expire). Timeouts in a row are counted elsewhere (`unresponsive.rs`).
#[derive(Debug, Default)]
pub(super) struct PeerHealth {
    /// When the packet was sent whose timeouts have made the peer silent. Any ack ends the silence.
    silent_since: Option<Instant>,
    /// Whether messages have expired although the peer answered. An ack does not end this.
    is_slow: bool,
    /// The peer's last notice that it cannot forward our messages fast enough.
    notice: Option<Notice>,
    unhealthy_until: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Notice {
    /// How many more hops it may travel.
    hops: u8,
    received: Instant,
}

impl PeerHealth {
    pub(super) const fn note_ack(&mut self) {
        self.silent_since = None;
    }

    /// Records that a packet which was first `sent` then has made the peer silent, unless an earlier one has already.
    /// The marks last `factor` times as long as usual.
    pub(super) fn note_silence(&mut self, now: Instant, sent: Instant, factor: u32) {
        self.silent_since.get_or_insert(sent);
        self.unhealthy_until = Some(now + UNHEALTHY_FOR * factor);
    }

    pub(super) fn note_slow(&mut self, now: Instant) {
        self.is_slow = true;
        self.unhealthy_until = Some(now + UNHEALTHY_FOR);
    }

    pub(super) fn note_notice(&mut self, now: Instant, hops: u8) {
        self.notice = Some(Notice { hops, received: now });
        self.unhealthy_until = Some(now + UNHEALTHY_FOR);
    }

    /// Removes the marks that our own messages have caused, because these are gone. A notice stays until it expires.
    pub(super) const fn note_queue_dropped(&mut self) {
        self.is_slow = false;
        self.silent_since = None;
    }

    /// Removes all marks if their deadline has passed, and returns whether it had.
    ///
    /// While the peer's border is congested or cut and we have messages queued, silence and notices are the evidence
    /// for that state. Then they are `needed_as_evidence`, and stay, unless the peer is slow itself.
    pub(super) fn expire(&mut self, now: Instant, needed_as_evidence: bool) -> bool {
        let is_due = self.unhealthy_until.is_some_and(|until| until <= now);
        if !is_due || needed_as_evidence && !self.is_slow {
            return false;
        }
        *self = Self::default();
        true
    }

    /// Whether a review still has to call [`expire`](Self::expire).
    pub(super) const fn awaits_expiry(&self) -> bool {
        self.unhealthy_until.is_some()
    }

    pub(super) const fn silent_since(&self) -> Option<Instant> {
        self.silent_since
    }

    pub(super) const fn is_silent(&self) -> bool {
        self.silent_since.is_some()
    }

    pub(super) const fn is_slow(&self) -> bool {
        self.is_slow
    }

    pub(super) const fn has_notice(&self) -> bool {
        self.notice.is_some()
    }

    /// How many more hops the last notice may travel, if it has come within this `time`.
    pub(super) fn notice_within(&self, now: Instant, time: Duration) -> Option<u8> {
        self.notice.filter(|notice| now - notice.received < time).map(|notice| notice.hops)
    }
}

/// How long the marks last. Until then, `Reliable::is_good` avoids the peer if it is slow, if it is silent and remote,
/// or if it has sent a notice from behind an open border. An ack that is older than this also counts as out of date.
pub(super) const UNHEALTHY_FOR: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::after_origin(Duration::from_secs(seconds))
    }

    #[test]
    fn marks_expire_together_unless_they_are_evidence() {
        #[rustfmt::skip]
        let table = [
            // slow; the factor of a later silence; the second; needed as evidence; expires
            (false, 1, 10, false, false),
            (false, 1, 11, false, true),
            (false, 1, 11, true,  false),
            (true,  1, 11, true,  true),
            (true,  1, 10, false, false),
            (false, 2, 20, false, false),
            (false, 2, 21, false, true),
        ];
        for row @ (is_slow, factor, second, is_needed, expires) in table {
            let mut health = PeerHealth::default();
            health.note_notice(at(0), 1);
            if is_slow {
                health.note_slow(at(0));
            }
            health.note_silence(at(1), at(0), factor);
            assert_eq!(health.expire(at(second), is_needed), expires, "{row:?}");
            assert_eq!([health.is_silent(), health.has_notice(), health.awaits_expiry()], [!expires; 3], "{row:?}");
            assert_eq!(health.is_slow(), is_slow && !expires, "{row:?}");
        }
    }

    #[test]
    fn an_ack_ends_only_the_silence() {
        let mut health = PeerHealth::default();
        health.note_slow(at(0));
        health.note_notice(at(0), 1);
        health.note_silence(at(3), at(1), 1);
        health.note_silence(at(4), at(2), 1);
        assert_eq!(health.silent_since(), Some(at(1)));
        health.note_ack();
        assert_eq!([health.is_silent(), health.is_slow(), health.has_notice()], [false, true, true]);
        health.note_queue_dropped();
        assert_eq!([health.is_slow(), health.has_notice(), health.awaits_expiry()], [false, true, true]);
    }
}
