//! Connects the [`Machine`] to the clock, the signals, the agent and the command's processes.

use core::future::pending;
use core::time::Duration;
use std::io;
use std::process::ExitCode;
use std::sync::Arc;

use tokio::time::sleep;

use super::guard::{Guard, SLEEP_MAX};
use super::leases::{Agent, News};
use super::machine::{Action, Input, Machine};
use crate::cli::connection::{address, token};
use crate::cli::{Failure, complain};
use crate::config::flags::Parsed;
use crate::io_text::io_text;
use crate::platform::{Daemon, Relayed, Signal, Signals, command, start_reaper, suspend_aware_time};
use crate::printable::shown;
use crate::rpc::messages::requests::Lead;

struct Supervisor<'a> {
    election: String,
    command: &'a [String],
    agent: Arc<Agent>,
    /// `None` for a member that only votes.
    guard: Option<Guard>,
    daemon: Option<Daemon>,
    /// Whether the command's first process has ended, so that only the rest of its group may be left.
    has_exited: bool,
    /// The reason for waiting that was last printed.
    reason: String,
    error: Option<String>,
}

pub(super) fn run(parsed: &Parsed, request: Lead, command: &[String]) -> Result<ExitCode, Failure> {
    let failed = |error: String| Failure::Message(format!("Error taking part in the election: {error}"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let ended = runtime.and_then(|runtime| runtime.block_on(supervise(parsed, request, command)));
    ended.map_err(|error| io_text(&error)).flatten().map(ExitCode::from).map_err(failed)
}

async fn supervise(parsed: &Parsed, request: Lead, command: &[String]) -> io::Result<Result<u8, String>> {
    let mut signals = Signals::respecting_nohup()?;
    let mut relayed = Relayed::new()?;
    start_reaper()?;
    let guard = (!command.is_empty()).then(Guard::start).transpose()?;
    let mut machine = Machine::new(Duration::from_nanos(request.grace));
    let election = request.name.clone();
    let (agent, mut news) = Agent::follow(address(parsed), token(parsed), request);
    let (daemon, reason, error) = (None, String::new(), None);
    let mut supervisor = Supervisor { election, command, agent, guard, daemon, has_exited: false, reason, error };

    loop {
        let left = machine.due().map(|due| due.saturating_sub(suspend_aware_time()));
        let input = tokio::select! {
            Ok(()) = news.changed() => supervisor.note(news.borrow_and_update().clone()),
            input = supervisor.await_end() => input,
            // This timer may stand still during a suspend.
            () = sleep(left.unwrap_or_default().min(SLEEP_MAX)), if left.is_some() => Input::Tick,
            signal = signals.next() => match signal {
                Signal::Interrupt | Signal::Terminate => Input::Stop(signal),
                Signal::Hangup => supervisor.pass_on(signal.into()),
            },
            signal = relayed.next() => supervisor.pass_on(signal),
        };
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            for action in machine.handle(suspend_aware_time(), input) {
                if let Action::Exit(status) = action {
                    return Ok(supervisor.error.map_or(Ok(status), Err));
                }
                supervisor.act(action, &mut inputs);
            }
        }
    }
}

impl Supervisor<'_> {
    fn note(&mut self, news: News) -> Input {
        match news {
            News::Lease(lease) => Input::Lease(Some(lease)),
            News::Waiting(reason) => {
                if self.reason != reason {
                    complain(&format!("Not leading '{}': {}", self.election, shown(&reason)));
                    self.reason = reason;
                }
                Input::Lease(None)
            }
            News::Error(text) => {
                self.error = Some(text);
                Input::Fail
            }
        }
    }

    /// Waits for the end of the command's first process, or after that for the end of its group. Cancel-safe.
    async fn await_end(&mut self) -> Input {
        let Some(daemon) = &mut self.daemon else { return pending().await };
        if self.has_exited {
            daemon.group().emptied().await;
            self.daemon = None;
            Input::Gone
        } else {
            let status = daemon.exited().await;
            self.has_exited = true;
            Input::Exited(status)
        }
    }

    fn pass_on(&self, signal: rustix::process::Signal) -> Input {
        self.daemon.as_ref().filter(|_| !self.has_exited).inspect(|daemon| daemon.signal(signal));
        Input::Tick
    }

    /// Pushes the inputs that follow from an action, the first one last.
    fn act(&mut self, action: Action, inputs: &mut Vec<Input>) {
        let group = self.daemon.as_ref().map(Daemon::group);
        match (action, group) {
            (Action::Start(token), _) => {
                if let Err(status) = self.start(token) {
                    inputs.extend([Input::Gone, Input::Exited(status)]);
                }
            }
            (Action::Guard(until), Some(group)) => {
                if self.guard.as_mut().is_some_and(|guard| guard.order(Some((group, until))).is_err()) {
                    self.error = Some("the process that guards the command has ended".to_owned());
                    inputs.push(Input::Fail);
                }
            }
            (Action::Signal(signal), Some(group)) => group.signal(signal.into()),
            (Action::Kill, Some(group)) => group.kill(),
            (Action::Release(token), _) => {
                // The group's number may soon belong to another.
                let _gone = self.guard.as_mut().map(|guard| guard.order(None));
                self.agent.release(token);
            }
            (Action::Guard(_) | Action::Signal(_) | Action::Kill, None) | (Action::Exit(_), _) => {}
        }
    }

    /// The error is the status that a shell would have.
    fn start(&mut self, token: u64) -> Result<(), u8> {
        let Some((program, arguments)) = self.command.split_first() else { return Err(1) };
        complain(&format!("Leading '{}' with the token {token}", self.election));
        self.reason.clear();
        let mut command = command(program);
        command.args(arguments).env("SWIM_ELECTION", &self.election).env("SWIM_TOKEN", token.to_string());
        let daemon = Daemon::start(command).map_err(|error| {
            complain(&format!("Error running {program}: {}", io_text(&error)));
            if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 }
        })?;
        (self.daemon, self.has_exited) = (Some(daemon), false);
        Ok(())
    }
}
