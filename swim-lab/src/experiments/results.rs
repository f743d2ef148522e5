//! The results of an experiment: tables, charts, and whether figures are in their expected ranges. They can be printed,
//! written as CSV, and stored as JSON, from which the report is made.

use core::fmt::{self, Write};

use serde::{Deserialize, Serialize};

/// The results of one experiment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Results {
    /// The experiment's name.
    pub experiment: String,
    /// The command that repeats the experiment.
    #[serde(default)]
    pub command: String,
    /// The seed with which the experiment was run.
    pub seed: u64,
    /// How many runs were done, as a fraction of the full number.
    pub fraction: f64,
    /// The network's properties and other settings needed to repeat the experiment, as names and values.
    pub settings: Vec<(String, String)>,
    /// Expected ranges of figures, and whether the figures are in these ranges.
    pub gates: Vec<Gate>,
    /// The tables with the measured figures.
    pub tables: Vec<Table>,
    /// The charts.
    pub charts: Vec<Chart>,
    /// Remarks needed to interpret the results.
    pub notes: Vec<String>,
}

/// A condition that a measured figure must meet. Conditions are set before the measurement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Gate {
    /// The figure and its expected range.
    pub what: String,
    /// The measured value.
    pub found: String,
    /// Whether the condition is met.
    pub met: bool,
}

/// A table with a title.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Table {
    /// The title.
    pub title: String,
    /// Names of the columns, with units.
    pub columns: Vec<String>,
    /// The rows, each with one cell per column.
    pub rows: Vec<Vec<Cell>>,
}

/// A cell of a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Cell {
    /// A figure.
    Number(f64),
    /// A name, or the reason why there is no figure.
    Text(String),
}

/// A chart with several curves.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Chart {
    /// The title.
    pub title: String,
    /// What was measured, and published results to compare with.
    #[serde(default)]
    pub caption: String,
    /// The horizontal axis.
    pub x: Axis,
    /// The vertical axis.
    pub y: Axis,
    /// The curves.
    pub series: Vec<Series>,
}

/// An axis of a chart.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Axis {
    /// The quantity and its unit.
    pub label: String,
    /// Whether the scale is logarithmic.
    pub logarithmic: bool,
}

/// One curve.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Series {
    /// The name in the legend.
    pub name: String,
    /// How to draw the curve.
    pub style: Style,
    /// The points, each as its x and y values.
    pub points: Vec<(f64, f64)>,
}

/// How to draw a curve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Style {
    /// A line, for measured values.
    Line,
    /// A dashed line, for computed or published values.
    Dashed,
    /// A line with a mark at each point, for measured values.
    Points,
    /// Only a mark at each point, for published values: the curve between the points is unknown.
    Marks,
}

impl Results {
    /// Results without any tables, charts or conditions yet, for an experiment that runs with `options`.
    pub fn new(experiment: &str, options: &super::Options) -> Self {
        Self {
            experiment: experiment.into(),
            command: options.command(experiment),
            seed: options.seed,
            fraction: options.fraction,
            settings: Vec::new(),
            gates: Vec::new(),
            tables: Vec::new(),
            charts: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// Adds a setting needed to repeat the experiment.
    pub fn set(&mut self, what: &str, value: impl fmt::Display) {
        self.settings.push((what.into(), value.to_string()));
    }

    /// Adds a condition: what must hold, the measured value, and whether the condition is met.
    pub fn gate(&mut self, what: impl fmt::Display, found: impl fmt::Display, met: bool) {
        self.gates.push(Gate { what: what.to_string(), found: found.to_string(), met });
    }

    /// The tables as comma-separated values, quoted as in RFC 4180. The title of a table is on the line before the
    /// table, and there is an empty line between two tables.
    pub fn to_csv(&self) -> String {
        let mut out = String::new();
        for table in &self.tables {
            if !out.is_empty() {
                out.push_str("\r\n");
            }
            push_csv(&mut out, [table.title.as_str()]);
            push_csv(&mut out, table.columns.iter().map(String::as_str));
            for row in &table.rows {
                let cells: Vec<String> = row.iter().map(Cell::exact).collect();
                push_csv(&mut out, cells.iter().map(String::as_str));
            }
        }
        out
    }
}

impl fmt::Display for Results {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} (seed {}, {} of the full number of runs)", self.experiment, self.seed, self.fraction)?;
        for (what, value) in &self.settings {
            writeln!(f, "  {what}: {value}")?;
        }
        for table in &self.tables {
            writeln!(f, "\n{table}")?;
        }
        for gate in &self.gates {
            writeln!(f, "[{}] {}: {}", if gate.met { "met" } else { "MISSED" }, gate.what, gate.found)?;
        }
        for note in &self.notes {
            writeln!(f, "note: {note}")?;
        }
        Ok(())
    }
}

impl Table {
    /// A table without rows.
    pub fn new(title: impl Into<String>, columns: &[&str]) -> Self {
        Self { title: title.into(), columns: columns.iter().map(|&column| column.into()).collect(), rows: Vec::new() }
    }

    /// Adds a row.
    pub fn push(&mut self, row: impl IntoIterator<Item = Cell>) {
        self.rows.push(row.into_iter().collect());
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows: Vec<Vec<String>> = self.rows.iter().map(|row| row.iter().map(Cell::to_string).collect()).collect();
        let width = |column: usize| {
            let cells = rows.iter().filter_map(|row| row.get(column));
            cells.chain(self.columns.get(column)).map(|cell| cell.chars().count()).max().unwrap_or_default()
        };
        let widths: Vec<usize> = (0..self.columns.len()).map(width).collect();
        let line = |cells: &[String]| {
            let mut line = String::new();
            for (column, (cell, width)) in cells.iter().zip(&widths).enumerate() {
                let _ = match column {
                    0 => write!(line, "{cell:width$}"),
                    _ => write!(line, "  {cell:>width$}"),
                };
            }
            line.trim_end().to_owned()
        };
        writeln!(f, "{}", self.title)?;
        writeln!(f, "{}", line(&self.columns))?;
        rows.iter().try_for_each(|row| writeln!(f, "{}", line(row)))
    }
}

impl Cell {
    /// The value with all its digits, for files that other programs read.
    fn exact(&self) -> String {
        match self {
            Self::Number(number) => number.to_string(),
            Self::Text(text) => text.clone(),
        }
    }
}

/// Rounds fractions to four significant digits, for tables that people read. `Cell::exact` gives all digits.
impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Number(number) if *number == 0.0 => f.write_str("0"),
            Self::Number(number) if number.fract() == 0.0 && number.abs() < 1e15 => write!(f, "{number:.0}"),
            Self::Number(number) if number.abs() < 1e-4 => write!(f, "{number:.1e}"),
            Self::Number(number) => {
                let digits = (3.0 - number.abs().log10().floor()).clamp(0.0, 7.0) as usize;
                write!(f, "{number:.digits$}")
            }
        }
    }
}

impl From<f64> for Cell {
    fn from(number: f64) -> Self {
        if number.is_finite() { Self::Number(number) } else { Self::Text("–".into()) }
    }
}

impl From<usize> for Cell {
    fn from(number: usize) -> Self {
        Self::Number(number as f64)
    }
}

impl From<u64> for Cell {
    fn from(number: u64) -> Self {
        Self::Number(number as f64)
    }
}

impl From<Option<f64>> for Cell {
    fn from(number: Option<f64>) -> Self {
        number.unwrap_or(f64::NAN).into()
    }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

/// Makes a row of a table from values of different types.
macro_rules! row {
    ($($cell:expr),+ $(,)?) => { [$($crate::experiments::results::Cell::from($cell)),+] };
}
pub(crate) use row;

impl Axis {
    /// A linear axis.
    pub fn linear(label: &str) -> Self {
        Self { label: label.into(), logarithmic: false }
    }

    /// A logarithmic axis.
    pub fn logarithmic(label: &str) -> Self {
        Self { label: label.into(), logarithmic: true }
    }
}

impl Series {
    /// A curve.
    pub fn new(name: impl fmt::Display, style: Style, points: Vec<(f64, f64)>) -> Self {
        Self { name: name.to_string(), style, points }
    }
}

fn push_csv<'a>(out: &mut String, cells: impl IntoIterator<Item = &'a str>) {
    for (column, cell) in cells.into_iter().enumerate() {
        if column > 0 {
            out.push(',');
        }
        if cell.contains([',', '"', '\n', '\r']) {
            out.push('"');
            out.push_str(&cell.replace('"', "\"\""));
            out.push('"');
        } else {
            out.push_str(cell);
        }
    }
    out.push_str("\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> Table {
        let mut table = Table::new("Times, \"all\"", &["members", "time, s"]);
        table.push(row![128_usize, 0.707_96]);
        table.push(row!["many", f64::NAN]);
        table
    }

    #[test]
    fn numbers_have_four_digits() {
        for (number, text) in [
            (0.0, "0"),
            (12.0, "12"),
            (339_002.0, "339002"),
            (12.4444, "12.44"),
            (0.012_346, "0.01235"),
            (1234.56, "1235"),
            (1e-9, "1.0e-9"),
            (-0.5, "-0.5000"),
        ] {
            assert_eq!(Cell::from(number).to_string(), text);
        }
    }

    #[test]
    fn tables_align() {
        assert_eq!(table().to_string(), "Times, \"all\"\nmembers  time, s\n128       0.7080\nmany           –\n");
    }

    #[test]
    fn csv_is_quoted_and_exact() {
        let mut results = Results::new("x", &super::super::Options::default());
        results.tables = vec![table()];
        let csv = "\"Times, \"\"all\"\"\"\r\nmembers,\"time, s\"\r\n128,0.70796\r\nmany,–\r\n";
        assert_eq!(results.to_csv(), csv);
    }

    #[test]
    fn json_keeps_everything() {
        let mut results = Results::new("x", &super::super::Options::default());
        results.tables = vec![table()];
        results.gate("it is 1", 1, true);
        results.charts.push(Chart {
            title: "c".into(),
            caption: "c".into(),
            x: Axis::linear("t"),
            y: Axis::logarithmic("n"),
            series: vec![Series::new("s", Style::Points, vec![(1.0, 2.0)])],
        });
        let json = serde_json::to_string(&results).expect("results can be written");
        assert_eq!(serde_json::from_str::<Results>(&json).expect("results can be read"), results);
    }
}
