//! A map from Lamport times to values, for times that mostly arrive in order and leave oldest first.

use alloc::collections::{BTreeMap, VecDeque};

use crate::ids::LamportTime;

/// The values are in sorted pages of consecutive times. So most changes touch only the end of one page, and a value
/// that comes late moves no more than a page.
#[derive(Debug)]
pub(super) struct Timeline<T> {
    /// No page is empty.
    pages: BTreeMap<u64, VecDeque<(LamportTime, T)>>,
    /// The memory of the last page that became empty.
    spare: VecDeque<(LamportTime, T)>,
}

impl<T> Timeline<T> {
    pub(super) const fn new() -> Self {
        Self { pages: BTreeMap::new(), spare: VecDeque::new() }
    }

    pub(super) fn get_mut(&mut self, time: LamportTime) -> Option<&mut T> {
        let page = self.pages.get_mut(&page_of(time))?;
        let index = find(page, time).ok()?;
        Some(&mut page[index].1)
    }

    /// Adds a value for a `time` that has none.
    pub(super) fn insert(&mut self, time: LamportTime, value: T) {
        let page = self.pages.entry(page_of(time)).or_insert_with(|| core::mem::take(&mut self.spare));
        let (Ok(index) | Err(index)) = find(page, time);
        page.insert(index, (time, value));
    }

    /// Removes the earliest value if its time is lower than `end`.
    pub(super) fn pop_before(&mut self, end: LamportTime) -> Option<(LamportTime, T)> {
        let mut page = self.pages.first_entry().filter(|page| page.get().front().is_some_and(|(at, _)| *at < end))?;
        let earliest = page.get_mut().pop_front();
        if page.get().is_empty() {
            self.spare = page.remove();
        }
        earliest
    }

    /// The values from the time `from` on, in order.
    pub(super) fn iter_mut(&mut self, from: LamportTime) -> impl Iterator<Item = (LamportTime, &mut T)> {
        let values = self.pages.range_mut(page_of(from)..).flat_map(|(_, page)| page);
        values.map(|(time, value)| (*time, value)).skip_while(move |(time, _)| *time < from)
    }

    /// The values from the time `from` on, in order.
    pub(super) fn iter(&self, from: LamportTime) -> impl Iterator<Item = (LamportTime, &T)> {
        let values = self.pages.range(page_of(from)..).flat_map(|(_, page)| page);
        values.map(|(time, value)| (*time, value)).skip_while(move |(time, _)| *time < from)
    }

    pub(super) fn get(&self, time: LamportTime) -> Option<&T> {
        let page = self.pages.get(&page_of(time))?;
        find(page, time).ok().map(|index| &page[index].1)
    }
}

const fn page_of(time: LamportTime) -> u64 {
    time.0 / PAGE_LEN
}

/// The index of `time` in a page, or the index at which it belongs.
fn find<T>(page: &VecDeque<(LamportTime, T)>, time: LamportTime) -> Result<usize, usize> {
    if page.back().is_none_or(|(last, _)| *last < time) {
        return Err(page.len());
    }
    page.binary_search_by_key(&time, |(time, _)| *time)
}

const PAGE_LEN: u64 = 64;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_is_an_ordered_map(steps in prop::collection::vec((0..4 * PAGE_LEN, 0..4), 1..300)) {
            let (mut timeline, mut model) = (Timeline::new(), BTreeMap::new());
            for (value, (time, action)) in steps.into_iter().enumerate() {
                let time = LamportTime(time);
                prop_assert_eq!(timeline.get(time), model.get(&time));
                prop_assert_eq!(timeline.get_mut(time), model.get_mut(&time));
                if action == 0 {
                    let earliest = model.first_entry().filter(|earliest| *earliest.key() < time);
                    prop_assert_eq!(timeline.pop_before(time), earliest.map(|earliest| earliest.remove_entry()));
                } else if timeline.get(time).is_none() {
                    timeline.insert(time, value);
                    model.insert(time, value);
                }
                prop_assert!(timeline.iter(time).eq(model.range(time..).map(|(time, value)| (*time, value))));
                prop_assert!(timeline.iter_mut(time).eq(model.range_mut(time..).map(|(time, value)| (*time, value))));
            }
        }
    }
}
