//! The guide can be read from its first page to its last.

use crate::Page;

/// The pages of the guide, in the order in which they are read.
const GUIDE: [&str; 8] = [
    "README.md",
    "docs/locks.md",
    "docs/install.md",
    "docs/setup.md",
    "docs/failures.md",
    "docs/jobs.md",
    "docs/upgrade.md",
    "docs/quorum.md",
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

/// Counted as by `wc -w`, so with code, tables and the figures that the benchmarks write.
#[test]
fn the_readme_has_at_most_800_words() {
    let words = Page::read("README.md").text.split_whitespace().count();
    assert!(words <= 800, "{words} words");
}
