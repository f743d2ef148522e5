//! The table as text, and the comparison of two tables.

use core::fmt;
use core::str::FromStr;

use crate::row::{Bound, COLUMNS, Row, quantile};

/// Lines with a label and a cell for each column.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Table {
    lines: Vec<(String, Vec<f64>)>,
}

impl Table {
    pub(crate) fn push(&mut self, label: String, mut row: Row) {
        self.lines.push((label, COLUMNS.iter().map(|column| (column.cell)(&mut row)).collect()));
    }

    /// The worst of each cell among these tables, which have the same lines.
    pub(crate) fn worst(seeds: &[Self]) -> Self {
        Self::combine(seeds, |_| 1.0)
    }

    /// What is compared: the worst count of faults, and the median of all else.
    pub(crate) fn typical(seeds: &[Self]) -> Self {
        Self::combine(seeds, |bound| match bound {
            Bound::Slack(_) => 0.5,
            Bound::Zero => 1.0,
        })
    }

    /// Describes each cell that is clearly worse than in `old`. Fails if `old` lacks a line.
    pub(crate) fn worse_than(&self, old: &Self) -> Result<Vec<String>, String> {
        let mut worse = Vec::new();
        for (label, cells) in &self.lines {
            let Some((_, old_cells)) = old.lines.iter().find(|(other, _)| other == label) else {
                return Err(format!("the old table has no line {label}"));
            };
            for ((column, cell), old_cell) in COLUMNS.iter().zip(cells).zip(old_cells) {
                let limit = match column.bound {
                    Bound::Slack(slack) => old_cell * 1.5 + slack,
                    Bound::Zero => 0.0,
                };
                if *cell > limit {
                    worse.push(format!("{label} {}: {} -> {}", column.name, show(*old_cell), show(*cell)));
                }
            }
        }
        Ok(worse)
    }

    /// Takes the quantile of each cell that `share` gives for its column.
    fn combine(seeds: &[Self], share: fn(Bound) -> f64) -> Self {
        let mut lines = seeds[0].lines.clone();
        for (line, (_, cells)) in lines.iter_mut().enumerate() {
            for (column, cell) in cells.iter_mut().enumerate() {
                let mut all = Vec::from_iter(seeds.iter().map(|seed| seed.lines[line].1[column]));
                *cell = quantile(&mut all, share(COLUMNS[column].bound));
            }
        }
        Self { lines }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (label, cells) in &self.lines {
            writeln!(f, "{}", align(label, cells.iter().map(|cell| show(*cell))))?;
        }
        Ok(())
    }
}

impl FromStr for Table {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut lines = Vec::new();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let mut words = line.split_whitespace();
            let Some(label) = words.next() else { continue };
            let cells = Vec::from_iter(words.map(|word| word.parse().unwrap_or(f64::NAN)));
            if cells.len() != COLUMNS.len() || !cells.iter().all(|cell| cell.is_finite()) {
                return Err(format!("the line {label} must have {} numbers", COLUMNS.len()));
            }
            lines.push((label.to_owned(), cells));
        }
        Ok(Self { lines })
    }
}

/// The line with the names of the columns.
pub(crate) fn heading() -> String {
    align("#", COLUMNS.iter().map(|column| column.name.to_owned()))
}

fn align(label: &str, cells: impl Iterator<Item = String>) -> String {
    let mut line = format!("{label:26}");
    for (column, cell) in COLUMNS.iter().zip(cells) {
        line += &format!(" {cell:>0$}", column.name.len().max(6));
    }
    line
}

fn show(cell: f64) -> String {
    let decimals = usize::from(cell < 10.0 && cell.fract() != 0.0);
    format!("{cell:.decimals$}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deployments::DEPLOYMENTS;

    fn with_gone(millis: u64) -> Table {
        with(|row| row.gone.note(swim_sim::ms(millis)))
    }

    fn with(change: impl FnOnce(&mut Row)) -> Table {
        let mut row = Row::default();
        change(&mut row);
        let counters = ["datagrams_sent", "bytes_sent", "stream_bytes_sent", "tunnel_packets_sent"];
        row.note_counters(&counters.map(|name| (name, 0)).into(), swim_sim::secs(1));
        let mut table = Table::default();
        table.push("lan/Kill".into(), row);
        table
    }

    #[test]
    fn a_cell_is_worse_only_beyond_its_threshold() {
        let old = with_gone(1000).to_string().parse().unwrap();
        assert_eq!(with_gone(1550).worse_than(&old).unwrap(), [""; 0]);
        assert_eq!(with_gone(1551).worse_than(&old).unwrap(), ["lan/Kill gone: 1000 -> 1551"]);
    }

    #[test]
    fn seeds_are_merged_cell_by_cell() {
        let seeds = [20, 30, 10].map(with_gone);
        assert_eq!([Table::worst(&seeds), Table::typical(&seeds)], [30, 20].map(with_gone));
    }

    #[test]
    fn a_fault_with_one_seed_is_worse_whatever_the_old_table_says() {
        let faults: [fn(&mut Row); 3] = [|row| row.missed = 1, |row| row.lost = 1, |row| row.false_failures = 1];
        for fault in faults {
            let typical = Table::typical(&[with_gone(0), with(fault), with_gone(0)]);
            assert_eq!(typical.worse_than(&with(fault)).unwrap().len(), 1);
        }
    }

    #[test]
    fn a_table_that_would_let_everything_pass_is_refused() {
        assert!(with_gone(1).worse_than(&Table::default()).is_err());
        for cell in ["", "NaN", "inf", "many"] {
            assert!(with_gone(77).to_string().replace("77", cell).parse::<Table>().is_err(), "{cell}");
        }
    }

    #[test]
    fn the_committed_table_has_every_scene_and_column() {
        let text = include_str!("table.txt");
        assert_eq!(text.lines().next(), Some(&*heading()));
        let labels = Vec::from_iter(text.parse::<Table>().unwrap().lines.into_iter().map(|(label, _)| label));
        let scenes = DEPLOYMENTS.iter().flat_map(|it| it.scenes.iter().map(|scene| format!("{}/{scene:?}", it.name)));
        assert_eq!(labels, Vec::from_iter(scenes));
    }
}
