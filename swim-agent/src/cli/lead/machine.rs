//! Decides when the command starts and stops. It has no clock and no process, so tests can play any order of events.
//!
//! The other members rely on two things. The command is gone by the end of the lease plus the grace. And it is gone for
//! good when [`Action::Release`] says so.

use core::time::Duration;

use crate::platform::Signal;

/// A reading of a clock that also counts suspends.
pub(super) type Time = Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lease {
    pub(super) token: u64,
    pub(super) until: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Input {
    /// What the agent says. `None` also if the connection has ended.
    Lease(Option<Lease>),
    /// The time of [`Machine::due`] may have come.
    Tick,
    /// SIGTERM or SIGINT.
    Stop(Signal),
    /// It cannot go on, and is to exit with 1.
    Fail,
    /// The command's first process has ended with this status, or could not start.
    Exited(u8),
    /// After that, no process of its group is left.
    Gone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Start the command with this token.
    Start(u64),
    /// The group must not outlive this time, even if we are paused.
    Guard(Time),
    Signal(Signal),
    Kill,
    /// Tell the agent that the work with this token has ended, and withdraw from the election.
    Release(u64),
    Exit(u8),
}

#[derive(Debug)]
pub(super) struct Machine {
    grace: Duration,
    /// The token with which the command was last started.
    spent: Option<u64>,
    run: Option<Run>,
    /// The status with which to exit as soon as no command runs.
    exit: Option<u8>,
    has_been_told_to_stop: bool,
}

#[derive(Clone, Copy, Debug)]
struct Run {
    /// Its token, and the end of its last lease.
    lease: Lease,
    is_deposed: bool,
    kill_at: Option<Time>,
    is_killed: bool,
}

impl Machine {
    pub(super) const fn new(grace: Duration) -> Self {
        Self { grace, spent: None, run: None, exit: None, has_been_told_to_stop: false }
    }

    /// When the next [`Input::Tick`] is due.
    pub(super) fn due(&self) -> Option<Time> {
        let run = self.run.filter(|run| !run.is_killed)?;
        run.kill_at.into_iter().chain((!run.is_deposed).then_some(run.lease.until)).min()
    }

    pub(super) fn handle(&mut self, now: Time, input: Input) -> Vec<Action> {
        let mut actions = Vec::new();
        // This comes first, because neither a renewal nor an exit undoes the end of a lease.
        if let Some(run) = self.run.as_mut().filter(|run| !run.is_deposed && run.lease.until <= now) {
            if now - run.lease.until > PAUSE_MIN {
                run.kill_by(now);
                run.is_deposed = true;
            } else {
                run.depose(run.lease.until + self.grace, &mut actions);
            }
        }

        if let Some(run) = &mut self.run {
            match input {
                Input::Lease(Some(lease)) if lease.token == run.lease.token && !run.is_deposed => {
                    run.lease = lease;
                    actions.push(Action::Guard(lease.until + self.grace));
                }
                Input::Lease(_) | Input::Fail => run.depose(now + self.grace, &mut actions),
                Input::Stop(_) if self.has_been_told_to_stop => run.kill_by(now),
                Input::Stop(signal) if !run.is_deposed => actions.push(Action::Signal(signal)),
                // The rest of the group has had the same signal, and may need its time too.
                Input::Exited(_) if run.is_deposed || self.exit.is_some() => run.kill_by(now + self.grace),
                Input::Exited(status) => {
                    run.kill_by(now);
                    self.exit = Some(status);
                }
                Input::Gone => {
                    actions = vec![Action::Release(run.lease.token)];
                    self.run = None;
                }
                Input::Stop(_) | Input::Tick => {}
            }
        }
        self.has_been_told_to_stop |= matches!(input, Input::Stop(_));
        self.exit = self.exit.or(self.has_been_told_to_stop.then_some(0)).or((input == Input::Fail).then_some(1));

        self.advance(now, input, &mut actions);
        actions
    }

    /// Kills, exits or starts, if that is due.
    fn advance(&mut self, now: Time, input: Input, actions: &mut Vec<Action>) {
        if let Some(run) = &mut self.run {
            if !run.is_killed && run.kill_at.is_some_and(|at| at <= now) {
                run.is_killed = true;
                actions.push(Action::Kill);
            }
        } else if let Some(status) = self.exit {
            actions.push(Action::Exit(status));
        } else if let Input::Lease(Some(lease)) = input
            && now < lease.until
            && self.spent != Some(lease.token)
        {
            self.spent = Some(lease.token);
            self.run = Some(Run { lease, is_deposed: false, kill_at: None, is_killed: false });
            actions.extend([Action::Start(lease.token), Action::Guard(lease.until + self.grace)]);
        }
    }
}

impl Run {
    fn depose(&mut self, kill_at: Time, actions: &mut Vec<Action>) {
        if !self.is_deposed {
            self.is_deposed = true;
            self.kill_by(kill_at);
            actions.push(Action::Signal(Signal::Terminate));
        }
    }

    fn kill_by(&mut self, at: Time) {
        self.kill_at = Some(self.kill_at.map_or(at, |earlier| earlier.min(at)));
    }
}

/// If we notice the end of a lease this much too late, we have been paused, and another command may be running.
const PAUSE_MIN: Duration = Duration::from_millis(250);

#[cfg(test)]
mod overlap;

#[cfg(test)]
mod tests {
    use super::Action::{Exit, Kill, Release, Start};
    use super::Input::{Exited, Fail, Gone, Stop, Tick};
    use super::*;

    const TERM: Action = Action::Signal(Signal::Terminate);
    const INTERRUPT: Input = Stop(Signal::Interrupt);
    const LOST: Input = Input::Lease(None);

    fn lease(token: u64, until: u64) -> Input {
        Input::Lease(Some(Lease { token, until: Time::from_millis(until) }))
    }

    /// Each step has its time in milliseconds, its input and its actions. The command has begun with a lease until 3 s.
    fn play(steps: &[(u64, Input, &[Action])]) {
        let mut machine = Machine::new(Duration::from_secs(2));
        assert_eq!(machine.handle(Time::ZERO, lease(7, 3000)), [Start(7), Action::Guard(Time::from_secs(5))]);
        for (millis, input, expected) in steps {
            let mut actions = machine.handle(Time::from_millis(*millis), *input);
            actions.retain(|action| !matches!(action, Action::Guard(_)));
            assert_eq!(actions, *expected, "{input:?} at {millis}");
        }
    }

    #[test]
    fn the_end_of_the_lease_stops_the_command_within_the_grace() {
        play(&[(2999, Tick, &[]), (3100, Tick, &[TERM]), (4999, Tick, &[]), (5000, Tick, &[Kill])]);
        play(&[(1000, LOST, &[TERM]), (2999, Tick, &[]), (3000, Tick, &[Kill]), (3001, Exited(137), &[])]);
        play(&[(2000, lease(7, 5000), &[]), (4999, Tick, &[]), (5000, lease(7, 8000), &[TERM])]);
    }

    #[test]
    fn a_new_token_means_a_new_command_and_an_old_one_none() {
        play(&[
            (1000, lease(8, 4000), &[TERM]),
            (1100, Exited(0), &[]),
            (1101, Gone, &[Release(7)]),
            (1200, lease(7, 4000), &[]),
            (4000, lease(8, 4000), &[]),
            (4001, lease(8, 7000), &[Start(8)]),
        ]);
    }

    #[test]
    fn a_signal_gives_the_command_all_the_time_that_the_lease_allows() {
        let passed = &[Action::Signal(Signal::Interrupt)];
        play(&[
            (100, INTERRUPT, passed),
            (2900, lease(7, 9000), &[]),
            (8000, Exited(130), &[]),
            (8001, Gone, &[Release(7), Exit(0)]),
        ]);
        play(&[(100, INTERRUPT, passed), (200, INTERRUPT, &[Kill])]);
        play(&[(100, INTERRUPT, passed), (200, Exited(0), &[]), (2200, Tick, &[Kill])]);
        assert_eq!(Machine::new(Duration::ZERO).handle(Time::ZERO, INTERRUPT), [Exit(0)]);
    }

    #[test]
    fn the_status_of_the_command_is_ours() {
        play(&[(100, Exited(3), &[Kill]), (101, Gone, &[Release(7), Exit(3)])]);
        play(&[(100, Fail, &[TERM]), (200, Exited(0), &[]), (201, Gone, &[Release(7), Exit(1)])]);
    }

    #[test]
    fn after_a_pause_the_command_is_killed_at_once_and_we_stand_again() {
        play(&[(3300, lease(7, 6000), &[Kill])]);
        play(&[(9000, Exited(137), &[Kill]), (9001, Gone, &[Release(7)]), (9002, lease(9, 12_000), &[Start(9)])]);
    }
}
