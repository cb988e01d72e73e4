//! Finds the pages, and reads their fenced blocks.

use std::fs;
use std::path::{Path, PathBuf};

use testkit::root;

/// A page of the documentation.
pub(crate) struct Page {
    /// The path relative to the project root.
    pub(crate) path: PathBuf,
    pub(crate) text: String,
}

/// A fenced block of a page.
pub(crate) struct Block {
    /// The file and line, for failure messages.
    pub(crate) place: String,
    pub(crate) language: String,
    pub(crate) lines: Vec<String>,
}

/// Reads the Markdown pages whose examples are tested, sorted by path.
pub(crate) fn pages() -> Vec<Page> {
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
    pub(crate) fn read(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        let text = fs::read_to_string(root().join(&path)).unwrap();
        Self { path, text }
    }

    /// All fenced blocks. Panics on indented blocks and other fence styles, which would go unchecked.
    pub(crate) fn blocks(&self) -> Vec<Block> {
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
pub(crate) fn blocks_in(language: &str) -> Vec<Block> {
    let mut blocks: Vec<Block> = pages().iter().flat_map(Page::blocks).collect();
    blocks.retain(|block| block.language == language);
    blocks
}

/// Lists the files under `folder` recursively, skipping `.git` and the usual folders for build output and downloads.
pub(crate) fn files_in(folder: &Path) -> Vec<PathBuf> {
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
