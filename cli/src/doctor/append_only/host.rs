//! Inspects this host's server processes through `/proc`, because no Redis command shows which other servers use the
//! same data directory.

use crate::connect::Node;
use crate::deployment::Info;
use std::ffi::OsStr;
use std::fs;
use std::net::UdpSocket;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

pub(super) struct Process {
    pub(super) id: u32,
}

/// An append-only file that a process has open.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct OpenFile {
    /// The relative path `appenddirname/appendfilename`.
    pub(super) name: PathBuf,
    pub(super) is_deleted: bool,
}

/// Whether the server's address belongs to this host: it is a Unix socket, or we can bind a socket to its IP address.
pub(super) fn is_local(node: &Node) -> bool {
    node.address()
        .is_none_or(|address| UdpSocket::bind((address.host.as_str(), 0)).is_ok())
}

impl Process {
    /// The server's process, if it runs on this host and we may inspect it.
    pub(super) fn of(node: &Node, info: &Info) -> Option<Self> {
        let process = Self {
            id: info.field("process_id").parse().ok()?,
        };
        // Check that this process runs the server's executable. If the server is behind a tunnel or in a container, its
        // process id may belong to an unrelated process here.
        let is_server = process.runs(Path::new(info.field("executable")));
        (is_server && is_local(node) && process.folder().is_some()).then_some(process)
    }

    /// Whether this process appears to run `executable`: its title or its memory maps mention the file name. Either
    /// match is enough, since the title may be customised and the executable may have been replaced.
    fn runs(&self, executable: &Path) -> bool {
        let mentions = |entry, path: &Path| {
            let name = path.file_name().and_then(OsStr::to_str);
            name.is_some_and(|name| self.read(entry).contains(name))
        };
        mentions("cmdline", executable)
            || fs::canonicalize(executable).is_ok_and(|path| mentions("maps", &path))
    }

    fn is_sentinel(&self) -> bool {
        let title = self.read("cmdline");
        title.contains("[sentinel]") || title.contains("--sentinel")
    }

    fn path(&self, entry: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/{entry}", self.id))
    }

    /// Reads `/proc/PID/entry`. Returns an empty string on failure, as when the process has exited.
    fn read(&self, entry: &str) -> String {
        fs::read_to_string(self.path(entry)).unwrap_or_default()
    }

    /// Reads a file by a path that is absolute, or relative to the server's `dir`.
    pub(super) fn read_file(&self, path: &str) -> Option<String> {
        let path = Some(self.path("cwd").join(path)).filter(|path| path.is_file())?;
        Some(String::from_utf8_lossy(&fs::read(path).ok()?).into_owned())
    }

    /// Identifies the server's `dir` by device and inode, since the same path can name different directories in
    /// different containers.
    fn folder(&self) -> Option<(u64, u64)> {
        let metadata = fs::metadata(self.path("cwd")).ok()?;
        Some((metadata.dev(), metadata.ino()))
    }

    /// Looks for other servers with the same `dir`, among the processes that we may inspect. Sentinels and this
    /// server's forked children are excluded.
    pub(super) fn neighbours(&self) -> Vec<Self> {
        let folder = self.folder();
        let own_name = self.read("comm");
        let names = [own_name.trim(), "redis-server", "valkey-server"];
        let parent_line = format!("\nPPid:\t{}\n", self.id);
        let is_fork = |other: &Self| {
            let status = other.read("status");
            status.is_empty() || status.contains(&parent_line)
        };
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
            .map(|id| Self { id })
            .filter(|other| other.id != self.id && other.folder() == folder)
            .filter(|other| names.contains(&other.read("comm").trim()))
            .filter(|other| !is_fork(other) && !other.is_sentinel())
            .collect()
    }

    /// Returns the append-only file that the process has open. Prefers a file that is not deleted, since the previous
    /// one can stay open for a moment after a rewrite.
    pub(super) fn append_only_file(&self) -> Option<OpenFile> {
        let descriptors = fs::read_dir(self.path("fd")).ok()?.flatten();
        descriptors
            .filter_map(|entry| OpenFile::parse(&fs::read_link(entry.path()).ok()?))
            .min_by_key(|file| file.is_deleted)
    }
}

impl OpenFile {
    /// Parses the path of an open file. Returns `None` unless it is an incremental append-only file: `NAME.7.incr.aof`,
    /// or `temp-NAME.incr` during the first rewrite.
    fn parse(path: &Path) -> Option<Self> {
        let shown = path.file_name()?.to_str()?;
        let file = shown.trim_end_matches(" (deleted)");
        let name = match file.strip_suffix(".incr.aof") {
            Some(numbered) => numbered.rsplit_once('.')?.0,
            None => file.strip_prefix("temp-")?.strip_suffix(".incr")?,
        };
        Some(Self {
            name: Path::new(path.parent()?.file_name()?).join(name),
            is_deleted: file != shown,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_generation_of_a_file_has_the_same_name() {
        for (path, is_deleted) in [
            ("/data/aof/a.aof.1.incr.aof", Some(false)),
            ("/data/aof/a.aof.12.incr.aof (deleted)", Some(true)),
            ("/data/aof/temp-a.aof.incr", Some(false)),
            ("/data/aof/a.aof.1.base.rdb", None),
            ("socket:[17]", None),
        ] {
            let name = PathBuf::from("aof/a.aof");
            let expected = is_deleted.map(|is_deleted| OpenFile { name, is_deleted });
            assert_eq!(OpenFile::parse(Path::new(path)), expected, "{path}");
        }
    }
}
