//! Writes text, tables and JSON to the standard output.

use serde::Serialize;
use std::io::{self, Write};
use unicode_width::UnicodeWidthStr;

/// Prints lines. Ignores a broken pipe, as when the output goes to `head`.
pub(crate) fn print(lines: impl IntoIterator<Item = impl AsRef<str>>) -> io::Result<()> {
    let mut out = io::stdout().lock();
    let mut lines = lines.into_iter();
    match lines.try_for_each(|line| writeln!(out, "{}", line.as_ref())) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        outcome => outcome,
    }
}

pub(crate) fn print_json(value: &impl Serialize) -> io::Result<()> {
    print([serde_json::to_string_pretty(value)?])
}

/// Formats a table as lines with aligned columns, starting with the headings. Long cells are not truncated.
pub(crate) fn columns<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> Vec<String> {
    // One huge key must not pad every other row to its length.
    const MAX_PADDED_WIDTH: usize = 200;

    let rows: Vec<_> = std::iter::once(headings.map(str::to_owned))
        .chain(rows)
        .collect();
    let mut widths = [0; N];
    for row in &rows {
        for (width, text) in widths.iter_mut().zip(row) {
            *width = text.width().min(MAX_PADDED_WIDTH).max(*width);
        }
    }
    let align = |row: &[String; N]| {
        let mut line = String::new();
        for (width, text) in widths.into_iter().zip(row) {
            line += text;
            line.extend(std::iter::repeat_n(
                ' ',
                width.saturating_sub(text.width()) + 2,
            ));
        }
        line.trim_end().to_owned()
    };
    rows.iter().map(align).collect()
}
