//! The text format of Prometheus, version 0.0.4.

use core::fmt::{Display, Write as _};

use swim_driver::internal::metric_table::{COUNTERS, GAUGES, Known};

use crate::VERSION;
use crate::metrics::Own;

/// Formats all metrics.
pub(super) fn text(known: &Known, own: &Own) -> String {
    let mut text = Text::default();
    text.family("swim_build_info", "gauge", "The program's version.");
    text.value("swim_build_info", &format!("version={}", quoted(VERSION)), 1);
    let mut previous = "";
    for gauge in GAUGES {
        if let Some(value) = (gauge.read)(known) {
            if previous != gauge.name {
                text.family(gauge.name, "gauge", gauge.help);
            }
            previous = gauge.name;
            text.value(gauge.name, gauge.label, value);
        }
    }

    for family in COUNTERS.iter().filter(|family| family.counters.iter().any(|counter| (counter.exists)(known))) {
        text.family(family.name, "counter", family.help);
        for counter in family.counters.iter().filter(|counter| (counter.exists)(known)) {
            text.value(family.name, counter.label, (counter.read)(known));
        }
    }

    let [counters @ .., (handlers, help)] = OWN;
    for ((name, help), value) in counters.into_iter().zip([own.clients, own.commands, own.lines_dropped]) {
        text.family(name, "counter", help);
        text.value(name, "", value);
    }
    text.family(handlers, "summary", help);
    for (filter, (runs, secs)) in &own.handlers {
        let label = format!("handler={}", quoted(filter));
        text.value(&format!("{handlers}_sum"), &label, secs);
        text.value(&format!("{handlers}_count"), &label, runs);
    }
    text.0
}

/// Formats the metrics of the agent's elections: whether it leads each, and how many have no leader or a problem.
pub(crate) fn leads(elections: &[(&str, bool)], without_leader: usize, with_problem: usize) -> String {
    let mut text = Text::default();
    let [(leader, leader_help), (vacant, vacant_help), (faulty, faulty_help)] = ELECTIONS;
    text.family(faulty, "gauge", faulty_help);
    text.value(faulty, "", with_problem);
    text.family(vacant, "gauge", vacant_help);
    text.value(vacant, "", without_leader);
    if !elections.is_empty() {
        text.family(leader, "gauge", leader_help);
    }
    for (election, is_leader) in elections {
        text.value(leader, &format!("election={}", quoted(election)), u8::from(*is_leader));
    }
    text.0
}

#[derive(Default)]
struct Text(String);

impl Text {
    fn family(&mut self, name: &str, kind: &str, help: &str) {
        // Ignore the result, here and below, because writing to a string cannot fail.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    fn value(&mut self, name: &str, label: &str, value: impl Display) {
        let _ = match label {
            "" => writeln!(self.0, "{name} {value}"),
            label => writeln!(self.0, "{name}{{{label}}} {value}"),
        };
    }
}

/// Quotes the value of a label.
fn quoted(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

pub(crate) const ELECTIONS: [(&str, &str); 3] = [
    ("swim_leader", "1 if this agent leads the election."),
    ("swim_elections_without_leader", "Elections in which this agent takes part and knows no leader."),
    ("swim_elections_with_problem", "Elections of this agent with too many participants, or whose settings differ."),
];

/// Names and descriptions of the metrics that come from the agent, and not from its cluster member.
pub(crate) const OWN: [(&str, &str); 4] = [
    ("swim_rpc_clients_total", "RPC clients accepted."),
    ("swim_rpc_commands_total", "Requests from RPC clients."),
    ("swim_metric_lines_dropped_total", "Lines for statsd or statsite that were dropped because a queue was full."),
    ("swim_handler_seconds", "Runs of event handlers, by the handler's event filter."),
];

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    fn example() -> String {
        let mut known = Known::default();
        known.stats.probes_failed = 7;
        (known.summary.members, known.summary.failed) = (3, 1);
        let handlers = BTreeMap::from([("user:a\"b\\c\nd".to_owned(), (2, 0.25))]);
        text(&known, &Own { clients: 4, handlers, ..Own::default() })
    }

    #[test]
    fn values() {
        let text = example();
        for line in [
            "# HELP swim_probe_outcomes_total Completed probes, by outcome.",
            "# TYPE swim_probe_outcomes_total counter",
            "swim_probe_outcomes_total{outcome=\"failed\"} 7",
            "swim_members{status=\"alive\"} 2",
            "swim_members{status=\"failed\"} 1",
            "swim_health_score 0",
            "swim_rpc_clients_total 4",
            "swim_handler_seconds_sum{handler=\"user:a\\\"b\\\\c\\nd\"} 0.25",
            "swim_handler_seconds_count{handler=\"user:a\\\"b\\\\c\\nd\"} 2",
        ] {
            assert!(text.lines().any(|found| found == line), "no {line} in:\n{text}");
        }
        assert!(!text.contains("swim_coordinate_resets"), "there are no coordinates");
    }

    #[test]
    fn drops_are_absent_where_the_system_does_not_tell() {
        assert!(!example().contains("receive_dropped"));
        let mut known = Known::default();
        known.io.receive_drops = Some(0);
        assert!(text(&known, &Own::default()).contains("swim_socket_errors_total{what=\"receive_dropped\"} 0\n"));
    }

    /// An alert must find its series on every agent.
    #[test]
    fn elections_without_a_leader_are_always_counted() {
        assert!(leads(&[], 0, 0).ends_with("\nswim_elections_without_leader 0\n"));
        let text = leads(&[("a", false), ("b", true)], 1, 0);
        assert!(
            text.contains("\nswim_elections_without_leader 1\n") && text.contains("{election=\"b\"} 1\n"),
            "{text}"
        );
    }

    /// Each metric has one description, directly before all of its values.
    #[test]
    fn the_format() {
        let text = example();
        let mut described = BTreeSet::new();
        let mut current = "";
        for line in text.lines() {
            if let Some(help) = line.strip_prefix("# HELP ") {
                current = help.split(' ').next().unwrap();
                assert!(described.insert(current), "{current} is described twice");
            } else if let Some(kind) = line.strip_prefix("# TYPE ") {
                assert!(kind.starts_with(&format!("{current} ")), "{line}");
            } else {
                let (series, value) = line.rsplit_once(' ').unwrap();
                assert!(series.starts_with(current), "{line} is below {current}");
                assert!(value.parse::<f64>().is_ok(), "{line}");
            }
        }
        assert!(text.ends_with('\n'));
    }
}
