//! The commands that a server sends to its replicas.

use std::io::{self, BufRead, Read};

use super::raw::Raw;
use super::server::Server;
use super::words::Words;

/// The channel on which `until_marker` publishes a message to mark the current end of the replication stream.
const MARKS: &str = "harness.marks";

/// A fake replica that exposes the commands that it receives.
pub struct ReplicationStream {
    connection: Raw,
    /// Numbers the marker messages that `until_marker` publishes, so that each is unique.
    marks: u32,
}

impl ReplicationStream {
    /// Syncs with `server` and discards the snapshot, so that only later commands are seen.
    pub(super) fn of(server: &Server) -> Self {
        let mut connection = server.raw();
        // Use `SYNC` rather than `PSYNC`, so that the server expects no acknowledgements. We do not send
        // `REPLCONF capa eof`, so the RDB file's length is given up front.
        connection.send("SYNC");
        skip_rdb(connection.reader()).expect("a full synchronisation");
        Self {
            connection,
            marks: 0,
        }
    }

    /// Acknowledges the stream up to `offset`.
    pub fn acknowledge(&mut self, offset: u64) {
        self.connection.send(format!("REPLCONF ACK {offset}"));
    }

    /// Waits for the next replicated command, and returns it.
    pub fn read(&mut self) -> Words {
        self.connection.read().to_words()
    }

    /// Returns all replicated commands that have not been read yet, including `SELECT` and `PING`.
    ///
    /// To know where to stop reading, makes the server replicate a marker command that changes no key. The marker is
    /// normally a `PUBLISH`. A cluster does not replicate `PUBLISH`, so the one-node cluster of `REDIS_LOCK_CLUSTER`
    /// uses the `REPLCONF GETACK` that `WAIT` triggers.
    pub fn until_marker(&mut self, server: &Server) -> Vec<Words> {
        self.marks += 1;
        let mut mark = format!("PUBLISH {MARKS} {}", self.marks);
        if server.is_whole_cluster() {
            server.call("WAIT 1000 1");
            "REPLCONF GETACK *".clone_into(&mut mark);
        } else {
            server.call(&mark);
        }
        let mut commands = Vec::new();
        loop {
            let command = self.read();
            if command == mark.as_str() {
                return commands;
            }
            commands.push(command);
        }
    }

    /// Like [`Self::until_marker`], without `SELECT`, `PING`, `REPLCONF` and the `CLIENT SETNAME` of a primary's mark.
    pub fn writes(&mut self, server: &Server) -> Vec<Words> {
        let mut commands = self.until_marker(server);
        commands.retain(|command| {
            let name = command.text(0).to_ascii_uppercase();
            !matches!(name.as_str(), "SELECT" | "PING" | "REPLCONF" | "CLIENT")
        });
        commands
    }
}

/// Reads and discards the RDB file of a full sync.
fn skip_rdb(from: &mut impl BufRead) -> io::Result<()> {
    let mut header = String::new();
    // While the server writes the file, it sends empty lines to show that it is alive.
    while header.trim().is_empty() {
        header.clear();
        if from.read_line(&mut header)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let length = header
        .trim()
        .strip_prefix('$')
        .and_then(|length| length.parse().ok())
        .ok_or_else(|| io::Error::other(format!("not the header of a file: {header:?}")))?;
    io::copy(&mut from.take(length), &mut io::sink())?;
    Ok(())
}
