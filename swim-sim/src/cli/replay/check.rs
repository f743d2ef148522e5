//! Replays one recording: shows the member's events, and checks that this build does what the member did.

use core::fmt::Write as _;
use core::time::Duration;
use std::io::{self, Write};

use swim_core::node::input::{Input, StreamAction, StreamInput};
use swim_core::node::trace::{Output, Replay, ReplayError, Step};
use swim_core::versions::COMMIT;
use swim_driver::internal::explain::entry::event_text;
use swim_driver::internal::explain::printable::printable;

use crate::cli::Failure;

#[derive(Debug, Default, clap::Args)]
#[group(id = "check")]
#[command(next_help_heading = "One recording, input by input")]
pub(super) struct Check {
    /// Print every input: network traffic, calls from the application, and the passing of time.
    #[arg(long)]
    inputs: bool,
    /// Print every datagram that the member sent, and every action on a stream.
    #[arg(long)]
    outputs: bool,
    /// After each input, print a hash of all outputs so far. Use this to find where two builds diverge.
    #[arg(long)]
    hashes: bool,
    /// Stop the replay this many seconds after the start of the recording.
    #[arg(long, value_name = "SECONDS")]
    until: Option<f64>,
    /// Stop the replay after this many inputs.
    #[arg(long, value_name = "N")]
    until_input: Option<u64>,
    /// Stop the replay after the first event whose printed line contains this text, such as "member-failed web-2".
    /// Exits with an error if no event matches.
    #[arg(long, value_name = "TEXT")]
    until_event: Option<String>,
    /// Print the member's state at the end of the replay.
    #[arg(long)]
    dump: bool,
}

impl Check {
    /// Returns what is wrong with the recording, if anything.
    pub(super) fn run(&self, mut replay: Replay<'_>, out: &mut impl Write) -> io::Result<Vec<Failure>> {
        let start = replay.now();
        let (recorder, replayer) = (build(replay.build(), replay.commit()), build(VERSION, COMMIT));
        let name = printable(&replay.node().local().name().to_string());
        writeln!(out, "recorded by {name} {recorder}, replayed by {replayer}")?;

        let mut checkpoints = 0_u64;
        // The first difference from the recording, for example because another build reacts differently to the same
        // input. The replay goes on after it, because the rest of the recording is still worth showing.
        let (mut diverged, mut found, mut is_checked) = (None, false, false);
        let is_stopped = loop {
            let next = replay.peek();
            if let Some((at, input)) = &next {
                let since = *at - start;
                if self.until.is_some_and(|until| since.as_secs_f64() > until) {
                    break true;
                }
                if self.inputs {
                    writeln!(out, "{} #{} <- {}", time(since), replay.inputs() + 1, printable(&input_text(input)))?;
                }
            }
            let mut lines = String::new();
            let since = time(next.map_or(replay.now(), |(at, _)| at) - start);
            let step = replay.step(|output| {
                let line = match output {
                    Output::Event(event) => printable(&event_text(&event)),
                    Output::Datagram { destination, datagram } if self.outputs => {
                        format!("-> {destination}: datagram of {} bytes", datagram.len())
                    }
                    Output::Stream(action) if self.outputs => format!("-> {}", action_text(&action)),
                    Output::Datagram { .. } | Output::Stream(_) => return,
                };
                found |= self.until_event.as_ref().is_some_and(|text| line.contains(&**text));
                let _ = writeln!(lines, "{since} {line}");
            });
            write!(out, "{lines}")?;
            if step != Ok(Step::End) {
                is_checked = step == Ok(Step::Checkpoint);
            }
            match step {
                Ok(Step::Input(_)) if self.hashes => {
                    writeln!(out, "{since} #{} {:016x}", replay.inputs(), replay.digest())?
                }
                Ok(Step::Input(_)) => {}
                Ok(Step::Checkpoint) => checkpoints += 1,
                Ok(Step::End) => break false,
                Err(error @ ReplayError::Diverged { .. }) => {
                    if diverged.is_none() {
                        writeln!(out, "{since} {error}")?;
                        diverged = Some(error.to_string());
                    }
                }
                Err(error) => {
                    self.end(&replay, checkpoints, out)?;
                    self.warn(if diverged.is_some() { Verdict::Diverged } else { Verdict::Unchecked }, &replay);
                    return Ok(vec![damage_text(&replay, &error)]);
                }
            }
            if found || self.until_input.is_some_and(|until| replay.inputs() >= until) {
                break true;
            }
        };
        self.end(&replay, checkpoints, out)?;
        if is_stopped {
            writeln!(out, "stopped as told after {} s", time(replay.now() - start).trim_start())?;
        }
        let missing = self.until_event.as_ref().filter(|_| !found).map(|text| format!("no event contains {text:?}"));
        let cut_off = cut_off_text(&replay).filter(|_| !is_stopped);
        let verdict = match (&diverged, is_checked) {
            (Some(_), _) => Verdict::Diverged,
            (None, true) => Verdict::Same,
            (None, false) => next_checkpoint(&mut replay),
        };
        out.flush()?;
        self.warn(verdict, &replay);
        Ok(cut_off.or(diverged).into_iter().chain(missing).collect())
    }

    /// Says so if what we have printed may not be what the member had.
    fn warn(&self, verdict: Verdict, replay: &Replay<'_>) {
        let is_other_build = (replay.build(), replay.commit()) != (VERSION, COMMIT);
        match verdict {
            Verdict::Diverged => eprintln!("warning: this build behaved differently from the recorded member. {RERUN}"),
            Verdict::Unchecked if is_other_build => {
                eprintln!(
                    "warning: another build made this recording, and no checkpoint confirms the last events. {RERUN}"
                );
            }
            Verdict::Unchecked | Verdict::Same => {}
        }
        if self.dump && verdict != Verdict::Same {
            eprintln!("{UNCHECKED}");
        }
    }

    fn end(&self, replay: &Replay<'_>, checkpoints: u64, out: &mut impl Write) -> io::Result<()> {
        if self.dump {
            write!(out, "{}", dump(replay))?;
        }
        writeln!(out, "{} inputs, {checkpoints} checkpoints passed, outputs {:016x}", replay.inputs(), replay.digest())
    }
}

/// What the recording's checkpoints say about a replay, as far as it was printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Same,
    Diverged,
    Unchecked,
}

fn next_checkpoint(replay: &mut Replay<'_>) -> Verdict {
    loop {
        match replay.step(|_| ()) {
            Ok(Step::Input(_)) => {}
            Ok(Step::Checkpoint) => return Verdict::Same,
            Err(ReplayError::Diverged { .. }) => return Verdict::Diverged,
            Ok(Step::End) | Err(_) => return Verdict::Unchecked,
        }
    }
}

const RERUN: &str = "These events come from the replay, and the member may have seen different events. Use \
    --kind event to show the events that it recorded";
const UNCHECKED: &str = "warning: no checkpoint confirms this state, so the member's real state may have differed";

pub(super) fn damage_text(replay: &Replay<'_>, error: &ReplayError) -> Failure {
    format!("at byte {}: {error}", replay.position())
}

/// Says so if a replay that has reached its end has left a part of a record.
pub(super) fn cut_off_text(replay: &Replay<'_>) -> Option<Failure> {
    let (position, rest) = (replay.position(), replay.rest());
    (rest > 0).then(|| {
        format!(
            "cut off at byte {position}: the last record ends after byte {rest}; \
             everything before it was replayed"
        )
    })
}

fn time(since: Duration) -> String {
    format!("{:>14.6}", since.as_secs_f64())
}

#[expect(clippy::wildcard_enum_match_arm, reason = "rare kinds are printed with `Debug`")]
fn input_text(input: &Input<'_>) -> String {
    match input {
        Input::Datagram { from, datagram } => format!("{from}: datagram of {} bytes", datagram.len()),
        Input::Timeout => "time passes".into(),
        Input::PollTransmit => "the socket has room".into(),
        Input::PollEvent => "the application listens".into(),
        Input::AcceptStream { from } => format!("{from} dials"),
        Input::Stream { id, input: StreamInput::Data(data) } => format!("{id:?}: {} bytes", data.len()),
        Input::Stream { id, input } => format!("{id:?}: {input:?}"),
        // Commands can be printed in full, because recordings contain the ids of keys and not the keys themselves.
        command => format!("{command:?}"),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "rare kinds are printed with `Debug`")]
fn action_text(action: &StreamAction) -> String {
    match action {
        StreamAction::Send { id, data } => format!("{id:?}: {} bytes", data.len()),
        action => format!("{action:?}"),
    }
}

/// The state that `--dump` prints: the members, the clocks, and the counters that are not zero.
fn dump(replay: &Replay<'_>) -> String {
    let node = replay.node();
    let mut text = String::new();
    for member in node.members() {
        let line = format!(
            "  {} {} {} incarnation {} {:?}",
            member.name(),
            member.address(),
            member.status(),
            member.incarnation().0,
            member.tags()
        );
        let _ = writeln!(text, "{}", printable(&line));
    }
    let _ = writeln!(text, "  {:?}, {:?}", node.life(), node.summary());
    for (name, value) in node.stats().iter().filter(|(_, value)| *value > 0) {
        let _ = writeln!(text, "  {name} {value}");
    }
    text
}

/// Names a build, as in `0.1.2+2f22d23f`. Control characters are escaped, because the texts may come from a file.
pub(super) fn build(version: &str, commit: Option<&str>) -> String {
    let commit = commit.map(|commit| format!("+{commit}")).unwrap_or_default();
    format!("{version}{commit}").escape_debug().to_string()
}

const VERSION: &str = env!("CARGO_PKG_VERSION");
