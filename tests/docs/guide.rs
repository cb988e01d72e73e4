//! Tests of the user guide: each page links to the next, the README lists the pages in order and stays within its word
//! limit, and the SQL example for fencing tokens prevents a lost update.

use std::io::Write;
use std::process::{Command, Stdio};

use crate::Page;

/// The pages of the guide, in the order in which they are read.
const GUIDE: [&str; 8] = [
    "README.md",
    "docs/locks.md",
    "docs/operate/install.md",
    "docs/operate/setup.md",
    "docs/operate/failures.md",
    "docs/jobs.md",
    "docs/operate/upgrade.md",
    "docs/operate/quorum.md",
];

fn last_line(path: &str) -> String {
    let text = Page::read(path).text;
    text.lines().last().unwrap().to_owned()
}

#[test]
fn each_page_ends_by_naming_the_next() {
    for (page, next) in GUIDE.iter().zip(&GUIDE[1..]) {
        let link = if page.starts_with("docs/") {
            next.trim_start_matches("docs/")
        } else {
            next
        };
        let line = last_line(page);
        assert!(
            line.starts_with("Next: [") && line.ends_with(&format!("]({link}).")),
            "{page} must end with `Next: [Title]({link}).`"
        );
    }
}

#[test]
fn the_last_page_ends_by_pointing_to_the_reference() {
    let line = last_line(GUIDE.last().unwrap());
    assert!(line.contains("](../README.md#documentation)"), "{line}");
}

#[test]
fn the_readme_lists_the_guide_in_order() {
    let text = Page::read("README.md").text;
    let (_, mut rest) = text.split_once("\n## Documentation\n").unwrap();
    for page in &GUIDE[1..] {
        let link = rest.split_once(&format!("]({page})"));
        (_, rest) = link.unwrap_or_else(|| panic!("{page} is missing or out of order"));
    }
}

/// Runs `late_commit.py` on the SQL in `docs/locks.md`, to check that a former holder's late commit cannot cause a lost
/// update.
///
/// If only writes check the token, the new holder can read a row, the former holder then commits, and the new holder
/// overwrites that commit. The documented SQL prevents this by having the new holder store its token before it reads.
#[test]
fn storing_the_token_before_the_read_makes_a_late_commit_harmless() {
    let blocks = Page::read("docs/locks.md").blocks().into_iter();
    let blocks = blocks.filter(|block| block.language == "sql");
    let sql: Vec<String> = blocks.flat_map(|block| block.lines).collect();
    let mut python = Command::new("python3")
        .args(["-c", include_str!("late_commit.py")])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = python.stdin.take().unwrap();
    input.write_all(sql.join("\n").as_bytes()).unwrap();
    drop(input);
    assert!(python.wait().unwrap().success());
}

/// Checks the length of the README. Words are counted as by `wc -w`, including code, tables and generated benchmark
/// figures.
#[test]
fn the_readme_has_at_most_850_words() {
    let words = Page::read("README.md").text.split_whitespace().count();
    assert!(words <= 850, "{words} words");
}
