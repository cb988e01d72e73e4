//! Locks of Rust libraries, as `../python/locks.py` has them: WAY SERVER... The servers are URLs.

use std::cell::RefCell;
use std::error::Error;
use std::fmt::Write;
use std::io::{self, BufRead};
use std::process::exit;
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use redis::aio::MultiplexedConnection;
use redis::{Client, Value, cmd};
use redis_lock_client::{Lock, LockGuard, Locks};
use rslock::LockManager;
use tokio::task::LocalSet;
use tokio::time::sleep;

const KEY: &str = "bench";
const LEASE: Duration = Duration::from_secs(10);

/// A library, ready to take locks.
#[derive(Clone)]
enum Way {
    /// The commands of the module that acquire and release.
    Commands(MultiplexedConnection, [&'static str; 2]),
    Package(Locks),
    Rslock(LockManager),
}

/// A lock that is held.
enum Held {
    Commands,
    Package(LockGuard),
    Rslock(rslock::Lock),
}

impl Way {
    async fn open(name: &str, urls: Vec<String>) -> Result<Self, Box<dyn Error>> {
        let first = urls.first().ok_or("a server is needed")?.as_str();
        let client = Client::open(first)?;
        let connection = client.get_multiplexed_async_connection().await?;
        Ok(match name {
            "module" => Self::Commands(connection, ["LOCK.ACQUIRE", "LOCK.RELEASE"]),
            "quorum" => Self::Commands(connection, ["LOCK.QACQUIRE", "LOCK.QRELEASE"]),
            "package" => Self::Package(Locks::new(client, connection)),
            "rslock" => Self::Rslock(LockManager::new(urls)),
            _ => return Err(name.into()),
        })
    }

    async fn acquire(&self) -> Result<Held, Box<dyn Error>> {
        Ok(match self {
            Self::Commands(connection, [acquire, _]) => {
                let mut acquire = cmd(acquire);
                acquire.arg(KEY).arg("rust").arg(LEASE.as_millis());
                let granted: Value = acquire.query_async(&mut connection.clone()).await?;
                if !is_token(&granted) {
                    return Err(format!("{granted:?}").into());
                }
                Held::Commands
            }
            Self::Package(locks) => Held::Package(Lock::new(KEY).acquire(locks).await?),
            Self::Rslock(manager) => Held::Rslock(manager.lock(KEY, LEASE).await?),
        })
    }

    async fn release(&self, held: Held) -> Result<(), Box<dyn Error>> {
        match (self, held) {
            (Self::Commands(connection, [_, release]), Held::Commands) => {
                let mut release = cmd(release);
                release.arg(KEY).arg("rust");
                let released: i64 = release.query_async(&mut connection.clone()).await?;
                if released != 1 {
                    return Err(format!("{released}").into());
                }
            }
            (Self::Package(_), Held::Package(lock)) => lock.release().await?,
            (Self::Rslock(manager), Held::Rslock(lock)) => manager.unlock(&lock).await,
            _ => return Err("a lock of another library".into()),
        }
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut words = std::env::args().skip(1);
    let name = words.next().ok_or("a way is needed")?;
    let way = Way::open(&name, words.collect()).await?;
    for line in io::stdin().lock().lines() {
        let line = line?;
        let (count, until) = line.split_once(' ').unwrap_or((&line, ""));
        if !until.is_empty() {
            contend(&way, count.parse()?, until.parse()?).await?;
        }
        let start = Instant::now();
        for _ in 0..count.parse()? {
            way.release(way.acquire().await?).await?;
        }
        println!("{}", start.elapsed().as_nanos());
    }
    Ok(())
}

/// Lets waiters take the lock in turns until a time. Prints who and when, for each moment at which
/// one asks for the lock, gets it, asks again, and so on.
async fn contend(way: &Way, waiters: u32, until: u64) -> Result<(), Box<dyn Error>> {
    let events = Rc::new(RefCell::new(String::new()));
    let tasks = LocalSet::new();
    for waiter in 0..waiters {
        let (way, events) = (way.clone(), events.clone());
        tasks.spawn_local(async move {
            loop {
                note(&events, waiter);
                // Some give up after a while. Whoever needs the lock asks again.
                let held = loop {
                    if let Ok(held) = way.acquire().await {
                        break held;
                    }
                };
                note(&events, waiter);
                let _ = way.release(held).await;
            }
        });
    }
    let left = Duration::from_micros(until).saturating_sub(now());
    tasks.run_until(sleep(left)).await;
    println!("{}", events.borrow());
    exit(0);
}

fn note(events: &RefCell<String>, waiter: u32) {
    let _ = write!(events.borrow_mut(), "{waiter} {} ", now().as_micros());
}

fn now() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
}

/// Whether the answer is a token, or a list that begins with it.
fn is_token(answer: &Value) -> bool {
    match answer {
        Value::Int(token) => *token > 0,
        Value::Array(items) => items.first().is_some_and(is_token),
        _ => false,
    }
}
