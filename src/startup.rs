//! Reads the configuration of the server's next start: its main file, the files that it includes, and its
//! command line. The server has no command that shows them.

use module_api::Context;
use std::env;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

/// Limits on the number and size of the configuration files to read, since reading blocks the main thread. Both are far
/// above any real configuration.
const MAX_FILES: usize = 100;
const MAX_FILE_BYTES: u64 = 4 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The file that `CONFIG REWRITE` changes.
    MainFile,
    IncludedFile,
    CommandLine,
}

/// One line of a configuration file, or one command line option with its values.
pub(crate) struct Directive {
    /// The directive's name in lower case, with the older word `slave` replaced by `replica`.
    pub(crate) name: String,
    pub(crate) values: Vec<String>,
    pub(crate) origin: Origin,
}

#[derive(Default)]
pub(crate) struct StartupConfig {
    /// The path of the main configuration file, if the server has one.
    pub(crate) main_file: Option<String>,
    /// The directives in the order in which the server applies them, with each `include` expanded in place.
    pub(crate) directives: Vec<Directive>,
    /// The names of the sources that could not be read.
    pub(crate) unreadable_sources: Vec<String>,
    /// Whether an `include` has a relative path. A later `dir` changes the working directory, so that path may now lead
    /// to other files than it did at startup.
    pub(crate) has_relative_include: bool,
    files_read: usize,
}

impl StartupConfig {
    pub(crate) fn read(ctx: Context<'_>) -> Self {
        let file = ctx.info(c"server", c"config_file").unwrap_or_default();
        // `args_os` works even though the server overwrites its original arguments to set the process title, because
        // the server first copies them and points `argv` to the copies.
        let arguments = env::args_os().map(|word| word.to_string_lossy().into_owned());
        Self::from_file_and_arguments(&file, &arguments.collect::<Vec<_>>())
    }

    pub(crate) fn from_file_and_arguments(file: &str, arguments: &[String]) -> Self {
        let mut startup = Self {
            main_file: (!file.is_empty()).then(|| file.to_owned()),
            ..Self::default()
        };
        if startup.main_file.is_some() {
            startup.add_file(Path::new(file), Origin::MainFile);
        }
        // An empty list means that the command line is unavailable. The module is a shared library, and on Linux only
        // glibc passes the process's arguments to shared libraries.
        if arguments.is_empty() {
            // The CLI looks for "cannot read its command line", which `restart.rs` builds from these words.
            startup
                .unreadable_sources
                .push("its command line".to_owned());
        }
        if arguments.iter().any(|word| word == "-") {
            startup
                .unreadable_sources
                .push("its standard input".to_owned());
        }
        for option in arguments.chunk_by(|_, next| !next.starts_with("--")) {
            if let [first, values @ ..] = option
                && let Some(first) = first.strip_prefix("--")
            {
                let words = [split_words(first).as_slice(), values].concat();
                startup.add(words, Origin::CommandLine);
            }
        }
        startup
    }

    /// The value of a single-valued setting in the startup configuration, if any. The last directive with this name
    /// wins.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        let last = self.directives.iter().rfind(|line| line.name == name)?;
        last.values.first().map(String::as_str)
    }

    /// Like [`Self::value`], but reads only the file that `CONFIG REWRITE` changes.
    pub(crate) fn main_file_value(&self, name: &str) -> Option<&str> {
        let is_it = |line: &&Directive| line.name == name && line.origin == Origin::MainFile;
        let last = self.directives.iter().rfind(is_it)?;
        last.values.first().map(String::as_str)
    }

    fn add(&mut self, mut words: Vec<String>, origin: Origin) {
        if words.is_empty() {
            return;
        }
        let name = words.remove(0).to_lowercase().replace("slave", "replica");
        match words.first() {
            Some(pattern) if name == "include" => {
                let pattern = Path::new(pattern);
                self.has_relative_include |= pattern.is_relative();
                for path in expand_include_pattern(pattern) {
                    self.add_file(&path, Origin::IncludedFile);
                }
            }
            _ => self.directives.push(Directive {
                name,
                values: words,
                origin,
            }),
        }
    }

    fn add_file(&mut self, path: &Path, origin: Origin) {
        self.files_read += 1;
        let Some(text) = (self.files_read <= MAX_FILES)
            .then(|| read_regular_file(path))
            .flatten()
        else {
            self.unreadable_sources.push(path.display().to_string());
            return;
        };
        for line in text.lines() {
            if !line.trim_start().starts_with('#') {
                self.add(split_words(line), origin);
            }
        }
    }
}

fn read_regular_file(path: &Path) -> Option<String> {
    // Read only regular files, since opening a pipe would block.
    if !path.is_file() {
        return None;
    }
    let mut bytes = Vec::new();
    let mut file = File::open(path).ok()?.take(MAX_FILE_BYTES);
    file.read_to_end(&mut bytes).ok()?;
    (file.limit() > 0).then(|| String::from_utf8_lossy(&bytes).into_owned())
}

/// Expands an `include` pattern whose only wildcard is one `*` in the file name, such as `conf.d/*.conf`. Any other
/// path is returned unchanged, so an unsupported pattern is later reported as an unreadable file.
fn expand_include_pattern(pattern: &Path) -> Vec<PathBuf> {
    let name = pattern.file_name().unwrap_or_default().to_string_lossy();
    let Some((start, end)) = name
        .split_once('*')
        .filter(|(_, end)| !end.contains('*') && !name.contains(['?', '[']))
    else {
        return vec![pattern.to_owned()];
    };
    let Ok(entries) = fs::read_dir(pattern.with_file_name(".")) else {
        return vec![pattern.to_owned()];
    };
    let mut paths: Vec<PathBuf> = entries
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| matches_wildcard(name, start, end))
        // The server ignores a folder such as `.git`, which would count as an unreadable file here.
        .filter(|name| !(name.starts_with('.') && pattern.with_file_name(name).is_dir()))
        .map(|name| pattern.with_file_name(name))
        .collect();
    paths.sort();
    paths
}

/// Whether a file name matches `start*end`. As in the server, `*` does not match the dot that begins a hidden name.
fn matches_wildcard(name: &str, start: &str, end: &str) -> bool {
    (!name.starts_with('.') || start.starts_with('.'))
        && name
            .strip_prefix(start)
            .is_some_and(|rest| rest.ends_with(end))
}

/// Splits a configuration line into words, and removes their quotes. Escape sequences are not decoded, since the values
/// that the module checks normally contain none.
fn split_words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let (word, after) = match rest.strip_prefix(['"', '\'']) {
            Some(quoted) => quoted.split_once(first).unwrap_or((quoted, "")),
            None => rest.split_once(char::is_whitespace).unwrap_or((rest, "")),
        };
        words.push(word.to_owned());
        rest = after.trim_start();
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_keep_a_word_together() {
        assert_eq!(split_words(" a  \"b c\"\t'' 'd"), ["a", "b c", "", "d"]);
    }

    #[test]
    fn include_matches_hidden_files_only_if_the_pattern_begins_with_a_dot() {
        assert!(matches_wildcard(".lock.conf", ".", ".conf"));
        assert!(matches_wildcard(".lock.conf", ".lock", ""));
        assert!(matches_wildcard("lock.conf", "", ".conf"));
        assert!(!matches_wildcard(".lock.conf", "", ".conf"));
        assert!(!matches_wildcard(".conf", ".", ".conf"));
    }

    #[test]
    fn last_option_wins_whether_spelled_replicas_or_slaves() {
        let words = [
            "redis-server",
            "--min-replicas-max-lag",
            "3",
            "--MIN-slaves-max-lag 4",
        ];
        let startup = StartupConfig::from_file_and_arguments("", &words.map(str::to_owned));
        assert_eq!(startup.value("min-replicas-max-lag"), Some("4"));
        assert_eq!(startup.value("port"), None);
    }
}
