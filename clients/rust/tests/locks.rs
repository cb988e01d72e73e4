//! What the conformance suite does not test, and the code of the README and the reference.

mod server;

use std::error::Error as StdError;
use std::thread;
use std::time::Duration;

use redis_lock_client::{Error, Lock, Locks, MultiLock};
use server::{Server, wait_until};

type Outcome = Result<(), Box<dyn StdError>>;

/// The timeouts of redis-rs are too short for a loaded machine.
fn patient() -> redis::AsyncConnectionConfig {
    redis::AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None)
}

async fn connect(server: &Server) -> redis::RedisResult<Locks> {
    let client = redis::Client::open(server.url())?;
    let connection = client
        .get_multiplexed_async_connection_with_config(&patient())
        .await?;
    Ok(Locks::new(client, connection))
}

#[tokio::test]
async fn a_dropped_lock_is_released() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;
    let lock = Lock::new("k").acquire(&locks).await?;
    // There is no runtime in this thread.
    thread::spawn(|| drop(lock))
        .join()
        .expect("it is dropped without a panic");
    Lock::new("k").acquire(&locks).await?.release().await?;
    Ok(())
}

#[test]
fn a_call_that_is_dropped_outside_of_its_runtime_leaves_the_queue() -> Outcome {
    let server = Server::start();
    let runtime = tokio::runtime::Runtime::new()?;
    let locks = runtime.block_on(connect(&server))?;
    let lock = Lock::new("k");
    let holder = runtime.block_on(lock.acquire(&locks))?;
    let mut waiting = Box::pin(lock.acquire(&locks));
    runtime.block_on(async {
        tokio::select! {
            _ = &mut waiting => panic!("the lock is held"),
            () = wait_until("it waits", || server.waiters("k") == 1) => {}
        }
    });
    drop(waiting);
    runtime.block_on(wait_until("nobody waits", || server.waiters("k") == 0));
    runtime.block_on(holder.release())?;
    Ok(())
}

#[tokio::test]
async fn a_lock_can_be_shared() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;
    let alone = Lock::new("k").wait(Duration::ZERO);
    let reader = alone.clone().shared();
    let (first, second) = (reader.acquire(&locks).await?, reader.acquire(&locks).await?);
    assert!(matches!(alone.acquire(&locks).await, Err(Error::Busy)));
    let permit = alone.clone().limit(3);
    let third = permit.acquire(&locks).await?;
    assert!(matches!(permit.acquire(&locks).await, Err(Error::Busy)));
    for lock in [first, second, third] {
        lock.release().await?;
    }
    alone.acquire(&locks).await?.release().await?;
    Ok(())
}

#[tokio::test]
async fn an_owner_does_not_wait_for_itself() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;
    let (a, b) = (Lock::new("a"), Lock::new("b"));
    let alice = a.clone().owner("alice").acquire(&locks).await?;
    let bob = b.clone().owner("bob").acquire(&locks).await?;
    let waiting = tokio::spawn({
        let locks = locks.clone();
        async move { b.owner("alice").acquire(&locks).await }
    });
    wait_until("alice waits for bob", || server.waiters("b") == 1).await;
    let refused = a.owner("bob").acquire(&locks).await;
    assert!(matches!(refused, Err(Error::Deadlock(_))));
    bob.release().await?;
    waiting.await??.release().await?;
    alice.release().await?;
    Ok(())
}

#[test]
#[should_panic = "ttl must be at least a millisecond"]
fn a_lease_has_a_length() {
    let _ = Lock::new("k").ttl(Duration::ZERO);
}

#[test]
#[should_panic = "keep must be at least a millisecond"]
fn a_place_is_kept_for_a_while() {
    let _ = Lock::new("k").keep(Duration::ZERO);
}

#[test]
#[should_panic = "limit must be at least 1"]
fn somebody_may_hold_a_lock() {
    let _ = Lock::new("k").limit(0);
}

#[test]
#[should_panic = "call only one of limit() and shared()"]
fn shared_does_not_remove_a_limit() {
    let _ = Lock::new("k").limit(2).shared();
}

async fn ship(order: u64, token: u64) {
    println!("order {order} is shipped with token {token}");
}

async fn write_report() {}

async fn transfer(from: u64, to: u64) {
    tokio::task::yield_now().await;
    assert!(to < from, "account:4 is acquired first");
}

#[tokio::test]
async fn readme_first_program() -> Outcome {
    let server = Server::start();

    let client = redis::Client::open(server.url())?;
    let connection = client.get_connection_manager().await?;
    let locks = Locks::new(client, connection);

    let lock = Lock::new("lock:order:17").acquire(&locks).await?;
    println!("held with token {}", lock.token());
    lock.release().await?;
    Ok(())
}

#[tokio::test]
async fn readme_locks_on_a_server() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;

    let lock = Lock::new("lock:order:17").acquire(&locks).await?;
    tokio::select! {
        biased;
        () = lock.lost() => println!("stopped"),
        () = ship(17, lock.token()) => lock.release().await?,
    }

    let report = Lock::new("report").ttl(Duration::from_secs(60)).fixed();
    if let Some(lock) = report.try_acquire(&locks).await? {
        lock.extend(Duration::from_secs(120)).await?;
        write_report().await;
        lock.release().await?;
    }

    let outer = Lock::new("account:4").acquire(&locks).await?;
    let inner = outer.reenter()?;
    inner.release().await?;
    assert!(outer.is_held());
    outer.release().await?;

    let lock = Lock::new("video:9").acquire(&locks).await?;
    let handle: String = lock.export().await?;
    // In the worker:
    locks.resume(&handle).await?.release().await?;

    assert!(
        server
            .call::<String>(&["INFO", "lock"])
            .contains("lock_grants:4\r")
    );
    assert_eq!(server.call::<u64>(&["DBSIZE"]), 0);
    Ok(())
}

#[tokio::test]
async fn readme_try_and_several_keys() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;

    if let Some(lock) = Lock::new("lock:report").try_acquire(&locks).await? {
        write_report().await;
        lock.release().await?;
    }

    let accounts = MultiLock::new(["account:9", "account:4"]).wait(Duration::from_secs(5));
    let lock = accounts.acquire_all(&locks).await?;
    let tokens = lock.tokens();
    tokio::select! {
        biased;
        () = lock.lost() => println!("stopped"),
        () = transfer(tokens["account:9"], tokens["account:4"]) => lock.release().await?,
    }

    assert!(
        server
            .call::<String>(&["INFO", "lock"])
            .contains("lock_grants:3\r")
    );
    assert_eq!(server.call::<u64>(&["DBSIZE"]), 0);
    Ok(())
}

#[tokio::test]
async fn readme_redlock() -> Outcome {
    let server = Server::quorum();
    // The first is down.
    let (first_coordinator, second_coordinator) = (server.missing_socket(), server.url());

    let locks = Locks::quorum([
        redis::Client::open(first_coordinator)?,
        redis::Client::open(second_coordinator)?,
    ]);
    let lock = Lock::new("lock:order:17").acquire(&locks).await?;
    ship(17, lock.token()).await;
    lock.release().await?;

    assert!(!locks.inspect("lock:order:17").await?.is_locked());
    Ok(())
}

#[tokio::test]
async fn maximum_hold() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;

    let job = Lock::new("order:17").hold_at_most(Duration::from_secs(600));
    let lock = job.acquire(&locks).await?;
    tokio::select! {
        biased;
        () = lock.lost() => println!("stopped"),
        () = ship(17, lock.token()) => lock.release().await?,
    }

    assert!(!locks.inspect("order:17").await?.is_locked());
    Ok(())
}

#[tokio::test]
async fn readme_job_and_force_release() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;

    let job = Lock::new("nightly").hold_at_least(Duration::from_secs(30));
    if let Some(lock) = job.try_acquire(&locks).await? {
        write_report().await;
        lock.release().await?;
    }
    assert!(job.try_acquire(&locks).await?.is_none());

    for holder in locks.inspect("nightly").await?.holders {
        println!("{:?} holds it for {:?}", holder.owner, holder.ttl);
        locks.force_release(&holder).await?;
    }

    assert!(
        server
            .call::<String>(&["INFO", "lock"])
            .contains("lock_grants:1\r")
    );
    assert_eq!(server.call::<u64>(&["DBSIZE"]), 0);
    Ok(())
}

#[tokio::test]
async fn readme_guarded_write() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;

    server.call::<()>(&["SET", "{item:7}:stock", "5"]);
    let sell = redis::Cmd::decr("{item:7}:stock", 1);
    let left: i64 = Lock::new("{item:7}")
        .run(&locks, async |lock| lock.guarded(&sell).await)
        .await?;
    assert_eq!(left, 4);
    Ok(())
}

#[tokio::test]
async fn the_last_guard_releases_in_any_order() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;

    let lock = Lock::new("k");
    let outer = lock.acquire(&locks).await?;
    let inner = outer.reenter()?;
    drop(outer);
    assert!(matches!(
        inner.extend(Duration::MAX).await,
        Err(Error::Invalid(_))
    ));
    let end = inner.expires_at();
    inner.extend(Duration::from_secs(600)).await?;
    assert!(inner.expires_at() > end);
    assert!(lock.try_acquire(&locks).await?.is_none());
    inner.release().await?;

    assert!(
        server
            .call::<String>(&["INFO", "lock"])
            .contains("lock_grants:1\r")
    );
    assert_eq!(server.call::<u64>(&["DBSIZE"]), 0);
    Ok(())
}

#[tokio::test]
async fn inspection_reads_resp3_and_any_owner() -> Outcome {
    let server = Server::start();
    let client = redis::Client::open(server.url() + "?protocol=resp3")?;
    let mut connection = client
        .get_multiplexed_async_connection_with_config(&patient())
        .await?;
    let locks = Locks::new(client, connection.clone());

    let owner = &b"\xff"[..];
    redis::Cmd::set("k", owner)
        .exec_async(&mut connection)
        .await?;
    let holder = &locks.inspect("k").await?.holders[0];
    assert_eq!((holder.token, holder.ttl), (None, None));
    assert!(locks.force_release(holder).await?);
    assert!(!locks.inspect("k").await?.is_locked());
    Ok(())
}

/// Each piece of its code is above or in `memory.rs`, line by line, but for its imports and the head of `main`.
#[test]
fn the_code_of_the_readme_is_tested() {
    let lines = |code: &str| -> String {
        let is_relevant = |line: &&str| {
            !line.is_empty()
                && !["use ", "#[tokio::main", "async fn main"]
                    .iter()
                    .any(|start| line.starts_with(start))
        };
        code.lines()
            .map(str::trim)
            .filter(is_relevant)
            .collect::<Vec<_>>()
            .join("\n")
    };
    let pages = [
        include_str!("../README.md"),
        include_str!("../REFERENCE.md"),
    ]
    .concat()
    .replace("\"redis://localhost:6379\"", "server.url()");
    let pieces: Vec<_> = pages
        .split("```rust\n")
        .skip(1)
        .filter_map(|rest| rest.split("```").next())
        .collect();
    assert_eq!(pieces.len(), 12);
    for piece in pieces {
        assert!(
            lines(concat!(include_str!("locks.rs"), include_str!("memory.rs")))
                .contains(&lines(piece)),
            "not tested:\n{piece}"
        );
    }
}
