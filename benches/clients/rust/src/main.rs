//! Runs rounds with the Rust libraries. `../workers.py` describes the input and the output.

use std::collections::HashMap;
use std::error::Error;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Sender};
use std::time::Duration;
use std::{io, thread};

use redis::aio::ConnectionManager;
use redis::{Client, cmd};
use redis_lock_client::{Lock, Locks};
use rslock::LockManager;
use rustix::time::{ClockId, clock_gettime};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

/// For the locks that have no default lease.
const LEASE_MS: u64 = 30_000;
const QUORUM_TTL: Duration = Duration::from_secs(6);

static REQUEST_IDS: AtomicU64 = AtomicU64::new(0);

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[derive(Clone)]
enum Library {
    Package(Locks),
    Quorum(Locks),
    Bare(ConnectionManager),
    Rslock(LockManager),
}

impl Library {
    async fn open(name: &str, port: &str) -> Result<Self> {
        let url = format!("redis://127.0.0.1:{port}");
        match name {
            "redis-lock" => {
                let client = Client::open(url)?;
                let connection = client.get_connection_manager().await?;
                Ok(Self::Package(Locks::new(client, connection)))
            }
            "quorum" => Ok(Self::Quorum(Locks::quorum([Client::open(url)?]))),
            "bare-commands" => Ok(Self::Bare(
                Client::open(url)?.get_connection_manager().await?,
            )),
            "rslock" => Ok(Self::Rslock(LockManager::new(vec![url]))),
            _ => Err(format!("unknown library: {name}").into()),
        }
    }

    async fn with_lock(&mut self, key: &str, work: impl Future<Output = Result>) -> Result {
        match self {
            Self::Package(locks) => {
                let lock = Lock::new(key).acquire(locks).await?;
                work.await?;
                lock.release().await?;
            }
            Self::Quorum(locks) => {
                let lock = Lock::new(key).ttl(QUORUM_TTL).acquire(locks).await?;
                work.await?;
                lock.release().await?;
            }
            Self::Bare(connection) => {
                let id = format!("{:032x}", REQUEST_IDS.fetch_add(1, Ordering::Relaxed));
                let token: u64 = cmd("LOCK.ACQUIRE")
                    .arg((key, &id, LEASE_MS, "REQID", &id))
                    .query_async(connection)
                    .await?;
                work.await?;
                let reply: i64 = cmd("LOCK.RELEASE")
                    .arg((key, &id, "TOKEN", token))
                    .query_async(connection)
                    .await?;
                if reply != 1 {
                    return Err("the lock was lost".into());
                }
            }
            Self::Rslock(manager) => {
                let lease = Duration::from_millis(LEASE_MS);
                let lock = manager.acquire_no_guard(key, lease).await?;
                work.await?;
                manager.unlock(&lock).await;
            }
        }
        Ok(())
    }
}

#[derive(Clone)]
struct Round {
    library: Library,
    key: String,
    hold: Duration,
    end: u64,
}

impl Round {
    async fn contend(mut self, client: usize, times: Sender<u64>) -> Result {
        let key = self.key.replace('#', &client.to_string());
        let hold = self.hold;
        loop {
            times.send(now())?;
            let work = async {
                times.send(now())?;
                if hold >= Duration::from_secs(1) {
                    sleep(hold).await;
                } else if !hold.is_zero() {
                    // Tokio's timer would round a hold of 1 ms up to 2 ms.
                    spawn_blocking(move || thread::sleep(hold)).await?;
                }
                Ok(times.send(now())?)
            };
            self.library.with_lock(&key, work).await?;
            if now() >= self.end {
                return Ok(());
            }
        }
    }

    async fn run(self, clients: usize, deadline: u64) -> Result {
        let mut tasks = JoinSet::new();
        let mut logs = Vec::new();
        for client in 0..clients {
            let (times, log) = mpsc::channel();
            tasks.spawn(self.clone().contend(client, times));
            logs.push(log);
        }
        let left = || Duration::from_micros(deadline.saturating_sub(now()));
        let mut failures = 0;
        while let Ok(Some(outcome)) = timeout(left(), tasks.join_next()).await {
            if let Err(error) = outcome? {
                eprintln!("{error}");
                failures += 1;
            }
        }
        let times: Vec<Vec<u64>> = logs.iter().map(|log| log.try_iter().collect()).collect();
        println!(r#"{{"times": {times:?}, "failures": {failures}}}"#);
        Ok(())
    }
}

fn now() -> u64 {
    let time = clock_gettime(ClockId::Monotonic);
    (time.tv_sec * 1_000_000 + time.tv_nsec / 1000).unsigned_abs()
}

#[tokio::main]
async fn main() -> Result {
    let mut opened = HashMap::new();
    for line in io::stdin().lines() {
        let line = line?;
        let fields: Vec<&str> = line.split('\t').collect();
        let [name, port, key, clients, hold, end, deadline] = fields[..] else {
            return Err(format!("not a round: {line}").into());
        };
        let id = format!("{name}{port}");
        if !opened.contains_key(&id) {
            opened.insert(id.clone(), Library::open(name, port).await?);
        }
        let round = Round {
            library: opened[&id].clone(),
            key: key.to_owned(),
            hold: Duration::from_micros(hold.parse()?),
            end: end.parse()?,
        };
        round.run(clients.parse()?, deadline.parse()?).await?;
    }
    Ok(())
}
