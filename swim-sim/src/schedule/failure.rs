//! Catches the panic of a run without printing it, and tells whether two runs have failed in the same way.

use core::cell::{Cell, RefCell};
use core::fmt;
use core::panic::AssertUnwindSafe;
use std::panic::{self, PanicHookInfo};
use std::sync::Once;

use crate::runtime::PROGRAM_FAILED;
use crate::shrink::panic_text;

/// A panic in a test or in one of its programs.
#[derive(Debug)]
pub(super) struct Failure {
    /// File, line and column. Unknown if the program has replaced our panic hook, or has used `resume_unwind`.
    place: Option<String>,
    message: String,
}

thread_local! {
    /// The panics of the run that this thread is catching. `None` outside of such a run.
    static CAUGHT: RefCell<Option<Vec<Failure>>> = const { RefCell::new(None) };
    /// The message of this thread's last panic.
    static LAST: Cell<Option<String>> = const { Cell::new(None) };
}

fn install_hook() {
    // The hook is shared by all threads, so it stays in place and decides by the thread. It must come before the
    // hook of libfuzzer-sys, which aborts the process.
    static HOOK: Once = Once::new();
    if cfg!(panic = "unwind") {
        HOOK.call_once(|| {
            let usual = panic::take_hook();
            panic::set_hook(Box::new(move |info| {
                _ = LAST.try_with(|last| last.set(Some(panic_text(info.payload()))));
                if !Failure::note(info) {
                    usual(info);
                }
            }));
        });
    }
}

/// Calls `run`, and panics if anything in it has panicked, even if an executor has caught that.
#[cfg(feature = "tokio")]
pub(crate) fn fail_on_any_panic<T>(run: impl FnOnce() -> T) -> T {
    install_hook();
    LAST.set(None);
    let outcome = run();
    LAST.take().map_or(outcome, |message| panic::resume_unwind(Box::new(message)))
}

impl Failure {
    /// Calls `run`, and returns its panic.
    pub(super) fn catch(run: impl FnOnce()) -> Option<Self> {
        install_hook();
        let outer = CAUGHT.replace(Some(Vec::new()));
        let outcome = panic::catch_unwind(AssertUnwindSafe(run));
        let caught = CAUGHT.replace(outer).unwrap_or_default();
        let message = panic_text(&*outcome.err()?);
        let noted = caught.into_iter().rfind(|noted| noted.message == message);
        Some(noted.unwrap_or(Self { place: None, message }))
    }

    /// Whether both have the same cause, as far as one can tell. Messages are usually not compared, because they
    /// contain times and names that change when a schedule shrinks.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.place == other.place && self.kind() == other.kind()
    }

    /// The text before the first number or bracket, if the place says nothing about the cause. That is so for the
    /// errors that programs return, because the executor panics for all of them.
    fn kind(&self) -> Option<&str> {
        let error = self.message.split_once(PROGRAM_FAILED).map(|(_, error)| error);
        let text = error.or(self.place.is_none().then_some(&self.message))?;
        text.split(|letter: char| letter.is_ascii_digit() || "([{".contains(letter)).next()
    }

    /// Notes a panic if this thread is catching them. Returns whether the panic is to stay silent.
    fn note(info: &PanicHookInfo<'_>) -> bool {
        let note = |caught: &RefCell<Option<Vec<Self>>>| {
            let mut caught = caught.borrow_mut();
            let Some(caught) = caught.as_mut() else { return false };
            caught.push(Self { place: info.location().map(ToString::to_string), message: panic_text(info.payload()) });
            // A second panic may come from a destructor that runs because of the first. Then the process aborts, and
            // this is the last chance to print them.
            if let [first, _] = &caught[..] {
                eprintln!("the test {first}");
            }
            caught.len() == 1
        };
        CAUGHT.try_with(note).unwrap_or(false)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "panicked at {}:\n{}", self.place.as_deref().unwrap_or("an unknown place"), self.message)
    }
}
