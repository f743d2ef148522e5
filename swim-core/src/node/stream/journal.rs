//! Asks other members for parts of their journals, and answers their requests.
//!
//! A replay has no journal. So a request waits until the driver passes the answer back in, as an input that is
//! recorded.

use alloc::vec::Vec;
use core::time::Duration;

use crate::ids::{CommandId, Name, StreamId};
use crate::node::Node;
use crate::node::input::{CommandError, ExchangeError, Input, Reply};
use crate::node::stream::request;
use crate::node::stream::role::Role;
use crate::serf::direct::SendError;
use crate::time::Instant;
use crate::wire::codec::Codec;
use crate::wire::message::StreamMessage;
use crate::wire::serf::journal::{AGES_MAX, EXCERPT_LEN_MAX, Request, status};
use crate::wire::serf::{Refusal, kind};

/// The requests that we have admitted.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// The stream of each request that waits for its answer, and the fields `about` and `ages` of the request.
    waiting: Vec<(StreamId, Vec<u8>, Vec<u64>)>,
    /// Each answer moves this on by its cost. Requests are refused while it is more than [`SAVED_MAX`] in the future.
    earned_at: Instant,
}

impl Requests {
    /// Lets a member's request wait for its answer, unless we have answered too much lately.
    pub(super) fn admit(
        &mut self,
        now: Instant,
        id: StreamId,
        request: Request<'_>,
        is_open: impl Fn(&StreamId) -> bool,
    ) -> bool {
        if self.earned_at > now + SAVED_MAX {
            return false;
        }
        self.earned_at = self.earned_at.max(now) + COST_MIN;
        self.waiting.retain(|(id, ..)| is_open(id));
        self.waiting.push((id, request.about.to_vec(), request.ages()));
        true
    }
}

pub(super) fn read_answer(answer: &StreamMessage<'_>) -> Result<Reply, CommandError> {
    match request::answer(kind::JOURNAL_FOUND, answer).map_err(CommandError::Exchange)? {
        [_, status::FOUND, excerpt @ ..] if excerpt.len() <= EXCERPT_LEN_MAX => {
            Ok(Reply::Response { from: Name::from(""), payload: excerpt.into() })
        }
        [_, status::STRANGER, ..] => Err(CommandError::Refused(Refusal::Stranger)),
        [_, status::BUSY, ..] => Err(CommandError::Refused(Refusal::Full)),
        [_, status::WITHHELD, ..] => Err(CommandError::Refused(Refusal::Other)),
        _ => Err(CommandError::Exchange(ExchangeError::Unexpected)),
    }
}

impl Node {
    /// Asks the member `to` for a part of its journal. The reply is a [`Reply::Response`] with the segments.
    pub(in crate::node) fn fetch_journal(
        &mut self,
        now: Instant,
        to: &[u8],
        about: &[u8],
        ages: &[u64],
    ) -> Result<CommandId, SendError> {
        let ages = &ages[..ages.len().min(AGES_MAX)];
        self.enter(
            now,
            || Input::FetchJournal { to, about, ages: ages.to_vec() },
            |core| {
                if core.swim.codec() == Codec::Serf {
                    return Err(SendError::SerfWire);
                }
                let member = core.roster.find(to).filter(|id| core.swim.is_active(*id)).ok_or(SendError::NoMember)?;
                if core.streams.open.values().filter(|it| matches!(it.role, Role::Journal(_))).count() >= ASKED_MAX {
                    return Err(SendError::Busy);
                }

                let id = core.commands.start();
                let mut message = request::begin(kind::JOURNAL_WANTED, &core.swim);
                let ages = &Vec::from_iter(ages.iter().flat_map(|age| age.to_le_bytes()));
                let from = core.roster.slot(core.swim.local()).name.as_bytes();
                Request { to, from, about, ages }.write(&mut message);
                let peer = core.roster.address(member);
                let (mut cx, streams) = core.stream_parts(now);
                streams.start_request(&mut cx, peer, Role::Journal(id), now + REQUEST_TIMEOUT, message);
                Ok(id)
            },
        )
    }

    /// Answers the requests that wait.
    pub(in crate::node) fn share_journal(&mut self, now: Instant, is_allowed: bool) {
        while let Some((id, about, ages)) = self.core.streams.journal_requests.waiting.pop() {
            let excerpt = match &mut self.core.lines.journal {
                Some(journal) if is_allowed => journal.excerpt(&about, &ages, EXCERPT_LEN_MAX),
                Some(_) | None => Vec::new(),
            };
            self.answer_journal(now, id, &excerpt);
        }
    }

    /// Sends an `excerpt` of our journal as a recorded input. An empty one tells the peer that we withhold the journal.
    pub(in crate::node) fn answer_journal(&mut self, now: Instant, id: StreamId, excerpt: &[u8]) {
        let input = Input::AnswerJournal { id, excerpt };
        self.enter_with(
            now,
            (),
            |recorder, ()| recorder.input(now, &input),
            |Self { core, envelope, .. }, ()| {
                core.streams.journal_requests.earned_at += COST_OF_BYTE * excerpt.len() as u32;
                let status = if excerpt.is_empty() { status::WITHHELD } else { status::FOUND };
                core.send_journal(envelope, now, id, status, excerpt);
            },
        );
    }
}

/// `swim why` asks twice, and ends within five seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of our own requests that are open at a time.
const ASKED_MAX: usize = 64;
/// In the long run, we give at most four answers and 125 kB a second. Unused time is saved up to a limit.
const COST_MIN: Duration = Duration::from_millis(250);
const COST_OF_BYTE: Duration = Duration::from_micros(8);
const SAVED_MAX: Duration = Duration::from_secs(20);
