//! Compares the documented commands, settings and `INFO` fields with those that a server reports.

use std::collections::BTreeSet;

use testkit::{Server, on_every_server};

use crate::pages::{Page, blocks_in};

/// The syntax and summary of each command in `LOCK.HELP`, except `LOCK.DEBUG`.
fn help(server: &Server) -> Vec<(String, String)> {
    let lines = server.call("LOCK.HELP");
    let lines = lines
        .items()
        .iter()
        .map(|line| line.as_text().split_once(": ").unwrap());
    lines
        .filter(|(syntax, _)| !syntax.starts_with("LOCK.DEBUG"))
        .map(|(syntax, summary)| (syntax.to_owned(), summary.to_owned()))
        .collect()
}

/// The name of a command, which is its first word.
fn name_of(command: &str) -> &str {
    command.split(' ').next().unwrap()
}

/// The cell in `column` of the command's row of the index, or the nearest one above it that is not "the same".
fn index_cell<'a>(page: &'a str, name: &str, column: usize) -> Option<&'a str> {
    let rows: Vec<_> = page
        .lines()
        .filter(|line| line.starts_with("| [LOCK."))
        .collect();
    let own = rows
        .iter()
        .position(|row| row.starts_with(&format!("| [{name}](#")))?;
    rows[..=own]
        .iter()
        .rev()
        .map(|row| row.split('|').nth(column).unwrap().trim())
        .find(|cell| *cell != "the same")
}

on_every_server! {
    /// The documented syntax, summary, complexity and ACL categories of the commands match what the server reports.
    fn command_reference_matches_lock_help_and_command_metadata(flavour) {
        let server = Server::start(flavour);
        let help = help(&server);
        let shown = blocks_in("syntax").into_iter().flat_map(|block| block.lines);
        let all = help.iter().map(|(syntax, _)| syntax.clone());
        assert_eq!(shown.collect::<BTreeSet<_>>(), all.collect::<BTreeSet<_>>());

        let text = Page::read("docs/reference/commands.md").text;
        for (syntax, summary) in help {
            let name = name_of(&syntax);
            let (_, section) = text
                .split_once(&format!("\n## {name}\n"))
                .unwrap_or_else(|| panic!("no section {name}"));
            let section = section.split("\n## ").next().unwrap();
            assert!(section.contains(&format!("{summary}.")), "{name}: {summary}");

            let docs = server.call(("COMMAND", "DOCS", name));
            let complexity = docs.items()[1].field("complexity").as_text().to_owned();
            assert_eq!(index_cell(&text, name, 3), Some(complexity.as_str()), "{name}");

            let info = server.call(("COMMAND", "INFO", name));
            let categories: Vec<String> = info.items()[0].items()[6]
                .items()
                .iter()
                .map(|category| format!("`{}`", category.as_text()))
                .collect();
            // Redis 7.0 has no ACL categories for module commands.
            assert_eq!(categories.is_empty(), !flavour.at_least_7_2());
            let own = if flavour.has_lock_category() { "" } else { " `@lock`" };
            if !categories.is_empty() {
                let reported = categories.join(" ") + own;
                let documented = index_cell(&text, name, 4).map(|cell| format!("{cell} `@lock`"));
                assert_eq!(documented, Some(reported), "{name}");
            }
        }
    }

    /// `docs/operate/operations.md` lists the modules' settings with their defaults, and their `INFO` fields.
    fn operations_page_lists_every_setting_and_info_field(flavour) {
        let server = Server::start(flavour);
        let text = Page::read("docs/operate/operations.md").text;

        let settings = server.call("CONFIG GET lock.* quorum.*");
        assert!(!settings.items().is_empty());
        for setting in settings.items().chunks(2) {
            let default = match setting[1].as_text() {
                "" => "empty",
                value => value,
            };
            let row = format!("| `{}` | {default} |", setting[0].as_text());
            assert!(text.contains(&row), "{row}");
        }

        let figures = server.info("lock").into_iter().chain(server.info("quorum"));
        for (figure, _) in figures {
            let (_, name) = figure.split_once('_').unwrap();
            if let Some((histogram, bound)) = name.split_once("_le_") {
                assert!(text.contains(&format!("`{histogram}_le_N`")) && text.contains(&format!("`{bound}`")), "{figure}");
                continue;
            }
            // The `wait_ms_*` percentiles share one row of the page's table. It spells out `wait_ms_p50`, and gives
            // only the suffix of the others, such as `_p99`.
            let end = name.strip_prefix("wait_ms").filter(|end| !["_p50", "_sum"].contains(end));
            let name = format!("`{}`", end.unwrap_or(name));
            assert!(text.contains(&name), "{figure}");
        }
    }

    /// The `LOCK.*` commands in Mermaid diagrams, and their options, appear in `LOCK.HELP`.
    fn mermaid_blocks_use_only_existing_commands_and_options(flavour) {
        let help = help(&Server::start(flavour));
        for block in blocks_in("mermaid") {
            let commands = block.lines.iter().filter_map(|line| line.split_once(": LOCK."));
            for (_, command) in commands {
                let name = format!("LOCK.{}", name_of(command));
                let syntax = help.iter().find(|(syntax, _)| name_of(syntax) == name);
                let (syntax, _) = syntax.unwrap_or_else(|| panic!("{}: {name}", block.place));
                let is_option = |word: &&str| word.chars().all(|char| char.is_ascii_uppercase());
                for option in command.split(' ').skip(1).filter(is_option) {
                    assert!(syntax.contains(option), "{}: {option}", block.place);
                }
            }
        }
    }
}
