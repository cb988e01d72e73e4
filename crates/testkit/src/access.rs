//! Reads the recommended ACL rules from the operating guide, so that tests use exactly those.

use std::fs;

use crate::root;

/// The ACL rules for `role` in the guide's "Access" table. `on` selects the column: server, coordinator or Sentinel.
pub fn documented_rules(role: &str, on: &str) -> String {
    let page = fs::read_to_string(root().join("docs/operate/operations.md")).expect("the guide");
    let (_, section) = page.split_once("\n## Access\n").expect("the section");
    let row = |name: &str| {
        let start = format!("| {name} |");
        let line = section.lines().find(|line| line.starts_with(&start));
        line.expect("the role").split(" |").map(str::trim)
    };
    let mut cells = row("role").zip(row(role));
    let cell = cells.find(|(column, _)| *column == format!("on a {on}"));
    let (_, rules) = cell.expect("the column");
    rules.trim_matches('`').replace("\\|", "|")
}
