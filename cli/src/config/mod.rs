//! Reads the configuration that a server would have after its next start, in the same way as the server: from its main
//! file, the included files, its command line, and its ACL file.

pub(crate) mod users;
pub(crate) mod words;

use crate::connect::{Address, Node};
use crate::deployment::Info;
use crate::host::{Process, is_same_file};
use crate::text::shown;
use std::ffi::OsStr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};
use words::Word;

/// The limit on `include` directives, which stops a cycle of includes. It is far above the needs of any real
/// configuration.
const MAX_INCLUDES: usize = 200;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The file that the server is started with, and that `CONFIG REWRITE` changes.
    MainFile,
    IncludedFile,
    AclFile,
    CommandLine,
}

pub(crate) struct File {
    pub(crate) path: PathBuf,
    pub(crate) bytes: Vec<u8>,
    pub(crate) origin: Origin,
}

/// One line of a file, or one option of the command line.
pub(crate) struct Directive {
    /// The name in lower case. If a setting has two names, this is the one that [`usual_name`] returns.
    pub(crate) name: String,
    pub(crate) values: Vec<Word>,
    pub(crate) origin: Origin,
    /// The index in [`Config::files`], and the line's position in that file, including its newline. `None` for the
    /// command line.
    pub(crate) line: Option<(usize, Range<usize>)>,
}

pub(crate) struct Config {
    /// The file that the server is started with.
    pub(crate) path: PathBuf,
    /// The files that were read. A file that is included several times is listed once.
    pub(crate) files: Vec<File>,
    /// The directives in the order in which the server applies them, with each `include` expanded in place.
    directives: Vec<Directive>,
    /// The server's working directory once it has applied its `dir` lines.
    pub(crate) dir: PathBuf,
    /// The files and lines that could not be read, each with the reason. No message quotes a line, since lines can
    /// have passwords.
    pub(crate) faults: Vec<String>,
    /// The running server's working directory. If the directory in which the server was started is unknown, this
    /// replaces any relative `dir`.
    known_dir: Option<PathBuf>,
    /// The folder and the command line with which the server is started.
    start: PathBuf,
    arguments: Vec<String>,
    /// The function that expands the wildcards of an `include`.
    expand: Expand,
    includes: usize,
}

type Expand = fn(&Path, &str) -> Vec<PathBuf>;

impl Config {
    /// Reads the configuration of a server that is started in the folder `start`, with the command line `arguments`.
    pub(crate) fn read(path: &Path, start: &Path, arguments: &[String]) -> Self {
        Self::read_from(path, start, None, arguments, matching)
    }

    /// Reads the configuration again, with the hidden files that a pattern such as `.*.conf` includes. Only warnings
    /// use those files, so that exit statuses and edits do not depend on them.
    pub(crate) fn with_hidden_files(&self) -> Self {
        let dir = self.known_dir.as_deref();
        Self::read_from(
            &self.path,
            &self.start,
            dir,
            &self.arguments,
            matching_with_hidden,
        )
    }

    fn read_from(
        path: &Path,
        start: &Path,
        known_dir: Option<&Path>,
        arguments: &[String],
        expand: Expand,
    ) -> Self {
        let mut config = Self {
            path: path.to_owned(),
            files: Vec::new(),
            directives: Vec::new(),
            dir: start.to_owned(),
            faults: Vec::new(),
            known_dir: known_dir.map(Path::to_owned),
            start: start.to_owned(),
            arguments: arguments.to_vec(),
            expand,
            includes: 0,
        };
        config.add_file(path, Origin::MainFile);
        config.add_options(arguments);
        if let Some(dir) = known_dir.filter(|_| config.last("dir").is_none()) {
            dir.clone_into(&mut config.dir);
        }
        if let Some(acl_file) = config.path_of("aclfile") {
            config.add_file(&acl_file, Origin::AclFile);
        }
        config
    }

    /// Like [`Self::read`], for a server whose starting directory is unknown. First assumes `dir`, the working
    /// directory of the running server. If that gives faults, or `dir` is `None`, assumes the directory that contains
    /// `path`.
    pub(crate) fn read_guessing(path: &Path, dir: Option<&Path>, arguments: &[String]) -> Self {
        let from = |start| Self::read_from(path, start, dir, arguments, matching);
        let from_dir = dir.map(from).filter(|config| config.faults.is_empty());
        from_dir.unwrap_or_else(|| from(path.parent().unwrap_or(path)))
    }

    /// Reads the configuration of a running server. `None` if it has no file, or if we may not inspect its process.
    pub(crate) fn of(node: &Node, info: &Info) -> Option<Self> {
        let process = Process::of(node, info)?;
        let file = Some(info.field("config_file")).filter(|file| !file.is_empty())?;
        let dir = process.dir();
        let mut arguments = process.arguments();
        // Pass the actual working directory as `--dir`. The server's command line may have had that option, which
        // overrides the file's `dir`, but the process title hides it.
        if let Some(dir) = dir.as_deref().and_then(Path::to_str) {
            arguments.extend(["--dir".to_owned(), dir.to_owned()]);
        }
        let file = Path::new(file);
        Some(Self::read_guessing(file, dir.as_deref(), &arguments))
    }

    pub(crate) fn directives(&self) -> &[Directive] {
        &self.directives
    }

    pub(crate) fn all<'c>(&'c self, name: &'c str) -> impl Iterator<Item = &'c Directive> {
        self.directives.iter().filter(move |line| line.name == name)
    }

    /// Returns the last directive for the setting `name`, which is the one that takes effect.
    pub(crate) fn last(&self, name: &str) -> Option<&Directive> {
        self.directives.iter().rfind(|line| line.name == name)
    }

    pub(crate) fn word(&self, name: &str) -> Option<&Word> {
        self.last(name)?.values.first()
    }

    /// The first value of a setting, or `default` if no directive has it.
    pub(crate) fn value_or(&self, name: &str, default: &str) -> String {
        self.word(name)
            .map_or(default.into(), Word::text)
            .into_owned()
    }

    /// Whether the setting has this value, in any letter case.
    pub(crate) fn has(&self, name: &str, value: &str) -> bool {
        self.value_or(name, "").eq_ignore_ascii_case(value)
    }

    /// The port that the module puts into the names of its files. `None` if the server has only a Unix socket.
    pub(crate) fn port(&self) -> Option<String> {
        let ports = [("port", "6379"), ("tls-port", "0")];
        let ports = ports.map(|(name, default)| self.value_or(name, default));
        ports.into_iter().find(|port| port != "0")
    }

    /// The file that a setting names. `None` if the setting is absent or empty.
    pub(crate) fn path_of(&self, name: &str) -> Option<PathBuf> {
        let word = self.word(name).filter(|word| !word.bytes.is_empty())?;
        Some(self.dir.join(word.path()))
    }

    /// The primary that the server would replicate from after a start. `replicaof no one` has no port, and so gives
    /// `None`.
    pub(crate) fn primary(&self) -> Option<Address> {
        let words: Vec<_> = self
            .last("replicaof")?
            .values
            .iter()
            .map(Word::text)
            .collect();
        let line = words.join(" ");
        let (host, port) = line.split_once(' ')?;
        Address::new(host, port)
    }

    /// Whether the server takes snapshots. It does unless the last `save` line is empty.
    pub(crate) fn has_snapshots(&self) -> bool {
        !self.value_or("save", "default").is_empty()
    }

    /// The manifest of the append-only file.
    pub(crate) fn manifest(&self) -> PathBuf {
        let folder = self
            .dir
            .join(self.value_or("appenddirname", "appendonlydir"));
        folder.join(self.value_or("appendfilename", "appendonly.aof") + ".manifest")
    }

    /// The existing file that the server would load with `appendonly yes`: the manifest, or else a single append-only
    /// file in the format of Redis 6.
    pub(crate) fn append_only_file(&self) -> Option<PathBuf> {
        let single = self
            .dir
            .join(self.value_or("appendfilename", "appendonly.aof"));
        [self.manifest(), single]
            .into_iter()
            .find(|path| path.is_file())
    }

    pub(crate) fn snapshot(&self) -> PathBuf {
        self.dir.join(self.value_or("dbfilename", "dump.rdb"))
    }

    /// The name that `rename-command` gives a command. It is empty if the command is disabled.
    pub(crate) fn new_name(&self, command: &str) -> Option<&[u8]> {
        self.all("rename-command")
            .find_map(|line| match line.values.as_slice() {
                [old, new] if old.text().eq_ignore_ascii_case(command) => {
                    Some(new.bytes.as_slice())
                }
                _ => None,
            })
    }

    pub(crate) fn hides(&self, command: &str) -> bool {
        self.new_name(command).is_some()
    }

    /// Names the source of a directive for a message, as "in FILE" or "on the command line".
    pub(crate) fn place(&self, directive: &Directive) -> String {
        let file = directive
            .line
            .as_ref()
            .and_then(|(index, _)| self.files.get(*index));
        file.map_or("on the command line".to_owned(), |file| {
            format!("in {}", shown(&file.path))
        })
    }

    fn add_options(&mut self, arguments: &[String]) {
        for option in arguments.chunk_by(|_, next| !next.starts_with("--")) {
            if let [first, values @ ..] = option
                && let Some(first) = first.strip_prefix("--")
            {
                let mut line = first.to_owned();
                for value in values {
                    line = format!("{line} {}", words::quote(value.as_bytes()));
                }
                // A bare `--save` is short for `--save ""`.
                if line == "save" {
                    line += " \"\"";
                }
                self.add(
                    words::split(line.as_bytes()).unwrap_or_default(),
                    Origin::CommandLine,
                    None,
                );
            }
        }
    }

    fn add_file(&mut self, path: &Path, origin: Origin) {
        let bytes = match read_regular(path) {
            Ok(bytes) => bytes,
            Err(error) => return self.faults.push(format!("{}: {error}", shown(path))),
        };
        let known = self
            .files
            .iter()
            .position(|file| is_same_file(&file.path, path));
        let index = known.unwrap_or_else(|| {
            let (path, bytes) = (path.to_owned(), bytes.clone());
            self.files.push(File {
                path,
                bytes,
                origin,
            });
            self.files.len() - 1
        });
        let mut start = 0;
        for (number, line) in (1_usize..).zip(lines(&bytes)) {
            let span = start..start + line.len();
            start = span.end;
            let words = match origin {
                _ if is_comment(line) => continue,
                Origin::AclFile => Some(words::split_at_spaces(line)),
                _ => words::split(line),
            };
            match words {
                Some(words) => self.add(words, origin, Some((index, span))),
                None => self.faults.push(format!(
                    "{}: line {number} has unbalanced quotes",
                    shown(path)
                )),
            }
        }
    }

    fn add(&mut self, mut values: Vec<Word>, origin: Origin, line: Option<(usize, Range<usize>)>) {
        if values.is_empty() {
            return;
        }
        let name = usual_name(&values.remove(0).text());
        match (name.as_str(), values.first()) {
            ("include", Some(pattern)) => self.include(pattern),
            // The server changes its directory at once, which affects the relative paths of later includes.
            ("dir", Some(dir)) => {
                let known = self.known_dir.clone().filter(|_| dir.path().is_relative());
                self.dir =
                    known.unwrap_or_else(|| self.dir.join(dir.path()).components().collect());
            }
            _ => {}
        }
        self.directives.push(Directive {
            name,
            values,
            origin,
            line,
        });
    }

    fn include(&mut self, pattern: &Word) {
        self.includes += 1;
        if self.includes == MAX_INCLUDES {
            self.faults
                .push(format!("{} includes itself", shown(pattern.path())));
        }
        if self.includes >= MAX_INCLUDES {
            return;
        }
        if !pattern.text().contains(['*', '?', '[']) {
            return self.add_file(&self.dir.join(pattern.path()), Origin::IncludedFile);
        }
        let paths = (self.expand)(&self.dir, &pattern.text());
        for pair in paths.windows(2) {
            if let [first, second] = pair
                && run_together(first, second)
            {
                self.faults.push(format!(
                    "{} lacks its last newline, so the server joins its last line with the first of {}",
                    shown(first),
                    shown(second)
                ));
            }
        }
        for path in paths.iter().filter(|path| !path.is_dir()) {
            self.add_file(path, Origin::IncludedFile);
        }
    }
}

/// Lists the files that a shell pattern matches, in the server's order. A relative pattern starts at `folder`.
pub(crate) fn matching(folder: &Path, pattern: &str) -> Vec<PathBuf> {
    let pattern = Path::new(&glob::Pattern::escape(&folder.to_string_lossy())).join(pattern);
    let options = glob::MatchOptions {
        require_literal_leading_dot: true,
        ..glob::MatchOptions::new()
    };
    let paths = glob::glob_with(&pattern.to_string_lossy(), options);
    paths.into_iter().flatten().flatten().collect()
}

/// Like [`matching`], but a part of the pattern that begins with a dot also matches hidden names, as in the server.
fn matching_with_hidden(folder: &Path, pattern: &str) -> Vec<PathBuf> {
    let pattern = Path::new(&glob::Pattern::escape(&folder.to_string_lossy())).join(pattern);
    // With `require_literal_leading_dot`, glob 0.3 skips hidden names even if the pattern has that dot.
    let paths = glob::glob(&pattern.to_string_lossy());
    let is_hidden = |name: &OsStr| name.as_encoded_bytes().starts_with(b".");
    let is_asked_for = |path: &PathBuf| {
        let mut parts = path.iter().rev().zip(pattern.iter().rev());
        parts.all(|(name, part)| !is_hidden(name) || is_hidden(part))
    };
    paths
        .into_iter()
        .flatten()
        .flatten()
        .filter(is_asked_for)
        // The server ignores a folder such as `.git`.
        .filter(|path| !path.is_dir())
        .collect()
}

pub(crate) fn lines(bytes: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    bytes.split_inclusive(|byte| *byte == b'\n')
}

fn is_comment(line: &[u8]) -> bool {
    line.trim_ascii_start().starts_with(b"#")
}

/// Whether a directive is changed or lost because `first` lacks a final newline. The server concatenates the files that
/// match one `include` wildcard, which joins the last line of `first` to the first line of `second`.
fn run_together(first: &Path, second: &Path) -> bool {
    let [first, second] = [first, second].map(|path| read_regular(path).unwrap_or_default());
    let last = lines(&first)
        .next_back()
        .filter(|line| !line.ends_with(b"\n"));
    last.zip(lines(&second).next()).is_some_and(|(last, next)| {
        let is_blank = |line: &[u8]| line.trim_ascii().is_empty();
        !(is_blank(last) || is_blank(next) || is_comment(last) && is_comment(next))
    })
}

/// Reads only regular files, since opening a pipe would block.
fn read_regular(path: &Path) -> io::Result<Vec<u8>> {
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    fs::read(path)
}

/// Lower-cases a setting's name. If the setting has two names, returns the one that all supported servers know.
fn usual_name(name: &str) -> String {
    match name.to_lowercase().as_str() {
        "primaryauth" => "masterauth".to_owned(),
        "primaryuser" => "masteruser".to_owned(),
        name => name.replace("slave", "replica"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(files: &[(&str, &str)], arguments: &[&str]) -> (Config, tempfile::TempDir) {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let arguments: Vec<String> = arguments.iter().map(|word| (*word).to_owned()).collect();
        (
            Config::read(&folder.path().join("main"), folder.path(), &arguments),
            folder,
        )
    }

    #[test]
    fn the_last_directive_wins_across_files_and_the_command_line() {
        let files = [
            (
                "main",
                "port 1\r\ntimeout 1\r\n'DIR' data\r\ninclude d/*\r\n # port 9\r\nSlaveOf a 1",
            ),
            ("data/d/1", "port 2\ninclude nested\n"),
            ("data/d/2", "timeout 3"),
            ("data/d/.backup", "port 8\n"),
            ("data/nested", "hz 4\ntimeout 4\n"),
        ];
        let (config, _folder) = read(
            &files,
            &[
                "redis-server",
                "main",
                "--hz",
                "5",
                "--save",
                "--maxclients 6",
            ],
        );
        assert_eq!(config.faults, [""; 0]);
        let values = ["port", "timeout", "hz", "replicaof", "maxclients"]
            .map(|name| config.value_or(name, ""));
        assert_eq!(values, ["2", "3", "5", "a", "6"]);
        assert!(!config.has_snapshots());
    }

    #[test]
    fn hidden_files_are_included_only_by_a_pattern_with_their_dot() {
        for (line, ports) in [
            ("include d/*", "2"),
            ("include d/.*", "1"),
            ("include ./d/.?", "1"),
            ("include */b", "2"),
            ("include .d*/b", "3"),
        ] {
            let files = [
                ("main", line),
                ("d/.a", "port 1\n"),
                ("d/b", "port 2\n"),
                ("d/.g/c", "port 4\n"),
                (".d/b", "port 3\n"),
            ];
            let (config, _folder) = read(&files, &[]);
            let config = config.with_hidden_files();
            assert!(config.faults.is_empty(), "{:?}", config.faults);
            let words = config.all("port").flat_map(|line| &line.values);
            assert_eq!(words.map(Word::text).collect::<String>(), ports, "{line}");
        }
    }

    #[test]
    fn relative_dir_resolves_to_the_running_servers_directory() {
        let files = [
            ("main", "dir ./data\naclfile users"),
            ("elsewhere/data/users", "user default off"),
        ];
        let (_, folder) = read(&files, &[]);
        let dir = folder.path().join("elsewhere/data");
        let config = Config::read_guessing(&folder.path().join("main"), Some(&dir), &[]);
        assert_eq!(config.value_or("user", ""), "default");
    }

    #[test]
    fn broken_includes_and_unbalanced_quotes_are_reported_as_faults() {
        for (files, expected) in [
            (&[("main", "include gone")][..], "No such file"),
            (
                &[("main", "\nrequirepass 'secret")],
                "line 2 has unbalanced quotes",
            ),
            (&[("main", "include main")], "includes itself"),
            (
                &[
                    ("main", "include d/*"),
                    ("d/1", "# end"),
                    ("d/2", "port 1\n"),
                ],
                "lacks its last newline",
            ),
        ] {
            let faults = read(files, &[]).0.faults.concat();
            assert!(
                faults.contains(expected) && !faults.contains("secret"),
                "{faults}"
            );
        }
    }
}
