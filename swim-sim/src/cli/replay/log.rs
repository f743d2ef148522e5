//! Catches the events that a replayed node logs.

use core::cell::RefCell;
use core::fmt;

use swim_driver::internal::explain::entry::{Class, Note};
use swim_driver::internal::explain::printable::printable;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

thread_local! {
    static CAUGHT: RefCell<Vec<Note>> = const { RefCell::new(Vec::new()) };
}

pub(super) fn catch() {
    let _is_caught_already = tracing::subscriber::set_global_default(Catcher);
}

/// The events since the last call.
pub(super) fn take() -> Vec<Note> {
    CAUGHT.take()
}

struct Catcher;

impl Subscriber for Catcher {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "swim"
    }

    fn event(&self, event: &Event<'_>) {
        let mut note = Note::new(Class::Log(event.metadata().level().as_str()), event.metadata().name(), "");
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let text = printable(&format!("{value:?}"));
            match field.name() {
                "message" => note.text = text,
                name => note.about.fields.push((name, text.into())),
            }
        });
        CAUGHT.with_borrow_mut(|caught| caught.push(note));
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
