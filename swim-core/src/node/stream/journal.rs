//! Asks other members for parts of their journals, and answers their requests.
//!
//! A replay has no journal. So a request waits until the driver passes the answer back in, as an input that is recorded.

use alloc::vec::Vec;
use core::time::Duration;

use crate::ids::{CommandId, Name, StreamId};
use crate::node::input::{CommandError, ExchangeError, Input, Reply};
use crate::node::stream::request;
use crate::node::stream::role::Role;
use crate::node::{Core, Node};
use crate::serf::direct::SendError;
use crate::time::Instant;
use crate::wire::codec::Codec;
use crate::wire::envelope::Envelope;
use crate::wire::framing::Side;
use crate::wire::message::StreamMessage;
use crate::wire::serf::journal::{AGES_MAX, EXCERPT_LEN_MAX, Request, status};
use crate::wire::serf::{Refusal, kind};

/// The requests that we have admitted.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// Each with its `about` and its `ages`.
    waiting: Vec<(StreamId, Vec<u8>, Vec<u64>)>,
    /// When the answers so far will have been earned.
    earned_at: Instant,
}

impl Node {
    /// The reply is a [`Reply::Response`] with the segments.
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
                let (id, mut message) = (core.commands.start(), request::begin(kind::JOURNAL_WANTED, &core.swim));
                let ages = &Vec::from_iter(ages.iter().flat_map(|age| age.to_le_bytes()));
                Request { to, from: core.roster.slot(core.swim.local()).name.as_bytes(), about, ages }
                    .write(&mut message);
                core.start_request(core.roster.address(member), Role::Journal(id), now + PATIENCE, message);
                Ok(id)
            },
        )
    }

    /// Answers the requests that wait.
    pub(in crate::node) fn share_journal(&mut self, now: Instant, is_allowed: bool) {
        while let Some((id, about, ages)) = self.core.streams.journal_requests.waiting.pop() {
            let journal = self.core.lines.journal.as_mut().filter(|_| is_allowed);
            let excerpt = journal.map(|journal| journal.excerpt(&about, &ages, EXCERPT_LEN_MAX));
            self.answer_journal(now, id, &excerpt.unwrap_or_default());
        }
    }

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

impl Core {
    /// Handles a message on an accepted stream. Returns false unless it is a request for our journal.
    pub(super) fn take_journal_request(
        &mut self,
        envelope: &Envelope,
        now: Instant,
        id: StreamId,
        message: &[u8],
    ) -> bool {
        let Some((is_ours, body)) = request::read(kind::JOURNAL_WANTED, &self.swim, message) else { return false };
        let Some(request) = Request::read(body).filter(|_| self.swim.codec() == Codec::Native) else { return false };
        let is_member = self.roster.find(request.from).is_some_and(|id| self.swim.is_active(id));
        let (open, requests) = (&mut self.streams.open, &mut self.streams.journal_requests);
        if !is_ours || !is_member || !self.roster.is_called(self.swim.local(), request.to) {
            self.send_journal(envelope, now, id, status::STRANGER, &[]);
        } else if requests.earned_at > now + SAVED_MAX {
            self.send_journal(envelope, now, id, status::BUSY, &[]);
        } else {
            requests.earned_at = requests.earned_at.max(now) + COST_MIN;
            requests.waiting.retain(|(id, ..)| open.contains_key(id));
            requests.waiting.push((id, request.about.to_vec(), request.ages()));
            open.entry(id).and_modify(|stream| stream.closing = true);
        }
        true
    }

    fn send_journal(&mut self, envelope: &Envelope, now: Instant, id: StreamId, status: u8, excerpt: &[u8]) {
        if self.streams.open.get(&id).is_some_and(|stream| stream.role == Role::Accepted && stream.sending == 0) {
            let mut answer = Vec::new();
            Codec::Native.encode_stream_user(&[&[kind::JOURNAL_FOUND, status], excerpt].concat(), &mut answer);
            self.send(envelope, now, id, Side::Acceptor, answer, true);
        }
    }

    pub(super) fn take_journal(&mut self, command: CommandId, answer: &StreamMessage<'_>) {
        let result = match request::answer(kind::JOURNAL_FOUND, answer) {
            Ok([_, status::FOUND, excerpt @ ..]) if excerpt.len() <= EXCERPT_LEN_MAX => {
                self.commands.answered(command, Reply::Response { from: Name::from(""), payload: excerpt.into() });
                Ok(())
            }
            Ok([_, status::STRANGER, ..]) => Err(CommandError::Refused(Refusal::Stranger)),
            Ok([_, status::BUSY, ..]) => Err(CommandError::Refused(Refusal::Full)),
            Ok([_, status::WITHHELD, ..]) => Err(CommandError::Refused(Refusal::Other)),
            Ok(_) => Err(CommandError::Exchange(ExchangeError::Unexpected)),
            Err(error) => Err(CommandError::Exchange(error)),
        };
        self.commands.done(command, result);
    }
}

/// `swim why` asks twice, and ends within five seconds.
const PATIENCE: Duration = Duration::from_secs(2);
const ASKED_MAX: usize = 64;
/// In the long run, we give at most four answers and 125 kB a second. Unused time is saved up to a limit.
const COST_MIN: Duration = Duration::from_millis(250);
const COST_OF_BYTE: Duration = Duration::from_micros(8);
const SAVED_MAX: Duration = Duration::from_secs(20);
