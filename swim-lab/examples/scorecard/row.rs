//! What is measured in one scene, and the columns that sum it up.

use core::time::Duration;
use std::collections::BTreeMap;

use self::Bound::{Slack, Zero};
use crate::book::Kind::{Event, Value};

/// The measurements of one scene. `docs/testing.md` says what each means.
#[derive(Default)]
pub(crate) struct Row {
    /// For each kind of message.
    pub(crate) deliveries: [Deliveries; 2],
    pub(crate) listed: Longest,
    pub(crate) first_value: Longest,
    pub(crate) gone: Longest,
    pub(crate) leave: Longest,
    pub(crate) leaderless: Duration,
    pub(crate) refused: u64,
    pub(crate) missed: u64,
    pub(crate) lost: u64,
    pub(crate) false_failures: u64,
    /// What each member has sent per second.
    kilobytes: Vec<f64>,
    packets: Vec<f64>,
    /// The sums of the members' counters that have grown.
    pub(crate) counters: BTreeMap<String, u64>,
}

#[derive(Default)]
pub(crate) struct Deliveries {
    /// In ms, of those for which neither end was paused or cut off.
    pub(crate) delays: Vec<f64>,
    /// Of the others, from the end of the pause or cut.
    pub(crate) back: Longest,
}

/// The longest of some times.
#[derive(Default)]
pub(crate) struct Longest(Duration);

impl Longest {
    pub(crate) fn note(&mut self, time: Duration) {
        self.0 = self.0.max(time);
    }
}

impl Row {
    /// Notes by how much the counters of one member have grown in this `time`.
    pub(crate) fn note_counters(&mut self, growth: &BTreeMap<&str, u64>, time: Duration) {
        let datagrams = growth["datagrams_sent"];
        let bytes = growth["bytes_sent"] + DATAGRAM_HEADERS * datagrams + growth["stream_bytes_sent"];
        self.kilobytes.push(bytes as f64 / time.as_secs_f64() / 1e3);
        self.packets.push((datagrams + growth["tunnel_packets_sent"]) as f64 / time.as_secs_f64());
        for (name, count) in growth.iter().filter(|(_, count)| **count > 0) {
            *self.counters.entry((*name).to_owned()).or_default() += count;
        }
    }
}

pub(crate) struct Column {
    pub(crate) name: &'static str,
    pub(crate) bound: Bound,
    pub(crate) cell: fn(&mut Row) -> f64,
}

/// When a cell is clearly worse than an old one.
#[derive(Clone, Copy)]
pub(crate) enum Bound {
    /// If the median of the seeds exceeds 1.5 times the old cell by more than this.
    Slack(f64),
    /// If it is not 0 with any seed.
    Zero,
}

#[rustfmt::skip]
pub(crate) const COLUMNS: &[Column] = &[
    Column { name: "ev-p50",   bound: Slack(2.0),   cell: |row| quantile(&mut row.deliveries[Event as usize].delays, 0.5) },
    Column { name: "ev-p99",   bound: Slack(20.0),  cell: |row| quantile(&mut row.deliveries[Event as usize].delays, 0.99) },
    Column { name: "ev-max",   bound: Slack(100.0), cell: |row| quantile(&mut row.deliveries[Event as usize].delays, 1.0) },
    Column { name: "val-p50",  bound: Slack(5.0),   cell: |row| quantile(&mut row.deliveries[Value as usize].delays, 0.5) },
    Column { name: "val-p99",  bound: Slack(20.0),  cell: |row| quantile(&mut row.deliveries[Value as usize].delays, 0.99) },
    Column { name: "val-max",  bound: Slack(100.0), cell: |row| quantile(&mut row.deliveries[Value as usize].delays, 1.0) },
    Column { name: "ev-back",  bound: Slack(200.0), cell: |row| millis(row.deliveries[Event as usize].back.0) },
    Column { name: "val-back", bound: Slack(200.0), cell: |row| millis(row.deliveries[Value as usize].back.0) },
    Column { name: "listed",   bound: Slack(600.0), cell: |row| millis(row.listed.0) },
    Column { name: "val-1st",  bound: Slack(600.0), cell: |row| millis(row.first_value.0) },
    Column { name: "gone",     bound: Slack(50.0),  cell: |row| millis(row.gone.0) },
    Column { name: "leave",    bound: Slack(50.0),  cell: |row| millis(row.leave.0) },
    Column { name: "no-lead",  bound: Slack(350.0), cell: |row| millis(row.leaderless) },
    Column { name: "refused",  bound: Slack(0.0),   cell: |row| row.refused as f64 },
    Column { name: "missed",   bound: Zero,         cell: |row| row.missed as f64 },
    Column { name: "lost",     bound: Zero,         cell: |row| row.lost as f64 },
    Column { name: "false",    bound: Zero,         cell: |row| row.false_failures as f64 },
    Column { name: "kB/s",     bound: Slack(1.0),   cell: |row| mean(&row.kilobytes) },
    Column { name: "kB/s-max", bound: Slack(5.0),   cell: |row| quantile(&mut row.kilobytes, 1.0) },
    Column { name: "pk/s",     bound: Slack(5.0),   cell: |row| mean(&row.packets) },
    Column { name: "pk/s-max", bound: Slack(25.0),  cell: |row| quantile(&mut row.packets, 1.0) },
];

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// 0 if there are no values.
pub(crate) fn quantile(values: &mut [f64], share: f64) -> f64 {
    let Some(last) = values.len().checked_sub(1) else { return 0.0 };
    *values.select_nth_unstable_by((last as f64 * share).round() as usize, f64::total_cmp).1
}

/// IPv4 and UDP.
const DATAGRAM_HEADERS: u64 = 28;
