//! Sets the terminal up, and restores it, no matter how the program ends.

use std::io;
use std::process::ExitCode;
use std::sync::mpsc::SyncSender;
use std::thread;

use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{Event, read};

use crate::cli::top::state::State;
use crate::cli::top::{Input, draw};
use crate::platform::{Signal, Signals};

/// A terminal in raw mode, on the alternate screen. It is restored when this value is dropped.
pub(super) struct Screen(DefaultTerminal);

impl Screen {
    pub(super) fn open() -> io::Result<Self> {
        // `try_init` also installs a hook that restores the terminal before a panic in any thread prints its message.
        let terminal = ratatui::try_init();
        if terminal.is_err() {
            // The setup may have failed after changing some settings of the terminal, so restore them.
            ratatui::restore();
        }
        terminal.map(Self)
    }

    pub(super) fn draw(&mut self, state: &mut State) -> io::Result<()> {
        self.0.draw(|frame| draw::draw(frame, state)).map(drop)
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // `try_restore` does not show the cursor again if it is hidden.
        let _ = self.0.show_cursor();
        // An error means that the terminal no longer exists, so there is nothing to restore.
        let _ = ratatui::try_restore();
    }
}

/// Starts threads that send key presses and signals to `inputs`. The threads run until the process ends, because
/// waiting for a key cannot be interrupted.
pub(super) fn watch(inputs: &SyncSender<Input>) {
    let keys = inputs.clone();
    thread::spawn(move || {
        loop {
            let input = match read() {
                Ok(Event::Key(key)) => Input::Key(key),
                Ok(Event::Resize(..)) => Input::Resized,
                Ok(_) => continue,
                Err(_) => Input::End(ExitCode::FAILURE),
            };
            let ends = matches!(input, Input::End(_));
            if keys.send(input).is_err() || ends {
                return;
            }
        }
    });

    let signals = inputs.clone();
    thread::spawn(move || {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_io().build() else { return };
        let signal = runtime.block_on(async { Ok::<_, io::Error>(Signals::new()?.next().await) });
        let Ok(signal) = signal else { return };
        let code = match signal {
            Signal::Interrupt => ExitCode::SUCCESS,
            Signal::Terminate | Signal::Hangup => ExitCode::FAILURE,
        };
        let _ = signals.send(Input::End(code));
    });
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
