//! Aligned columns, in the format in which Serf prints members and keys.

/// Aligns `rows`, whose cells are separated by `|`, with two spaces between columns. The last cell of a row is not
/// padded.
pub(crate) fn columns(rows: &[String]) -> String {
    let rows: Vec<Vec<&str>> = rows.iter().map(|row| row.split('|').map(str::trim).collect()).collect();
    let mut widths: Vec<usize> = Vec::new();
    for row in &rows {
        for (index, cell) in row.iter().enumerate() {
            let width = cell.chars().count().min(WIDTH_MAX);
            match widths.get_mut(index) {
                Some(widest) => *widest = width.max(*widest),
                None => widths.push(width),
            }
        }
    }

    let lines = rows.iter().map(|row| {
        let mut line = String::new();
        for (index, (cell, &width)) in row.iter().zip(&widths).enumerate() {
            match index + 1 == row.len() {
                true => line += cell,
                false => {
                    line += cell;
                    line.extend(core::iter::repeat_n(' ', width.saturating_sub(cell.chars().count()) + 2));
                }
            }
        }
        line
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Maximum width of a column, in characters. Any valid name fits. Without this limit, one overlong cell would widen the
/// column in thousands of lines.
const WIDTH_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_widens_the_others_without_end() {
        let long = "x".repeat(100_000);
        let lines = columns(&[format!("{long}|a"), "b|c".to_owned()]);
        assert_eq!(lines, format!("{long}  a\nb{}c", " ".repeat(257)));
    }

    #[test]
    fn columns_as_captured() {
        let rows = ["node-a|127.0.0.31:17948|alive|dc=east", "c|127.0.0.33:17948|left|", "d|x|alive"];
        let rows = rows.map(str::to_owned);
        assert_eq!(
            columns(&rows),
            "node-a  127.0.0.31:17948  alive  dc=east\nc       127.0.0.33:17948  left   \nd       x                 alive"
        );
        assert_eq!(columns(&[]), "");
    }
}
