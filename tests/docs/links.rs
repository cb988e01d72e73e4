//! Checks Markdown links, and references to pages in messages, comments, alerts and configuration files.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::path::Path;
use std::process::Command;

use testkit::root;

use crate::pages::files_in;

/// Text that marks a reference-style or HTML link. [`Project::check_links`] cannot follow such links, so it reports
/// them as errors.
const OTHER_FORMS: [&str; 3] = ["][", "href=", "src="];

/// The words that can stand between a quoted heading and the name of its page.
const HEADING_IN_PAGE: [&str; 4] = [
    "\" in ",
    "\" in its ",
    "\" in the manual's ",
    "\" in the package's ",
];

/// How many lines before the name of a page can hold the start of the heading that is cited with it.
const CONTEXT_LINES: usize = 2;

/// The text of each file, by its path from the root. A binary file has an empty text.
struct Project(BTreeMap<String, String>);

/// Lists the project's files: those that Git tracks, and untracked ones that it does not ignore.
fn paths() -> Vec<String> {
    let listing = Command::new("git")
        .args(["ls-files", "-z", "--cached", "--others"])
        .arg("--exclude-standard")
        .current_dir(root())
        .output();
    match listing {
        Ok(listing) if listing.status.success() && !listing.stdout.is_empty() => {
            let names = String::from_utf8(listing.stdout).unwrap();
            names.split_terminator('\0').map(str::to_owned).collect()
        }
        // Without a Git repository, as in an unpacked source archive, walk the directories instead.
        _ => files_in(Path::new(""))
            .iter()
            .map(|path| path.display().to_string())
            .collect(),
    }
}

fn is_page(path: &str) -> bool {
    Path::new(path).extension().is_some_and(|end| end == "md")
}

/// The lines of a page that are outside of fenced blocks, with their numbers.
fn prose(page: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(page.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// The anchor of a heading, as GitHub makes it.
fn anchor_of(heading: &str) -> String {
    let mut anchor = heading.trim().to_lowercase().replace(' ', "-");
    anchor.retain(|char| char.is_alphanumeric() || "-_".contains(char));
    anchor
}

/// The anchors of a page's headings. A repeated heading gets a number.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut seen: HashMap<String, usize> = HashMap::new();
    let headings = prose(page).filter_map(|(_, line)| {
        let rest = line.strip_prefix('#')?;
        rest.trim_start_matches('#').strip_prefix(' ')
    });
    headings
        .map(|heading| {
            let anchor = anchor_of(heading);
            let count = seen.entry(anchor.clone()).or_default();
            *count += 1;
            match *count {
                1 => anchor,
                count => format!("{anchor}-{}", count - 1),
            }
        })
        .collect()
}

/// Resolves a page's link to a path from the project root. Returns `None` if it points outside the project.
fn resolve(page: &str, link: &str) -> Option<String> {
    if link.is_empty() {
        return Some(page.to_owned());
    }
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in link.trim_end_matches('/').split('/') {
        match part {
            "." => {}
            ".." => drop(parts.pop()?),
            name => parts.push(name),
        }
    }
    Some(parts.join("/"))
}

/// Removes the escapes of quotes in string literals, and of hyphens in man pages.
fn unescape(line: &str) -> String {
    line.replace("\\\"", "\"").replace("\\-", "-")
}

/// Joins `lines` into the text that a reader sees, by removing the syntax that continues a comment or a string literal
/// on the next line.
fn join(lines: &[&str]) -> String {
    let mut joined = String::new();
    for line in lines {
        let line = line.trim().trim_start_matches(['#', '/', '!', '*', '+']);
        let line = line.trim_start();
        // A literal that ends one line and a literal that starts the next are parts of one message.
        let open_end = joined.trim_end_matches([' ', '+', ',', '\\']);
        let open_end = open_end.strip_suffix('"').filter(|s| !s.ends_with('\\'));
        let open_start = line.strip_prefix('f').unwrap_or(line).strip_prefix('"');
        joined = match (open_end, open_start) {
            (Some(end), Some(start)) => format!("{} {}", end.trim_end(), start.trim_start()),
            _ => format!("{} {line}", joined.trim_end_matches([' ', '\\'])),
        };
    }
    unescape(&joined)
}

/// The heading that `text` cites at its end, as in `see "The heading" in the manual's `.
fn cited_heading(text: &str) -> Option<&str> {
    let text = text.trim_end_matches('`');
    let mut forms = HEADING_IN_PAGE.iter();
    let quoted = forms.find_map(|form| text.strip_suffix(form))?;
    quoted.rsplit('"').next()
}

/// Finds the project's pages that `line` mentions in plain text rather than in a link, except in its first `skip`
/// occurrences of `.md`. Returns the path and anchor of each. The anchor is empty unless a section is named, as
/// `page.md#the-heading` or in one of the forms of [`HEADING_IN_PAGE`].
fn mentions(line: &str, skip: usize) -> Vec<(&str, String)> {
    let is_in_path = |char: char| char.is_ascii_alphanumeric() || "-_./$".contains(char);
    let is_in_anchor = |char: char| char.is_alphanumeric() || "-_".contains(char);
    let mention = |(at, extension): (usize, &str)| {
        let end = at + extension.len();
        let before = line[..at].trim_end_matches(is_in_path);
        let (path, after) = (&line[before.len()..end], &line[end..]);
        let is_pattern = path == extension || before.ends_with(['*', '}']);
        let is_elsewhere = path.starts_with("//") || path.starts_with("dist/");
        if is_pattern || is_elsewhere || before.ends_with("](") || after.starts_with(is_in_anchor) {
            return None;
        }
        if let Some(heading) = cited_heading(before) {
            return Some((path, anchor_of(heading)));
        }
        let anchor = after.strip_prefix('#').unwrap_or("");
        let anchor = anchor.split(|char| !is_in_anchor(char)).next()?;
        Some((path, anchor.to_owned()))
    };
    let extensions = line.match_indices(".md").skip(skip);
    extensions.filter_map(mention).collect()
}

impl Project {
    fn read() -> Self {
        // Skip files that cannot be read, since Git still lists a deleted file until its removal is staged.
        let files = paths().into_iter().filter_map(|path| {
            let bytes = fs::read(root().join(&path)).ok()?;
            Some((path, String::from_utf8(bytes).unwrap_or_default()))
        });
        Self(files.collect())
    }

    /// Whether the file or folder `path` exists. If `anchor` is not empty, `path` must be a page with that anchor.
    fn has(&self, path: &str, anchor: &str) -> bool {
        match self.0.get(path) {
            Some(_) if anchor.is_empty() => true,
            Some(text) => is_page(path) && anchors(text).contains(anchor),
            None => {
                let is_inside = |file: &String| Path::new(file).starts_with(path);
                anchor.is_empty() && self.0.keys().any(is_inside)
            }
        }
    }

    fn check_links(&self, page: &str, text: &str, broken: &mut Vec<String>) {
        for (number, line) in prose(text) {
            let outside_of_code: String = line.split('`').step_by(2).collect();
            let is_definition = line.starts_with('[') && outside_of_code.contains("]: ");
            let is_other = |form: &&str| outside_of_code.contains(form);
            if is_definition || OTHER_FORMS.iter().any(is_other) {
                broken.push(format!("{page}:{number}: write links as [text](target)"));
            }
            for rest in outside_of_code.split("](").skip(1) {
                let link = rest.split(')').next().unwrap();
                let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
                let is_there = resolve(page, path).is_some_and(|path| self.has(&path, anchor));
                if !is_there && !link.starts_with("https://") {
                    broken.push(format!("{page}:{number}: {link}"));
                }
            }
        }
    }

    /// Whether a mentioned page exists. A path that contains `docs/` is resolved from the project root, ignoring any
    /// install prefix. Other paths have an unknown base, so they only need to match the end of a page's path.
    fn has_mentioned(&self, path: &str, anchor: &str) -> bool {
        let parts: Vec<&str> = path.split('/').collect();
        if let Some(docs) = parts.iter().rposition(|part| *part == "docs") {
            return self.has(&parts[docs..].join("/"), anchor);
        }
        let is_unknown = |part: &&str| ["", ".", ".."].contains(part) || part.contains('$');
        let end = parts.rsplit(is_unknown).next().unwrap().join("/");
        let mut pages = self.0.keys().filter(|page| Path::new(page).ends_with(&end));
        pages.any(|page| self.has(page, anchor))
    }

    fn check_mentions(&self, file: &str, text: &str, broken: &mut Vec<String>) {
        let lines: Vec<&str> = text.lines().collect();
        for (index, line) in lines.iter().enumerate() {
            let number = index + 1;
            if ["manual's {", "manual's $", "manual's %"]
                .iter()
                .any(|placeholder| line.contains(placeholder))
            {
                broken.push(format!("{file}:{number}: write out the page's name"));
            }
            if !line.contains(".md") {
                continue;
            }
            let joined = join(&lines[index.saturating_sub(CONTEXT_LINES)..=index]);
            let in_earlier_lines = joined.matches(".md").count() - line.matches(".md").count();
            for (path, anchor) in mentions(&joined, in_earlier_lines) {
                if !self.has_mentioned(path, &anchor) {
                    let place = format!("{file}:{number}: {path}#{anchor}");
                    broken.push(place.trim_end_matches('#').to_owned());
                }
            }
        }
    }

    /// Returns an error message for each broken link or mention in the project.
    fn broken(&self) -> Vec<String> {
        let mut broken = Vec::new();
        for (path, text) in &self.0 {
            if is_page(path) {
                self.check_links(path, text, &mut broken);
            }
            self.check_mentions(path, text, &mut broken);
        }
        broken
    }
}

#[test]
fn all_links_point_to_existing_files_and_headings() {
    let mut project = Project::read();
    // Ignore the text of this file, since the tests below contain broken links on purpose.
    project.0.get_mut("tests/docs/links.rs").unwrap().clear();
    let broken = project.broken();
    assert!(broken.is_empty(), "broken:\n{}", broken.join("\n"));
}

#[test]
fn a_cited_heading_is_checked_in_each_form_of_a_message() {
    const PAGE: &str = "# Title\n## Two words\n";
    let forms = [
        r#""See \"Two words\" in the manual's a-b.md.""#,
        r#""See the manual's a-b.md, and \"Two words\" in its a-b.md.""#,
        r#""see \"Two words\" in the package's a-b.md""#,
        "\"See \\\"Two \\\n     words\\\" in the manual's a-b.md\"",
        "\"See \\\"Two words\\\" \\\n     in the manual's \\\n     a-b.md\"",
        "\"See \\\"Two\"\n    + \" words\\\" in the manual's a-b.md\"",
        "\"See \\\"Two \" +\n    \"words\\\" in the manual's a-b.md\"",
        "f\"See \\\"Two \"\n    f\"words\\\" in the manual's a-b.md\"",
        "echo \"See \\\"Two words\\\" in\" \\\n  \"the manual's a-b.md\"",
        "# \"Two words\" in the manual's\n# a-b.md says how.",
        "/// See \"Two\n/// words\" in `docs/a-b.md`.",
        " * See \"Two words\"\n * in docs/a-b.md.\n * So does a-b.md.",
        "See \"Two words\" in\n/usr/share/doc/redis\\-lock/docs/a\\-b.md",
    ];
    for form in forms {
        for (text, count) in [(form.to_owned(), 0), (form.replace("Two", "Other"), 1)] {
            let files = [("docs/a-b.md", PAGE), ("x", &text)];
            let files = files.map(|(path, text)| (path.to_owned(), text.to_owned()));
            let broken = Project(files.into()).broken();
            assert_eq!(broken.len(), count, "{text}: {broken:?}");
        }
    }
}

#[test]
fn each_kind_of_broken_link_is_found() {
    const PAGE: &str = "# A `b.c`\n## Twice\n## Twice\n## 静默时间\n```sh\n# comment\n```\n";
    let cases = [
        ("x/y.md", "[a](../docs/a-b.md#a-bc) [b](../docs/)", 0),
        ("x/y.md", "[a](../docs/a-b.md#twice-1)", 0),
        ("x/y.md", "[`a`](../docs/a-b.md#静默时间)", 0),
        ("x/y.md", "# Own\n[a](#own) `f[T](x)`", 0),
        ("x/y.md", "[a](https://example.com/gone.md)", 0),
        ("x/y.md", "[a](docs/a-b.md) [b](../../docs/a-b.md)", 2),
        ("x/y.md", "[a](../docs/a-b.md#comment) [b](#twice)", 2),
        ("x/y.md", "[a](../docs/a-b.md#twice-2) [b](../doc)", 2),
        ("x/y.md", "[a][b]\n<a href=\"gone\">\n[b]: gone", 3),
        ("x/y.md", "```conf\n# See docs/gone.md.\n```", 1),
        ("x.rs", "// See docs/a-b.md#twice, or a-b.md.", 0),
        ("x.rs", "\"see docs/a-b.md#gone\" // docs/gone.md.", 2),
        ("x.yaml", "summary: see gone.md or a-b.md#gone", 2),
        ("x.conf", "# See \"Twice\" in docs/a-b.md.", 0),
        ("x.conf", "# See \"Gone\" in docs/a-b.md.", 1),
        ("x.rs", r#""\"{heading}\" in the manual's a-b.md""#, 1),
        ("x.rs", r#""\"Twice\" in the manual's {page}""#, 1),
        ("x.1", "/usr/share/doc/redis\\-lock/docs/a\\-b.md", 0),
        ("x.1", "/usr/share/doc/redis\\-lock/docs/gone.md", 1),
        ("x.sh", "cp *.md $from/a-b.md hashlib.md5", 0),
    ];
    for (path, text, count) in cases {
        let files = [("docs/a-b.md", PAGE), (path, text)];
        let files = files.map(|(path, text)| (path.to_owned(), text.to_owned()));
        let broken = Project(files.into()).broken();
        assert_eq!(broken.len(), count, "{text}: {broken:?}");
    }
}
