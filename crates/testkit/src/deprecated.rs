//! Identifies deprecated commands, settings and `INFO` fields. Tests that iterate over all names skip these, since they
//! are tested separately.

/// Whether `docs/reference/compatibility.md` lists a command, a setting or an `INFO` field as deprecated.
pub fn is_deprecated(name: &str) -> bool {
    let page = include_str!("../../../docs/reference/compatibility.md");
    let (_, table) = page
        .split_once("| deprecated | use |\n")
        .expect("a table of deprecated names");
    table
        .lines()
        .map_while(|row| row.split('|').nth(1))
        .flat_map(|cell| cell.split('`').skip(1).step_by(2))
        .any(|listed| listed.eq_ignore_ascii_case(name))
}
