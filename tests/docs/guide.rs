//! Tests of the readers' routes through the manual: the index lists them in order and names every page, each page of a
//! route leads to the next, and the SQL example for fencing tokens prevents a lost update.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::pages::{Page, files_in};

const INDEX: &str = "docs/README.md";

/// The pages that a developer reads in order, relative to `docs`. A package's README follows.
const DEVELOPER: [&str; 2] = ["../README.md", "locks.md"];

const PACKAGES: [&str; 5] = ["python", "java", "go", "node", "rust"];

/// The pages that an operator reads in order, relative to `docs/operate`.
const OPERATOR: [&str; 5] = [
    "install.md",
    "failures.md",
    "setup.md",
    "upgrade.md",
    "monitoring.md",
];

/// The targets of the links in `text`, without their anchors.
fn links(text: &str) -> Vec<&str> {
    let rests = text.split("](").skip(1);
    rests
        .filter_map(|rest| rest.split([')', '#']).next())
        .collect()
}

/// The pages to which a section of the index links, in order and without direct repetitions.
fn route(heading: &str) -> Vec<String> {
    let text = Page::read(INDEX).text;
    let section = text.split("\n## ").find(|it| it.starts_with(heading));
    let mut pages = links(section.unwrap());
    pages.dedup();
    pages.into_iter().map(str::to_owned).collect()
}

/// The pages to which the last line of a page links. That line must begin with `Next: `.
fn next_after(path: &str) -> Vec<String> {
    let text = Page::read(path).text;
    let line = text.lines().last().unwrap();
    assert!(line.starts_with("Next: "), "{path} ends with: {line}");
    links(line).into_iter().map(str::to_owned).collect()
}

#[test]
fn developer_pages_link_in_order_from_readme_to_client_packages() {
    let packages = PACKAGES.map(|name| format!("../clients/{name}/README.md"));
    let route = route("Start");
    let (pages, ends) = route.split_at(DEVELOPER.len());
    assert_eq!(pages, DEVELOPER);
    assert_eq!(ends, packages);
    assert!(links(&Page::read("README.md").text).contains(&"docs/locks.md"));
    assert_eq!(next_after("docs/locks.md"), packages);
}

#[test]
fn operator_pages_link_to_each_other_in_index_order() {
    let pages = OPERATOR.map(|page| format!("operate/{page}"));
    // The best-effort page is an alternative to `setup.md`, and leads to the same next page.
    let mut listed = pages.to_vec();
    listed.insert(3, "operate/best-effort.md".to_owned());
    assert_eq!(route("How to")[..listed.len()], listed);
    assert_eq!(next_after("docs/operate/best-effort.md"), ["upgrade.md"]);
    let readme = Page::read("README.md").text;
    assert!(readme.contains("](docs/README.md#how-to)"));
    for (page, next) in pages.iter().zip(&OPERATOR[1..]) {
        assert_eq!(next_after(&format!("docs/{page}")), [*next], "{page}");
    }
}

/// Messages and configuration files quote the pages' file names, so a reader must find each name in the index.
#[test]
fn the_index_lists_every_page_by_its_file_name() {
    let index = Page::read(INDEX).text;
    for path in files_in(Path::new("docs")) {
        let path = path.strip_prefix("docs").unwrap();
        let name = path.file_name().unwrap().to_str().unwrap();
        let is_elsewhere = path.starts_with("contributing") || path.starts_with("zh-CN");
        if is_elsewhere || name == "README.md" || path.extension().is_none_or(|end| end != "md") {
            continue;
        }
        assert!(
            index.contains(&format!("[{name}]({})", path.display())),
            "{INDEX} lacks {}",
            path.display()
        );
    }
}

/// Runs `late_commit.py` on the SQL of both languages, to check that a former holder's late commit cannot cause a lost
/// update.
///
/// If only writes check the token, the new holder can read a row, the former holder then commits, and the new holder
/// overwrites that commit. The documented SQL prevents this by having the new holder store its token before it reads.
#[test]
fn documented_sql_loses_no_update_when_a_former_holder_commits_late() {
    for page in ["docs/locks.md", "docs/zh-CN/failures.md"] {
        try_late_commit(page);
    }
}

fn try_late_commit(page: &str) {
    let blocks = Page::read(page).blocks().into_iter();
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
    assert!(python.wait().unwrap().success(), "{page}");
}
