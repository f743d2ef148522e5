//! Draws a timeline as a page, with one lane for each member. The page gets its data as JSON, and puts all texts into
//! the document as text.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::Path;

use serde_json::{Value, json};
use swim_driver::internal::explain::entry::{Class, Entry, Fate, Fields as _, Note, What};
use swim_driver::internal::explain::survey::Survey;
use swim_driver::internal::explain::why::Explanation;

use crate::cli::{Failure, at};

pub(super) struct Page<'a> {
    survey: &'a Survey,
    entries: Vec<Value>,
    count: usize,
}

impl<'a> Page<'a> {
    pub(super) const fn new(survey: &'a Survey) -> Self {
        Self { survey, entries: Vec::new(), count: 0 }
    }

    pub(super) const fn is_too_long(&self) -> bool {
        self.count > ENTRIES_MAX
    }

    pub(super) fn add(&mut self, entry: &Entry) {
        self.count += 1;
        if self.is_too_long() {
            return;
        }
        // The shape in which the entry is drawn, the member at which that ends, and the time until then.
        let (shape, other, length) = match &entry.what {
            What::Packet(packet) => {
                let shape = match (packet.is_sent, packet.fate) {
                    _ if packet.hash.is_none() => "warning",
                    (true, Fate::Lost) => "lost",
                    (true, _) => "sent",
                    (false, Fate::Arrived { .. }) => "arrived",
                    (false, _) => "received",
                };
                let delay = if let Fate::Arrived { delay, .. } = packet.fate { delay } else { 0 };
                (shape, Some(packet.other_end()), delay)
            }
            What::Note(Note { class, about, .. }) => {
                let shape = match (about.kind, class) {
                    (kind @ ("stall" | "member_failed" | "member_join"), _) => kind,
                    (_, Class::Log("WARN" | "ERROR")) => "warning",
                    _ => "note",
                };
                (shape, about.text("member").map(str::to_owned), about.number("max_us").unwrap_or(0))
            }
        };
        let time = entry.time - self.survey.clock.start;
        self.entries.push(json!([time, *entry.member, shape, other, length, entry.what.to_string()]));
    }

    pub(super) fn write(self, path: &Path, explanations: &[Explanation]) -> Result<(), Failure> {
        let Survey { clock, lanes, remarks, .. } = self.survey;
        if self.is_too_long() {
            return Err(format!(
                "{} entries are too many for a page (at most {ENTRIES_MAX}). Select fewer with --from, --to, \
                 --member or --kind",
                self.count
            ));
        }
        // `--html *.trace` would otherwise destroy a recording.
        let mut start = Vec::new();
        if path.is_file() {
            let _is_unreadable = File::open(path).and_then(|file| file.take(7).read_to_end(&mut start));
        }
        if start == b"swimtrc" || start == b"swimjrn" {
            return Err(format!("{}: this is a recording; --html takes the name of the page", path.display()));
        }
        let faults = lanes.iter().flat_map(|lane| lane.faults.iter().map(|fault| format!("{}: {fault}", lane.member)));
        let texts = explanations.iter().map(|it| it.text(*clock)).chain(remarks.iter().cloned()).chain(faults);
        let spans = lanes.iter().flat_map(|lane| {
            lane.spans.iter().map(|(start, end)| json!([*lane.member, start - clock.start, end - clock.start]))
        });
        let focus = explanations.last().map(Explanation::surroundings);
        let data = json!({
            "start": clock.has_time_of_day.then_some(clock.start),
            "date": clock.date(clock.start),
            "recordings": spans.collect::<Vec<_>>(),
            "focus": focus.map(|(from, to)| [from - clock.start, to - clock.start]),
            "texts": texts.collect::<Vec<_>>(),
            "entries": self.entries,
        });
        // Without `<`, no text can end the element that holds the data.
        let page = include_str!("page.html").replacen("DATA", &data.to_string().replace('<', "\\u003c"), 1);
        let mut options = File::options();
        // The page is as confidential as the recordings.
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options.write(true).create(true).truncate(true).open(path);
        at(path, file.and_then(|mut file| file.write_all(page.as_bytes())))
    }
}

/// With more, a browser becomes slow.
const ENTRIES_MAX: usize = 200_000;
