//! Fails for a fenced block in a language that no test checks.

use crate::excerpts::CODE;
use crate::pages::{Page, pages};

/// The pages whose `bash` blocks `tests/runbooks` executes.
const RUNBOOKS: &[&str] = &[
    "docs/operate/best-effort.md",
    "docs/operate/cluster.md",
    "docs/jobs.md",
    "docs/operate/operations.md",
    "docs/operate/quorum-operations.md",
    "docs/operate/setup.md",
    "docs/operate/upgrade.md",
];

#[test]
fn every_fenced_block_has_a_language_that_is_tested() {
    const KNOWN: [&str; 11] = [
        "acl",
        "conf",
        "csharp",
        "mermaid",
        "redis",
        "redis quorum",
        "redis resp3",
        "sh",
        "sql",
        "syntax",
        "tree",
    ];
    for block in pages().iter().flat_map(Page::blocks) {
        let (page, _) = block.place.split_once(':').unwrap();
        if block.language == "bash" && RUNBOOKS.contains(&page) {
            continue;
        }
        assert!(
            KNOWN
                .iter()
                .chain(&CODE)
                .any(|known| *known == block.language),
            "{}: nothing is done with `{}`",
            block.place,
            block.language
        );
    }
}
