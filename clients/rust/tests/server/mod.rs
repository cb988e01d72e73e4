//! Starts real servers with the redis-lock module for the tests.

#![allow(dead_code, reason = "each test program uses a part")]

use std::env;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use redis::{Client, cmd};

const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) struct Server {
    port: u16,
    process: Child,
    log_reader: Option<JoinHandle<()>>,
    folder: PathBuf,
}

fn path(variable: &str, default: &str) -> PathBuf {
    let path = env::var_os(variable).map_or_else(|| PathBuf::from(default), PathBuf::from);
    path.canonicalize().expect(variable)
}

fn module() -> PathBuf {
    path("REDIS_LOCK_MODULE", "../../target/release/libredis_lock.so")
}

/// Takes ports in turn from below the kernel's own range. A port from that range could be given out
/// again before a server binds it.
pub(crate) fn free_port() -> u16 {
    const FIRST: u16 = 12_000;
    const COUNT: u16 = 20_000;
    // Start at a random port, so that concurrent test programs rarely try the same ones.
    static NEXT: LazyLock<AtomicU16> =
        LazyLock::new(|| AtomicU16::new(rand::random_range(0..COUNT)));
    (0..COUNT)
        .map(|_| FIRST + NEXT.fetch_add(1, Ordering::Relaxed) % COUNT)
        .find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
        .expect("a free port")
}

fn program() -> PathBuf {
    path("REDIS_LOCK_SERVERS", "../../.servers").join("default/server")
}

/// The major and minor version of the server. Empty for Valkey.
fn redis_version() -> Vec<u32> {
    let output = Command::new(program()).arg("--version").output();
    let banner = String::from_utf8(output.expect("the server is there").stdout).expect("UTF-8");
    let version = banner.strip_prefix("Redis server v=").unwrap_or_default();
    let parts = version.split('.').map_while(|part| part.parse().ok());
    parts.collect()
}

impl Server {
    pub(crate) fn start() -> Self {
        Self::with_module("")
    }

    /// Starts a cluster that consists of one node.
    pub(crate) async fn cluster() -> Self {
        Self::cluster_with("").await
    }

    pub(crate) async fn cluster_with(settings: &str) -> Self {
        let bus = free_port();
        // Redis 8.12 starts no node whose cluster bus lacks TLS, unless it is told to.
        let waiver = if redis_version() >= vec![8, 12] {
            "cluster-bus-port-protected-mode no"
        } else {
            ""
        };
        let server = Self::with_module(&format!(
            "cluster-enabled yes\ncluster-port {bus}\ncluster-announce-ip 127.0.0.1\n{waiver}\n{settings}"
        ));
        server.call::<()>(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
        let info = || server.call::<String>(&["CLUSTER", "INFO"]);
        wait_until("the cluster is up", || info().contains("cluster_state:ok")).await;
        server
    }

    /// Starts a quorum of one server, which is both the coordinator and the only node.
    pub(crate) fn quorum() -> Self {
        let coordinator = module().with_file_name("libredis_quorum.so");
        let server = Self::with_module(&format!(
            "loadmodule \"{}\"\nlock.quorum-max-ttl 60000\nquorum.node-timeout 1500",
            coordinator.display()
        ));
        server.call::<()>(&["LOCK.QUIET", "END"]);
        let address = format!("127.0.0.1:{}", server.port);
        server.call::<()>(&["CONFIG", "SET", "quorum.nodes", &address]);
        server
    }

    /// A URL at which nothing listens.
    pub(crate) fn missing_socket(&self) -> String {
        format!("unix://{}/missing", self.folder.display())
    }

    /// Starts a Sentinel that monitors this server under the name "main".
    pub(crate) fn sentinel(&self) -> Self {
        let settings = format!("sentinel monitor main 127.0.0.1 {} 1", self.port);
        Self::launch(&settings, &["--sentinel"])
    }

    fn with_module(settings: &str) -> Self {
        let module = module();
        let module = module.to_str().expect("a path in UTF-8");
        Self::launch(settings, &["--save", "", "--loadmodule", module])
    }

    fn launch(settings: &str, arguments: &[&str]) -> Self {
        let port = free_port();
        let folder = env::temp_dir().join(format!("redis-lock-{}-{port}", std::process::id()));
        fs::create_dir(&folder).expect("a new folder");
        let settings = format!("bind 127.0.0.1\nport {port}\n{settings}\n");
        fs::write(folder.join("server.conf"), settings).expect("a new file");
        let mut process = Command::new(program())
            .arg("server.conf")
            .args(arguments)
            .current_dir(&folder)
            .stdout(Stdio::piped())
            .spawn()
            .expect("the server is there");
        let log = process.stdout.take().expect("a pipe");
        let server = Self {
            port,
            process,
            log_reader: Some(thread::spawn(|| show_faults(log))),
            folder,
        };
        let deadline = Instant::now() + PATIENCE;
        while server.try_call::<String>(&["PING"]).is_err() {
            assert!(Instant::now() < deadline, "the server does not answer");
            thread::sleep(Duration::from_millis(10));
        }
        server
    }

    pub(crate) fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// Creates an ACL user with all permissions, and returns a URL that logs in as that user.
    pub(crate) fn url_of_new_user(&self, name: &str) -> String {
        self.call::<()>(&["ACL", "SETUSER", name, "on", "nopass", "~*", "&*", "+@all"]);
        format!("redis://{name}:any@127.0.0.1:{}", self.port)
    }

    /// The number of requests in the lock's queue.
    pub(crate) fn waiters(&self, key: &str) -> usize {
        self.try_call::<Vec<redis::Value>>(&["LOCK.QUEUE", key])
            .expect("an array")
            .len()
    }

    pub(crate) fn call<T: redis::FromRedisValue>(&self, arguments: &[&str]) -> T {
        self.try_call(arguments).expect("a reply")
    }

    fn try_call<T: redis::FromRedisValue>(&self, words: &[&str]) -> redis::RedisResult<T> {
        let mut connection = Client::open(self.url())?.get_connection()?;
        cmd(words[0]).arg(&words[1..]).query(&mut connection)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = self.log_reader.take().map(JoinHandle::join);
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Prints the first lines of a crash report, and the module's line for each panic that it caught.
/// It does so at once, because a test may wait for ever for a server that has crashed.
fn show_faults(log: ChildStdout) {
    let mut left = 0_u8;
    for line in BufReader::new(log).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        if line.contains("BUG REPORT START") {
            left = 20;
        }
        if left > 0 || line.contains("a bug, the command is given up") {
            // The test harness would hold back what `eprintln!` prints.
            let _ = writeln!(io::stderr(), "{line}");
        }
        left = left.saturating_sub(1);
    }
}

pub(crate) async fn wait_until(what: &str, is_so: impl Fn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_so() {
        assert!(Instant::now() < deadline, "it did not happen: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
