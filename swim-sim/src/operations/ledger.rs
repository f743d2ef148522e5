//! Counts how often each rule has applied in a world, and collects those that were broken. A simulation has its thread
//! to itself, so the checkers find the ledger there.

use core::cell::RefCell;
use std::collections::BTreeMap;

use super::{Broken, Checked, RULES, World};

/// What the checkers have seen in a [`World`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// How often the conditions of each rule were met.
    pub applied: BTreeMap<&'static str, u64>,
    /// The first breach of each rule. The run goes on after it, so that one fault does not hide another.
    pub broken: Vec<Broken>,
    /// The first miss of each time bound that was kept within three times its length, in a world that
    /// [may be late](World::may_be_late). Any other miss is in `broken`.
    pub late: Vec<Broken>,
}

thread_local! {
    static LEDGER: RefCell<Option<Report>> = const { RefCell::new(None) };
}

/// Keeps a ledger during `run`.
pub(super) fn report(run: impl FnOnce() -> Checked) -> Report {
    LEDGER.set(Some(Report::default()));
    let end = run();
    let mut report = LEDGER.take().unwrap_or_default();
    report.broken.extend(end.err());
    report
}

/// Applies `rule`, which is broken if something wrong was seen. An error ends the run.
pub(super) fn forbid(rule: &'static str, seen: Option<String>) -> Checked {
    debug_assert!(World::rules().any(|known| known == rule), "{rule}");
    let broken = seen.map(|seen| Broken { rule, seen });
    LEDGER.with_borrow_mut(|ledger| {
        let Some(report) = ledger else { return broken.filter(|_| RULES.contains(&rule)).map_or(Ok(()), Err) };
        *report.applied.entry(rule).or_default() += 1;
        // All other rules rest on these two.
        if matches!(rule, "one-cluster" | "clusters-apart") {
            return broken.map_or(Ok(()), Err);
        }
        let is_first = report.broken.iter().all(|known| known.rule != rule);
        report.broken.extend(broken.filter(|_| is_first));
        Ok(())
    })
}

/// Applies `rule`, which has held in the end. If something was still wrong at its bound, the world is late.
pub(super) fn note_kept(rule: &'static str, seen_at_bound: Option<String>) -> Checked {
    LEDGER.with_borrow_mut(|ledger| {
        if let (Some(report), Some(seen)) = (ledger, seen_at_bound)
            && report.late.iter().all(|known| known.rule != rule)
        {
            report.late.push(Broken { rule, seen });
        }
    });
    forbid(rule, None)
}

/// Like [`forbid`], if the conditions of the rule are met.
pub(super) fn forbid_if(applies: bool, rule: &'static str, seen: Option<String>) -> Checked {
    if applies { forbid(rule, seen) } else { Ok(()) }
}
