//! `top`: a live view of a cluster and its events, as one agent sees them.
//!
//! Read `state` first: it holds the displayed data and changes it when the agent sends something or the user presses a
//! key. It works without a terminal and without an agent. `draw` draws that data at any window size. `source` is the
//! thread that queries the agent, receives its events, and reconnects. `screen` sets the terminal up, restores it, and
//! reads key presses. This module has the main loop.

mod draw;
mod screen;
mod source;
mod state;

use core::time::Duration;
use std::io::{IsTerminal, stdout};
use std::process::ExitCode;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Instant;

use screen::Screen;
use source::Source;
use state::{Flow, News, State};

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, address};
use crate::cli::{Arguments, Command, Failure};
use crate::config::flags::Parsed;

pub(crate) const COMMAND: Command = Command {
    name: "top",
    synopsis: "Shows the cluster live in the terminal",
    usage: "[options]",
    about: "\
Shows the members of the cluster with their round-trip times, and events and
queries as they arrive. Press ? to list the key bindings, or q to quit. The
command requires a terminal; in scripts, use 'members -watch'.

Example:  top -rpc-addr=10.0.0.8:7373",
    flags: &[RPC_ADDR, RPC_AUTH],
    arguments: Arguments::None,
    prefix: "",
    run,
};

/// The inputs of the main loop.
enum Input {
    /// Data or events from the agent, or the news that the connection to it was established or lost.
    News(News),
    Key(ratatui::crossterm::event::KeyEvent),
    Resized,
    /// The program must exit with this code, because it has received a signal or has lost its terminal.
    End(ExitCode),
}

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    if !stdout().is_terminal() {
        return Err(Failure::Message(NO_TERMINAL.to_owned()));
    }
    let (sender, inputs) = sync_channel(INPUTS_MAX);
    // Connect before the terminal is set up, so that errors are printed in the same way as by other commands.
    let source = Source::connect(parsed)?;
    let mut state = State::new(&address(parsed));
    let broken = |error: std::io::Error| Failure::Message(format!("Error using the terminal: {error}"));
    let mut screen = Screen::open().map_err(broken)?;
    screen::watch(&sender);
    let source = source.start(sender);

    let mut drawn: Option<Instant> = None;
    loop {
        // Limit the frame rate, however many inputs arrive.
        let due = drawn.map_or(Duration::ZERO, |drawn| FRAME.saturating_sub(drawn.elapsed()));
        let mut next = match inputs.recv_timeout(if state.is_changed() { due } else { TICK }) {
            Ok(input) => Some(input),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => return Err(Failure::Message(STOPPED.to_owned())),
        };
        let mut taken = 0;
        while let Some(input) = next {
            match input {
                Input::News(news) => state.hear(news, Instant::now()),
                Input::Key(key) => match state.press(key) {
                    Flow::Continue => {}
                    Flow::Quit => return Ok(ExitCode::SUCCESS),
                },
                Input::Resized => state.change(),
                Input::End(code) => return Ok(code),
            }
            taken += 1;
            next = if taken < INPUTS_MAX { inputs.try_recv().ok() } else { None };
        }
        if source.is_finished() {
            // The thread of `source` ends only if it panics, and the panic hook prints the reason.
            return Err(Failure::Message(STOPPED.to_owned()));
        }
        if drawn.is_none_or(|drawn| drawn.elapsed() >= if state.is_changed() { FRAME } else { TICK }) {
            screen.draw(&mut state).map_err(broken)?;
            drawn = Some(Instant::now());
        }
    }
}

/// Maximum number of queued inputs. While the queue is full, nothing is read from the agent. If that lasts too long,
/// the agent drops events.
const INPUTS_MAX: usize = 256;
/// Shortest time between two frames.
const FRAME: Duration = Duration::from_millis(50);
/// Longest time between two frames. The screen shows elapsed times, which change even if nothing else does.
const TICK: Duration = Duration::from_secs(1);

const NO_TERMINAL: &str = "\
Error: top needs a terminal, and standard output is not one. To print the list again
whenever it changes, to a pipe or a file, use `members -watch`, or `-watch -format=json`.";
const STOPPED: &str = "Error: the thread that talks to the agent has stopped; this is a bug";
