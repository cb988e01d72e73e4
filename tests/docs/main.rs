//! Tests that the documentation's examples work.
//!
//! This covers the pages that [`pages`] lists, including translations. Each fenced block is checked according to its
//! language tag, and any other tag fails:
//!
//! - `redis`: a session, replayed on every server by [`play`]. `redis resp3` uses RESP3, and `redis quorum` uses RESP3
//!   on a quorum of three servers.
//! - `conf`: configuration lines, with which every server must start.
//! - `sh`: commands that [`check_shell`] recognises.
//! - `bash`: allowed only on the pages that `tests/runbooks` executes. See [`RUNBOOKS`].
//! - `sql`: statements that run in `sqlite3`. A write with a `:token` must reject a stale token.
//! - `syntax`: must match `LOCK.HELP`.
//! - `mermaid`: the lock commands and options in a diagram must exist.
//! - `tree`: the files and folders must exist.
//! - The languages in [`CODE`]: must be an excerpt of a file in [`SOURCES`], which other tests cover. The Python blocks
//!   of the pages in [`PASTED`] are run directly instead.

// Tests report failure by panicking.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

mod first_steps;
mod guide;
mod links;
mod loopback;
mod recipes;
mod shell;
mod troubleshooting;
mod versions;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use testkit::cli::{self, runs_once};
use testkit::{
    Flavour, Raw, Reply, Server, Words, address, is_deprecated, module_path, on_every_server, root,
};

/// A page of the documentation.
struct Page {
    /// The path relative to the project root.
    path: PathBuf,
    text: String,
}

/// A fenced block of a page.
struct Block {
    /// The file and line, for failure messages.
    place: String,
    language: String,
    lines: Vec<String>,
}

/// Languages whose blocks must be excerpts of a file in [`SOURCES`]. Python blocks on the `PASTED` pages are exempt.
const CODE: [&str; 11] = [
    "c",
    "dockerfile",
    "go",
    "java",
    "php",
    "python",
    "ruby",
    "rust",
    "ts",
    "xml",
    "yaml",
];

/// The folders from which code blocks may be excerpted. `make test-clients` runs the examples and interoperability
/// tests, each client package tests its own examples and README, and the long run builds and checks `packaging`.
const SOURCES: [&str; 5] = [
    "clients",
    "examples",
    "packaging",
    "tests/clients",
    "tests/interop",
];

/// The pages whose `python` blocks `tests/clients/guide.py` executes.
const PASTED: [&str; 4] = [
    "README.md",
    "README.zh-CN.md",
    "docs/locks.md",
    "docs/reference/packages.md",
];

/// The pages whose `bash` blocks `tests/runbooks` executes.
const RUNBOOKS: &[&str] = &[
    "docs/operate/cluster.md",
    "docs/jobs.md",
    "docs/operate/operations.md",
    "docs/operate/quorum-operations.md",
    "docs/operate/setup.md",
    "docs/operate/upgrade.md",
];

/// Reads the Markdown pages whose examples are tested, sorted by path.
fn pages() -> Vec<Page> {
    let is_page = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "md");
    let names = |folder: &str| -> Vec<PathBuf> {
        fs::read_dir(root().join(folder))
            .unwrap()
            .map(|entry| Path::new(folder).join(entry.unwrap().file_name()))
            .filter(is_page)
            .collect()
    };
    let mut paths = [
        "",
        "docs",
        "docs/contributing",
        "docs/contributing/design",
        "docs/operate",
        "docs/reference",
        "docs/zh-CN",
        "examples",
    ]
    .map(names)
    .concat();
    paths.sort();
    paths.into_iter().map(Page::read).collect()
}

impl Page {
    fn read(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        let text = fs::read_to_string(root().join(&path)).unwrap();
        Self { path, text }
    }

    /// All fenced blocks. Panics on indented blocks and other fence styles, which would go unchecked.
    fn blocks(&self) -> Vec<Block> {
        let mut blocks: Vec<Block> = Vec::new();
        let mut is_open = false;
        for (number, line) in (1..).zip(self.text.lines()) {
            let place = format!("{}:{number}", self.path.display());
            match line.strip_prefix("```") {
                Some("") if is_open => is_open = false,
                Some(language) if !is_open => {
                    is_open = true;
                    blocks.push(Block {
                        place,
                        language: language.to_owned(),
                        lines: Vec::new(),
                    });
                }
                None if is_open => blocks.last_mut().unwrap().lines.push(line.to_owned()),
                None => assert!(
                    !line.starts_with("    ")
                        && !line.contains('\t')
                        && !line.trim_start().starts_with("```")
                        && !line.trim_start().starts_with("~~~"),
                    "{place}: a block must be fenced, by three backticks at the start of a line"
                ),
                Some(_) => panic!("{place}: a fence inside of a block"),
            }
        }
        assert!(
            !is_open,
            "{}: the last block has no end",
            self.path.display()
        );
        blocks
    }
}

/// Collects the fenced blocks that are tagged with `language` from all pages.
fn blocks_in(language: &str) -> Vec<Block> {
    let mut blocks: Vec<Block> = pages().iter().flat_map(Page::blocks).collect();
    blocks.retain(|block| block.language == language);
    blocks
}

/// Splits a command line into words. As in `redis-cli`, `"..."` is one word, and may contain escaped quotes.
fn split(command: &str) -> Words {
    let mut words: Vec<Vec<u8>> = Vec::new();
    let mut chars = command.chars().peekable();
    while let Some(first) = chars.find(|char| *char != ' ') {
        let mut word = String::new();
        if first == '"' {
            while let Some(char) = chars.next().filter(|char| *char != '"') {
                word.push(if char == '\\' {
                    chars.next().unwrap()
                } else {
                    char
                });
            }
        } else {
            word.push(first);
            while let Some(char) = chars.next_if(|char| *char != ' ') {
                word.push(char);
            }
        }
        words.push(word.into_bytes());
    }
    Words(words)
}

/// Formats a reply in the style of `redis-cli --no-raw`, without spaces at the end of a line.
fn show(reply: &Reply, indent: &str) -> String {
    match reply {
        Reply::Simple(text) => text.clone(),
        Reply::Error(text) => format!("(error) {text}"),
        Reply::Int(number) => format!("(integer) {number}"),
        Reply::Bulk(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Reply::NilBulk | Reply::NilArray | Reply::Null => "(nil)".to_owned(),
        Reply::Array(items) | Reply::Push(items) => {
            let lines = items.iter().map(|item| (item, None)).collect();
            show_lines(lines, ")", "(empty array)", indent)
        }
        Reply::Map(pairs) => {
            let lines = pairs.iter().map(|(name, value)| (name, Some(value)));
            show_lines(lines.collect(), "#", "(empty hash)", indent)
        }
        other => panic!("no way to show {other:?}"),
    }
}

fn show_lines(
    items: Vec<(&Reply, Option<&Reply>)>,
    separator: &str,
    empty: &str,
    indent: &str,
) -> String {
    if items.is_empty() {
        return empty.to_owned();
    }
    let width = items.len().to_string().len();
    let inner = format!("{indent}{}", " ".repeat(width + 2));
    let lines: Vec<String> = (1..)
        .zip(items)
        .map(|(number, (item, value))| {
            let indent = if number == 1 { "" } else { indent };
            let mut line = format!("{indent}{number:width$}{separator} {}", show(item, &inner));
            if let Some(value) = value {
                let value = show(value, &inner);
                line += " =>";
                // A multi-line value starts on the line below its key.
                if value.contains('\n') {
                    line.push('\n');
                    line += &inner;
                } else {
                    line.push(' ');
                }
                line += &value;
            }
            line
        })
        .collect();
    lines.join("\n")
}

/// The values that the `<name>` placeholders in an example `redis-cli` session have matched so far.
#[derive(Default)]
struct Names(HashMap<String, String>);

impl Names {
    /// If the first `<` in `line` starts a `<name>` placeholder, returns the text before the placeholder, the name, and
    /// the text after it.
    fn first_in(line: &str) -> Option<(&str, &str, &str)> {
        let (before, rest) = line.split_once('<')?;
        let (name, after) = rest.split_once('>')?;
        let is_name = |char: char| char.is_ascii_lowercase() || char == '-';
        (!name.is_empty() && name.chars().all(is_name)).then_some((before, name, after))
    }

    /// Replaces each placeholder in `line` with its value.
    fn fill_in(&self, line: &str) -> String {
        match Self::first_in(line) {
            None => line.to_owned(),
            Some((before, name, after)) => {
                let value = self.0.get(name);
                let value = value.unwrap_or_else(|| panic!("<{name}> stands for nothing yet"));
                format!("{before}{value}{}", self.fill_in(after))
            }
        }
    }

    /// Whether the reply line `found` matches the documented line `expected`, which may contain `<name>` placeholders.
    /// On its first use, a placeholder matches the longest run of letters, digits and `-_.:`, and remembers that value.
    /// Later uses must match the same value. A trailing `...` matches the rest of the line.
    fn accept(&mut self, expected: &str, found: &str) -> bool {
        let Some((before, name, after)) = Self::first_in(expected) else {
            return match expected.strip_suffix("...") {
                Some(start) => found.starts_with(start),
                None => expected == found,
            };
        };
        let Some(rest) = found.strip_prefix(before) else {
            return false;
        };
        let is_value = |char: char| char.is_ascii_alphanumeric() || "-_.:".contains(char);
        let length = match self.0.get(name) {
            Some(value) if rest.starts_with(value.as_str()) => value.len(),
            Some(_) => return false,
            None => rest.find(|char| !is_value(char)).unwrap_or(rest.len()),
        };
        let (value, rest) = rest.split_at(length);
        self.0.insert(name.to_owned(), value.to_owned());
        !value.is_empty() && self.accept(after, rest)
    }
}

/// A parsed line of a session, which is an example `redis-cli` transcript in the documentation.
enum Line<'a> {
    /// `> COMMAND`, or `alice> COMMAND` for one of several clients.
    Command(&'a str, &'a str),
    /// `alice: REPLY`: something that the client receives later, such as the reply to a blocking command.
    Late(&'a str, &'a str),
    /// One line of an expected reply.
    Reply(&'a str),
}

impl<'a> Line<'a> {
    fn read(line: &'a str) -> Self {
        let is_client = |name: &str| name.chars().all(|char| char.is_ascii_lowercase());
        match (line.split_once("> "), line.split_once(": ")) {
            (Some((client, command)), _) if is_client(client) => Self::Command(client, command),
            (_, Some((client, reply))) if is_client(client) => Self::Late(client, reply),
            _ => Self::Reply(line),
        }
    }
}

/// Starts a quorum of `count` servers, with a node timeout long enough for a busy machine.
fn quorum_of(count: usize, flavour: Flavour) -> Vec<Server> {
    let start = |_| {
        let server = Server::build(flavour).aof();
        let server = server.config("quorum.node-timeout", "3000");
        server.start().into_new_node()
    };
    let servers: Vec<Server> = (0..count).map(start).collect();
    let addresses: Vec<String> = servers.iter().map(address).collect();
    let nodes = addresses.join(",");
    for server in &servers {
        let reply = server.call(("CONFIG", "SET", "quorum.nodes", nodes.as_str()));
        assert_eq!(reply, "OK");
        // `LOCK.QINFO` waits until this server has connected to all nodes. Otherwise a node could miss the first grant,
        // and an example that then stops another node would lose its majority.
        let info = server.call("LOCK.QINFO any");
        assert_eq!(usize::try_from(info.field("reachable").as_int()), Ok(count));
    }
    servers
}

/// The servers and client connections on which one example session is replayed.
struct Scene<'a> {
    is_resp3: bool,
    /// An entry is `None` after its server has shut down.
    servers: Vec<Option<Server>>,
    /// The index of each client's server. New clients are assigned round-robin.
    places: HashMap<&'a str, usize>,
    clients: BTreeMap<&'a str, Raw>,
}

impl<'a> Scene<'a> {
    fn new(language: &str, flavour: Flavour) -> Self {
        let servers = match language {
            "redis quorum" => quorum_of(3, flavour),
            _ => vec![Server::start(flavour)],
        };
        Self::on(servers, language != "redis")
    }

    fn on(servers: Vec<Server>, is_resp3: bool) -> Self {
        Self {
            is_resp3,
            servers: servers.into_iter().map(Some).collect(),
            places: HashMap::new(),
            clients: BTreeMap::new(),
        }
    }

    /// The index of a client's server, assigned on first use.
    fn place(&mut self, name: &'a str) -> usize {
        let next = self.places.len() % self.servers.len();
        *self.places.entry(name).or_insert(next)
    }

    fn client(&mut self, name: &'a str) -> &mut Raw {
        let place = self.place(name);
        let server = self.servers[place].as_ref();
        let is_resp3 = self.is_resp3;
        self.clients.entry(name).or_insert_with(|| {
            let server = server.expect("a server that is up");
            if is_resp3 {
                server.raw_resp3()
            } else {
                server.raw()
            }
        })
    }
}

/// Replays an example `redis-cli` session on the servers of `scene`, and compares every reply.
///
/// - `> COMMAND` is sent. The lines below it give the expected reply, as `redis-cli --no-raw` shows it. With
///   several clients, each has a name: `alice> COMMAND`.
/// - `(waits)` instead of a reply means that the client blocks. Its reply appears later, as `alice: REPLY`.
/// - `alice: (hung up)` means that the server closes the connection. As the reply to a command, `(hung up)` means that
///   the server exits.
/// - `<name>` in a reply matches a varying value, and stands for that value in all later replies and commands.
/// - `...` at the end of a line matches the rest of it, for text that differs between servers.
/// - Lines that begin with `# ` are comments.
///
/// A session must show every reply.
fn play<'a>(block: &'a Block, scene: &mut Scene<'a>) {
    let mut waiting: Vec<&str> = Vec::new();
    let mut names = Names::default();
    let is_text = |line: &&String| !line.is_empty() && !line.starts_with("# ");
    let mut lines = block
        .lines
        .iter()
        .filter(is_text)
        .map(|line| Line::read(line))
        .peekable();
    while let Some(line) = lines.next() {
        let (name, command, mut expected) = match line {
            Line::Command(name, command) => (name, Some(command), Vec::new()),
            Line::Late(name, reply) => (name, None, vec![reply]),
            Line::Reply(line) => panic!("{}: {line} answers no command", block.place),
        };
        while let Some(Line::Reply(line)) = lines.next_if(|line| matches!(line, Line::Reply(_))) {
            expected.push(line);
        }
        let command = command.map(|command| names.fill_in(command));
        let place = scene.place(name);
        let client = scene.client(name);
        if let Some(command) = &command {
            let words = split(command);
            let outcome = loopback::check_command(&words);
            outcome.unwrap_or_else(|problem| panic!("{}: {problem}", block.place));
            client.send(words);
        }
        if expected == ["(hung up)"] {
            scene.clients.remove(name).unwrap().wait_until_closed();
            if command.is_some() {
                scene.servers[place].take().unwrap().wait_for_end();
            }
            continue;
        }
        if command.is_some() && expected == ["(waits)"] {
            waiting.push(name);
            let here = waiting
                .iter()
                .filter(|waiter| scene.places[*waiter] == place);
            let here = here.count() as u64;
            scene.servers[place]
                .as_ref()
                .unwrap()
                .wait_for_blocked(here);
            continue;
        }
        let reply = client.read();
        waiting.retain(|waiter| *waiter != name);
        let is_info = command
            .as_deref()
            .is_some_and(|command| command.starts_with("INFO "));
        let found = if is_info {
            reply.as_text().replace('\r', "")
        } else {
            show(&reply, "")
        };
        let found: Vec<&str> = found
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with("# "))
            .collect();
        let is_same = expected.len() == found.len()
            && expected
                .iter()
                .zip(&found)
                .all(|(expected, found)| names.accept(expected, found));
        assert!(
            is_same,
            "{}: {}\nexpected:\n{}\nfound:\n{}",
            block.place,
            command.as_deref().unwrap_or("a late reply"),
            expected.join("\n"),
            found.join("\n")
        );
    }
    // Ping each server, so that it has sent any pending replies before we check that no client has an unread one.
    for server in scene.servers.iter().flatten() {
        server.call("PING");
    }
    for (name, client) in &mut scene.clients {
        assert!(
            !client.has_reply(),
            "{}: `{name}` has got a reply that is not shown",
            block.place
        );
    }
}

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

/// Checks one line of a `sh` block. An unknown command is an error.
///
/// `redis-lock-top` and the script behind `make run` are run against a server. Other commands get at most a shallow
/// check, for example that a `make` target exists.
fn check_shell(line: &str, flavour: Flavour) -> Result<(), String> {
    let exists = |is_there: bool, what: &str| {
        is_there
            .then_some(())
            .ok_or_else(|| format!("not there: {what}"))
    };
    let words: Vec<&str> = line.split(' ').collect();
    match words.as_slice() {
        ["make", "run"] => {
            let tour = Command::new(root().join("scripts/tour"))
                .arg(module_path())
                .arg("--stop")
                .env("REDIS_SERVER", flavour.binary())
                .output()
                .unwrap();
            let shown = String::from_utf8_lossy(&tour.stdout).into_owned();
            tour.status.success().then_some(()).ok_or(shown)
        }
        ["make", target, ..] => {
            let makefile = fs::read_to_string(root().join("Makefile")).unwrap();
            let rule = format!("{target}: ");
            let is_rule = |line: &str| line.starts_with(&rule) || line == rule.trim_end();
            exists(makefile.lines().any(is_rule), target)
        }
        // Check only that the subcommand exists. `cli/tests/cli/page.rs` runs the full commands in docs/reference/cli.md.
        ["redis-lock", subcommand, ..] => {
            let help = cli::command("redis-lock")
                .args([subcommand, "--help"])
                .output()
                .unwrap();
            exists(help.status.success(), subcommand)
        }
        ["redis-lock-top", arguments @ ..] => runs_once(&Server::start(flavour), arguments),
        ["pip", "install", folder] => exists(root().join(folder).is_dir(), folder),
        [".ci/run"] => exists(root().join(".ci/run").is_file(), line),
        // Nothing to check, since Cargo has already built the project for this test, and
        // `tests/newcomer/trial.py` runs the lines for Python.
        ["cargo", "build", "--locked", ..]
        | ["python3", "-m", "venv", _]
        | [".", "target/venv/bin/activate"] => Ok(()),
        ["scripts/test", suite, "-k", filter, ..] => {
            let file = format!("tests/{suite}/{}.rs", filter.replace("::", "/"));
            exists(root().join(file).is_file(), filter)
        }
        // These commands are not run here. Check only that the files they name under `clients/` and `packaging/` exist,
        // and that paths under `dist/` contain the current version.
        [
            "apk" | "docker" | "helm" | "kubectl" | "mvn" | "redis-cli" | "redis_exporter" | "sudo",
            ..,
        ] => words.iter().try_for_each(|word| {
            let is_file = word.starts_with("clients/") || word.starts_with("packaging/");
            let is_package = word.contains("dist/");
            exists(!is_file || root().join(word).is_file(), word)?;
            exists(
                !is_package || word.contains(env!("CARGO_PKG_VERSION")),
                word,
            )
        }),
        _ => Err(format!("no line that a test knows: {line}")),
    }
}

/// Parses the lines of a configuration file into names and values, skipping comments and empty lines.
fn settings<'a>(lines: impl IntoIterator<Item = &'a str>) -> Vec<(&'a str, &'a str)> {
    lines
        .into_iter()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(|line| {
            line.split_once(' ')
                .unwrap_or_else(|| panic!("no value: {line}"))
        })
        .collect()
}

/// Starts a server with these configuration lines, and checks that `CONFIG GET` returns the same values, except for
/// `notify-keyspace-events`. The module path, address and port are replaced with the test's own.
fn start_with(lines: &[(&str, &str)], flavour: Flavour) {
    let on_loopback =
        |name, value| loopback::setting(name, value).unwrap_or_else(|problem| panic!("{problem}"));
    let mut builder = Server::build(flavour);
    for (name, value) in lines {
        let value = on_loopback(name, value);
        match *name {
            // Nothing to do, since test servers load the quorum module by default.
            "loadmodule" if value.ends_with("/libredis_quorum.so") => {}
            "loadmodule" => {
                let mut words = value.split(' ');
                assert!(words.next().unwrap().ends_with("/libredis_lock.so"));
                builder = builder.module_args(&words.collect::<Vec<_>>());
            }
            "port" | "bind" => {}
            name => builder = builder.config(name, value.trim_matches('"')),
        }
    }
    let server = builder.start();
    for (name, value) in lines {
        if *name == "user" {
            let (user, _) = value.split_once(' ').unwrap();
            assert!(!server.call(("ACL", "GETUSER", user)).is_nil(), "{value}");
        } else if !["loadmodule", "port", "bind", "notify-keyspace-events"].contains(name) {
            let reply = server.call(("CONFIG", "GET", *name));
            let value = on_loopback(name, value);
            assert_eq!(*reply.field(name), value.trim_matches('"'), "{name}");
        }
    }
}

on_every_server! {
    fn sessions_go_as_they_are_shown(flavour) {
        let mut blocks = blocks_in("redis");
        blocks.extend(blocks_in("redis resp3"));
        blocks.extend(blocks_in("redis quorum"));
        assert!(!blocks.is_empty());
        for block in blocks {
            play(&block, &mut Scene::new(&block.language, flavour));
        }
    }

    /// The documented syntax, summary, complexity and ACL categories of the commands match what the server reports.
    fn the_reference_is_complete(flavour) {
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
            let row = text.lines().find(|line| line.starts_with(&format!("| [{name}](")));
            let row = row.unwrap_or_else(|| panic!("no row for {name}"));
            assert!(row.ends_with(&format!("| {complexity} |")), "{row}: {complexity}");

            let info = server.call(("COMMAND", "INFO", name));
            let categories: Vec<String> = info.items()[0].items()[6]
                .items()
                .iter()
                .map(|category| format!("`{}`", category.as_text()))
                .collect();
            // Redis 7.0 has no ACL categories for module commands.
            assert_eq!(categories.is_empty(), !flavour.at_least_7_2());
            let own = if flavour.has_lock_category() { "" } else { " `@lock`" };
            let listed = row.split(" | ").nth(1).unwrap();
            if !categories.is_empty() {
                // The heading of the column names `@lock` for all commands.
                assert_eq!(format!("{listed} `@lock`"), categories.join(" ") + own, "{name}");
            }
        }
    }

    /// `docs/operate/operations.md` lists the modules' settings with their defaults, and their `INFO` fields. Deprecated names
    /// are exempt.
    fn the_operating_guide_is_complete(flavour) {
        let server = Server::start(flavour);
        let text = Page::read("docs/operate/operations.md").text;

        let settings = server.call("CONFIG GET lock.* quorum.*");
        assert!(!settings.items().is_empty());
        for setting in settings.items().chunks(2).filter(|pair| !is_deprecated(pair[0].as_text())) {
            let default = match setting[1].as_text() {
                "" => "empty",
                value => value,
            };
            let row = format!("| `{}` | {default} |", setting[0].as_text());
            assert!(text.contains(&row), "{row}");
        }

        let figures = server.info("lock").into_iter().chain(server.info("quorum"));
        for (figure, _) in figures.filter(|(name, _)| !is_deprecated(name)) {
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
    fn diagrams_show_real_commands(flavour) {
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

    fn configurations_start_a_server(flavour) {
        for block in blocks_in("conf") {
            start_with(&settings(block.lines.iter().map(String::as_str)), flavour);
        }
    }

    /// A server starts with `redis.conf.example`. The test first uncomments `notify-keyspace-events` and the modules'
    /// settings.
    fn the_example_configuration_starts_a_server(flavour) {
        let text = fs::read_to_string(root().join("redis.conf.example")).unwrap();
        let text = text.replace("# notify-", "notify-").replace("# lock.", "lock.").replace("# quorum.", "quorum.");
        start_with(&settings(text.lines()), flavour);
    }

    fn shell_lines_work(flavour) {
        for block in blocks_in("sh") {
            // A backslash at the end of a line continues the command.
            let lines: Vec<&str> = block.lines.iter().map(|line| line.trim_start()).collect();
            for line in lines.join("\n").replace("\\\n", "").lines() {
                let outcome = check_shell(line, flavour);
                outcome.unwrap_or_else(|problem| panic!("{}: {problem}", block.place));
            }
        }
    }
}

#[test]
fn every_block_is_checked() {
    const KNOWN: [&str; 9] = [
        "conf",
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

/// Lists the files under `folder` recursively, skipping `.git` and the usual folders for build output and downloads.
fn files_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(root().join(folder)).unwrap();
    let paths = entries.map(|entry| folder.join(entry.unwrap().file_name()));
    let made = [
        ".git",
        ".servers",
        ".tools",
        "__pycache__",
        "build",
        "dist",
        "node_modules",
        "target",
    ];
    paths
        .filter(|path| !made.iter().any(|name| path.ends_with(name)))
        .flat_map(|path| {
            if root().join(&path).is_dir() {
                files_in(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}

/// Each block in one of the [`CODE`] languages is an excerpt of a file in [`SOURCES`]. The Python blocks of the
/// [`PASTED`] pages are exempt, since another test runs them directly.
#[test]
fn code_is_part_of_what_is_run() {
    let pages = pages();
    let lines =
        |text: &str| -> Vec<String> { text.lines().map(|line| line.trim().to_owned()).collect() };
    let sources: Vec<Vec<String>> = SOURCES
        .iter()
        .flat_map(|folder| files_in(Path::new(folder)))
        .filter(|path| pages.iter().all(|page| page.path != *path))
        .filter_map(|path| fs::read_to_string(root().join(path)).ok())
        .map(|text| lines(&text))
        .collect();
    for block in pages.iter().flat_map(Page::blocks) {
        let (page, _) = block.place.split_once(':').unwrap();
        if block.language == "python" && PASTED.contains(&page) {
            continue;
        }
        let code = lines(&block.lines.join("\n"));
        let mut parts = sources.iter().flat_map(|source| source.windows(code.len()));
        assert!(
            !CODE.contains(&block.language.as_str()) || parts.any(|part| part == code),
            "{}: no file that is run has this code",
            block.place
        );
    }
}

#[test]
fn trees_show_what_is_there() {
    for block in blocks_in("tree") {
        for line in &block.lines {
            let path = line.split(' ').next().unwrap();
            assert!(root().join(path).exists(), "{}: {path}", block.place);
        }
    }
}

/// Runs the `sql` blocks in Python's `sqlite3`. Each write with a `:token` runs three times: with the current token,
/// with a stale one, and with the current one again. The stale write must change no row, and the other two must each
/// change one.
#[test]
fn a_database_that_checks_tokens_keeps_late_writers_out() {
    const PROGRAM: &str = r#"
import sqlite3, sys
sql, database = sys.stdin.read(), sqlite3.connect(":memory:")
def run(statement, token):
    return database.execute(statement, {"id": 17, "state": "paid", "token": token}).rowcount
statement, writes = "", 0
for line in sql.splitlines():
    statement += line + "\n"
    if not sqlite3.complete_statement(statement):
        continue
    if ":token" in statement:
        rows, writes = [run(statement, token) for token in (34, 33, 34)], writes + 1
        assert rows == [1, 0, 1], f"{statement}{rows}"
        database.execute("UPDATE orders SET fence = 0")
    else:
        database.execute(statement)
    statement = ""
assert writes and not statement.strip(), "no write, or half a statement"
"#;
    for page in pages() {
        let blocks = page
            .blocks()
            .into_iter()
            .filter(|block| block.language == "sql");
        let sql: Vec<String> = blocks.flat_map(|block| block.lines).collect();
        if sql.is_empty() {
            continue;
        }
        let mut python = Command::new("python3")
            .args(["-c", PROGRAM])
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("python3, which also fetches the servers");
        let mut input = python.stdin.take().unwrap();
        input.write_all(sql.join("\n").as_bytes()).unwrap();
        drop(input);
        let output = python.wait_with_output().unwrap();
        assert!(
            output.status.success(),
            "{}: {}",
            page.path.display(),
            String::from_utf8_lossy(&output.stderr)
        );
    }
}
