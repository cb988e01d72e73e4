//! Snapshots of a server's data, for comparing two servers or two points in time.

use std::collections::BTreeMap;
use std::fmt;

use super::raw::Raw;
use super::reply::Reply;
use super::server::Server;
use super::words::Words;

/// Every key of every database with its type, its value and the time at which it expires.
#[derive(Clone, PartialEq, Eq)]
pub struct Snapshot(BTreeMap<(u32, Vec<u8>), Entry>);

/// What is stored at a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The type, as `TYPE` names it.
    pub kind: String,
    /// The value or its elements, sorted if they have no order. Types that the harness cannot read, such as streams,
    /// are represented by their `DUMP` payload.
    pub value: Words,
    /// The expiry time in Unix milliseconds, or -1 for none.
    pub expires: i64,
}

impl Snapshot {
    /// Reads all keys of `server`. The read is not atomic.
    pub(super) fn of(server: &Server) -> Self {
        Self::read(&mut server.raw())
    }

    /// Reads all keys of the server behind a connection.
    pub(super) fn read(connection: &mut Raw) -> Self {
        let mut entries = BTreeMap::new();
        let databases = connection.call("INFO keyspace").as_text().to_owned();
        for line in databases.lines() {
            let Some((number, _)) = line
                .strip_prefix("db")
                .and_then(|line| line.split_once(':'))
            else {
                continue;
            };
            let number: u32 = number.parse().unwrap();
            assert_eq!(connection.call(format!("SELECT {number}")), "OK");
            for key in connection.call("KEYS *").to_words().0 {
                if let Some(entry) = Entry::read(connection, &key) {
                    entries.insert((number, key), entry);
                }
            }
        }
        Self(entries)
    }

    /// What is stored at a key of a database.
    pub fn get(&self, database: u32, key: impl AsRef<[u8]>) -> Option<&Entry> {
        self.0.get(&(database, key.as_ref().to_vec()))
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.0.len()
    }
}

impl Entry {
    /// Reads what is stored at `key`, in the database that the connection has selected.
    fn read(connection: &mut Raw, key: &[u8]) -> Option<Self> {
        let kind = connection.call(("TYPE", key)).as_text().to_owned();
        let expires = connection.call(("PEXPIRETIME", key)).as_int();
        let value = match kind.as_str() {
            "string" => connection.call(("GET", key)),
            "hash" => connection.call(("HGETALL", key)),
            "list" => connection.call(("LRANGE", key, 0, -1)),
            "set" => connection.call(("SMEMBERS", key)),
            "zset" => connection.call(("ZRANGE", key, 0, -1, "WITHSCORES")),
            "vectorset" => vectors(connection, key),
            _ => connection.call(("DUMP", key)),
        };
        let value = match value {
            Reply::Bulk(bytes) => Words(vec![bytes]),
            Reply::Array(_) => value.to_words(),
            // The key expired or was changed while it was being read.
            _ => return None,
        };
        let value = match kind.as_str() {
            "hash" | "vectorset" => sorted(&value, 2),
            "set" => sorted(&value, 1),
            _ => value,
        };
        Some(Self {
            kind,
            value,
            expires,
        })
    }
}

/// Returns each element of the vector set `key`, followed by its vector.
///
/// `DUMP` cannot be used to compare vector sets. Its output includes a search graph that each server builds randomly,
/// so equal sets can have different dumps.
fn vectors(connection: &mut Raw, key: &[u8]) -> Reply {
    let count = connection.call(("VCARD", key)).as_int();
    let mut words = Vec::new();
    for element in connection.call(("VRANDMEMBER", key, count)).to_words().0 {
        let vector = connection.call(("VEMB", key, &element[..])).to_words().0;
        words.extend([element, vector.join(&b' ')].map(Reply::Bulk));
    }
    Reply::Array(words)
}

/// Splits `words` into groups of `size`, such as field-value pairs, and sorts the groups.
fn sorted(words: &Words, size: usize) -> Words {
    let mut groups: Vec<&[Vec<u8>]> = words.chunks(size).collect();
    groups.sort();
    Words(groups.concat())
}

impl fmt::Debug for Snapshot {
    /// One line per key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for ((database, key), entry) in &self.0 {
            let Entry {
                kind,
                value,
                expires,
            } = entry;
            writeln!(
                f,
                "db{database} {}: {kind} {value:?} expires {expires}",
                key.escape_ascii()
            )?;
        }
        Ok(())
    }
}
