//! The Redis and Valkey versions in `tools/servers.toml`, and the differences between them that matter to tests.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use crate::paths::root;

// This generated file defines `LISTED`: the name and the `role` field of each entry in `tools/servers.toml`.
include!(concat!(env!("OUT_DIR"), "/servers.rs"));

const NO_SERVER_ADVICE: &str =
    "run `make test`, which can use the system's server, or `make servers`, which needs micromamba";

/// The name (such as `redis-8.8.0`) and the path of the server executable in `REDIS_LOCK_SERVER`, if that is set.
static BY_PATH: LazyLock<Option<(String, PathBuf)>> = LazyLock::new(|| {
    let program = PathBuf::from(env::var_os("REDIS_LOCK_SERVER")?);
    let output = Command::new(&program).arg("--version").output();
    let output = output.expect("the program that REDIS_LOCK_SERVER names");
    let banner = String::from_utf8_lossy(&output.stdout);
    let product = if banner.starts_with("Redis") {
        "redis"
    } else {
        "valkey"
    };
    let version = banner.split(' ').find_map(|word| word.strip_prefix("v="));
    let version = version.expect("a version from REDIS_LOCK_SERVER");
    Some((format!("{product}-{version}"), program))
});

/// A version of Redis or Valkey that tests run on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flavour {
    name: &'static str,
    is_listed: bool,
}

impl Flavour {
    fn listed() -> impl Iterator<Item = (Self, &'static str)> {
        let is_listed = true;
        LISTED
            .iter()
            .map(move |&(name, role)| (Self { name, is_listed }, role))
    }

    /// Returns the first server in `tools/servers.toml` that belongs to `series`, such as `valkey-9.1`.
    pub fn named(series: &str) -> Self {
        let found = Self::listed().find(|(flavour, _)| flavour.is(series));
        found
            .unwrap_or_else(|| panic!("tools/servers.toml has no {series}"))
            .0
    }

    /// The server that `REDIS_LOCK_SERVER` names.
    pub fn by_path() -> Option<Self> {
        let (name, _) = BY_PATH.as_ref()?;
        Some(Self {
            name,
            is_listed: false,
        })
    }

    /// Returns the supported, non-optional servers that are installed. Also includes the server in `REDIS_LOCK_SERVER`,
    /// if that is set.
    pub fn all() -> Vec<Self> {
        let by_path = Self::by_path();
        let all: Vec<Self> = Self::listed()
            .filter_map(|(flavour, role)| matches!(role, "quick" | "full").then_some(flavour))
            .filter(|flavour| find_server(&servers(), flavour.name).is_ok())
            .filter(|flavour| by_path.is_none_or(|other| other.name != flavour.name))
            .chain(by_path)
            .collect();
        assert!(!all.is_empty(), "no server: {NO_SERVER_ADVICE}");
        all
    }

    /// The product and its version, such as `redis-8.8.0`.
    pub fn name(self) -> &'static str {
        self.name
    }

    /// Whether this server's version belongs to `series`, such as `redis-7` or `redis-7.0`.
    pub fn is(self, series: &str) -> bool {
        let rest = self.name.strip_prefix(series);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '.']))
    }

    /// Whether this server is the same product as `oldest` (such as `redis-8.4`), in that version or a newer one.
    pub fn at_least(self, oldest: &str) -> bool {
        let ((product, version), (wanted, oldest)) = (parse(self.name), parse(oldest));
        product == wanted && version >= oldest
    }

    /// Whether this server is Redis rather than Valkey.
    pub fn is_redis(self) -> bool {
        self.is("redis")
    }

    /// Whether this server has at least the module API of Redis 7.2. Every Valkey version does.
    pub fn at_least_7_2(self) -> bool {
        !self.is_redis() || self.at_least("redis-7.2")
    }

    /// Whether this server lets modules add ACL categories, and so has the `@lock` category.
    pub fn has_lock_category(self) -> bool {
        !self.is_redis() || self.at_least("redis-7.4")
    }

    /// Returns the command that lists the members of the ACL category `@lock`. Redis 7.4 needs `COMMAND LIST`, because
    /// `ACL CAT` omits module commands before Redis 8.
    pub fn list_lock_category(self) -> &'static str {
        if self.is("redis-7.4") {
            "COMMAND LIST FILTERBY ACLCAT lock"
        } else {
            "ACL CAT lock"
        }
    }

    /// Whether this server has the bug valkey#4024: notifying a module of a keyspace event switches the current client
    /// to that event's database. To avoid the bug, the module subscribes to fewer events on these servers. It then sees
    /// removals, overwrites and sorted-set events, but not TTL changes.
    pub fn misleads_clients(self) -> bool {
        self.at_least("valkey-8.1") && !self.at_least("valkey-9.1.2")
    }

    /// Whether a module can block a client that has subscribed to a channel with RESP3.
    pub fn blocks_subscribers(self) -> bool {
        self.is_redis()
            || self.at_least("valkey-9.1.4")
            || (self.is("valkey-9.0") && self.at_least("valkey-9.0.8"))
            || (self.is("valkey-8.1") && self.at_least("valkey-8.1.12"))
    }

    /// Whether this server's I/O threads can send a reply before its write is in the AOF, despite `appendfsync always`.
    pub fn io_threads_reply_before_sync(self) -> bool {
        self.at_least("redis-8.2") || self.at_least("valkey-9.1")
    }

    /// How many milliseconds the server's clock may be ahead of the machine's. Valkey 9.1 samples the wall clock once
    /// per millisecond and extrapolates with the monotonic clock. If it is preempted between the two reads, it runs
    /// ahead until the next sample.
    pub fn clock_ahead_ms(self) -> i64 {
        i64::from(self.at_least("valkey-9.1"))
    }

    /// The number of requests that a test should send to this server. `REDIS_LOCK_OPERATIONS` overrides `default`, for
    /// all servers or per server, as in `100000 valkey-9.1=1000000`.
    pub fn operations(self, default: usize) -> usize {
        let wanted = env::var("REDIS_LOCK_OPERATIONS").unwrap_or_default();
        let (mut of_all, mut of_this) = (default, None);
        for word in wanted.split_ascii_whitespace() {
            let (server, count) = word.split_once('=').unwrap_or(("", word));
            let count = count.parse().expect("numbers in REDIS_LOCK_OPERATIONS");
            if server.is_empty() {
                of_all = count;
            } else if self.is(server) {
                of_this = Some(count);
            }
        }
        of_this.unwrap_or(of_all)
    }

    /// The server's executable. Panics if it is not installed, so that no test is skipped silently.
    pub fn binary(self) -> PathBuf {
        if let Some((_, program)) = BY_PATH.as_ref().filter(|_| !self.is_listed) {
            return program.clone();
        }
        find_server(&servers(), self.name()).unwrap_or_else(|missing| panic!("{missing}"))
    }
}

/// Returns the executable of the server `name` in the directory `servers`, or an error that says how to install it.
pub fn find_server(servers: &Path, name: &str) -> Result<PathBuf, String> {
    let binary = servers.join(name).join("server");
    if binary.is_file() {
        Ok(binary)
    } else {
        Err(format!(
            "no server at {}: {NO_SERVER_ADVICE}",
            binary.display()
        ))
    }
}

/// The directory that holds the downloaded Redis and Valkey servers.
fn servers() -> PathBuf {
    env::var_os("REDIS_LOCK_SERVERS").map_or_else(|| root().join(".servers"), PathBuf::from)
}

/// Splits a name such as `redis-8.4` into the product and the parts of the version number.
fn parse(name: &str) -> (&str, Vec<u32>) {
    let (product, version) = name.split_once('-').expect("product-version");
    let numbers = version
        .split('.')
        .map(|part| part.parse().expect("a version"));
    (product, numbers.collect())
}
