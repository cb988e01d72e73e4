//! Checks that no page for users contains a shell program. A procedure that needs one ships as a script.
//! Also checks that no pasted block starts a server after a command that has failed.

use std::path::Path;

use crate::pages::{Block, Page, files_in};

const MAX_LINES: usize = 25;
const MAX_WIDTH: usize = 100;

/// The shell's words for loops and functions, and `sed`.
const FORBIDDEN: [&str; 5] = ["for", "function", "sed", "until", "while"];

fn pages_for_users() -> Vec<Page> {
    let mut paths = ["docs", "examples", "clients"]
        .map(|folder| files_in(Path::new(folder)))
        .concat();
    paths.retain(|path| {
        // Deeper folders of a client package can hold the pages of its dependencies.
        let is_foreign = path.starts_with("clients") && path.components().count() > 3;
        let is_for_contributors =
            path.starts_with("docs/contributing") || path.starts_with("clients/conformance");
        path.extension().is_some_and(|end| end == "md") && !is_foreign && !is_for_contributors
    });
    paths.extend(
        [
            "README.md",
            "README.zh-CN.md",
            "CHANGELOG.md",
            "SECURITY.md",
        ]
        .map(Into::into),
    );
    paths.into_iter().map(Page::read).collect()
}

/// The reasons why the lines of a shell block count as a program.
fn faults(lines: &[String]) -> Vec<String> {
    let mut faults = Vec::new();
    if lines.len() > MAX_LINES {
        faults.push(format!("more than {MAX_LINES} lines"));
    }
    for line in lines {
        if line.chars().count() > MAX_WIDTH {
            faults.push(format!("more than {MAX_WIDTH} characters: {line}"));
        }
        let line = line.trim_start();
        let code = line.split(" #").next().filter(|_| !line.starts_with('#'));
        let code = code.unwrap_or_default();
        let mut words = code.split(|char: char| char.is_whitespace() || ";|&(`'\"".contains(char));
        if code.contains("()") || words.any(|word| FORBIDDEN.contains(&word)) {
            faults.push(format!("a function, a loop or sed: {line}"));
        }
    }
    faults
}

fn is_shell(block: &Block) -> bool {
    ["sh", "bash", "shell", "console"].contains(&&*block.language)
}

#[test]
fn a_start_or_restart_in_a_block_depends_on_the_command_before_it() {
    let mut found = Vec::new();
    for block in pages_for_users()
        .iter()
        .flat_map(Page::blocks)
        .filter(is_shell)
    {
        let text = block.lines.join("\n").replace("sudo ", "");
        for command in ["systemctl start", "systemctl restart"] {
            for (at, _) in text.match_indices(command) {
                let before = text[..at].trim_end();
                // A script runs the command that follows `ssh`, after its own checks.
                if !(before.is_empty()
                    || before.ends_with("&&")
                    || before.ends_with("ssh \"$HOST\""))
                {
                    found.push(block.place.clone());
                }
            }
        }
    }
    assert!(found.is_empty(), "no && in {found:?}");
}

#[test]
fn no_page_for_users_has_a_shell_program() {
    let mut found = Vec::new();
    for block in pages_for_users()
        .iter()
        .flat_map(Page::blocks)
        .filter(is_shell)
    {
        let faults = faults(&block.lines).into_iter();
        found.extend(faults.map(|fault| format!("{}: {fault}", block.place)));
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn shell_check_reports_loops_functions_sed_and_oversized_blocks() {
    let (wide, long) = ("x".repeat(MAX_WIDTH + 1), "ls\n".repeat(MAX_LINES + 1));
    let cases = [
        ("redis-lock failover --before-stop # for a while", 0),
        ("# Wait until it is done.\nsudo apt-mark unused", 0),
        ("at() { redis-cli \"$@\"; }", 1),
        ("function at { :; }", 1),
        ("true && until false; do :; done", 1),
        ("sudo sh -c 'for x in a b; do :; done'", 1),
        ("ls |while read -r name; do :; done", 1),
        ("port=$(sed -n 1p file)", 1),
        (&wide, 1),
        (&long, 1),
    ];
    for (block, count) in cases {
        let lines: Vec<String> = block.lines().map(str::to_owned).collect();
        assert_eq!(faults(&lines).len(), count, "{block}");
    }
}
