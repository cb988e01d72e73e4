//! A future that the application stops polling, as a buffered stream does while its consumer works,
//! must not hold up other calls.

mod server;

use std::pin::Pin;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::try_join_all;
use redis_lock_client::{Lock, LockGuard, Locks};
use server::{Server, wait_until};
use tokio::task::unconstrained;
use tokio::time::timeout;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const PATIENCE: Duration = Duration::from_secs(20);

/// More than any lane of a server or any coordinator admits at once.
const MANY: usize = 270;

async fn connect(server: &Server) -> Outcome<Locks> {
    let client = redis::Client::open(server.url())?;
    let config = redis::AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None);
    let connection = client.get_multiplexed_async_connection_with_config(&config);
    let connection = connection.await?;
    Ok(Locks::new(client, connection))
}

fn over_quorum(server: &Server) -> Outcome<Locks> {
    Ok(Locks::quorum([redis::Client::open(server.url())?]))
}

/// Polls a future once, and returns it unfinished.
fn start<F: Future>(call: F) -> Pin<Box<F>> {
    let mut call = Box::pin(call);
    assert!(unconstrained(&mut call).now_or_never().is_none());
    call
}

async fn hold_many(locks: &Locks, prefix: &str) -> Outcome<Vec<LockGuard>> {
    let mut guards = Vec::new();
    for number in 0..MANY {
        guards.push(
            Lock::new(format!("{prefix}{number}"))
                .acquire(locks)
                .await?,
        );
    }
    Ok(guards)
}

async fn use_a_free_lock(locks: &Locks) -> Outcome {
    let calls = async {
        let guard = Lock::new("free").acquire(locks).await?;
        guard.extend(3 * PATIENCE).await?;
        assert!(locks.inspect("free").await?.is_locked());
        guard.release().await
    };
    Ok(timeout(PATIENCE, calls).await??)
}

async fn no_call_holds_up_another(locks: &Locks) -> Outcome {
    let lock = |number| Lock::new(format!("acquired{number}"));
    let (extended, ending) = (hold_many(locks, "e").await?, hold_many(locks, "r").await?);
    let handle = Lock::new("resumed").acquire(locks).await?.export().await?;
    let write = redis::Cmd::incr("n", 1);

    // All calls start without a yield, so they also overflow the channel of the connection.
    let acquisitions: Vec<_> = (0..MANY)
        .map(|number| start(async move { lock(number).acquire(locks).await }))
        .collect();
    let releases: Vec<_> = ending.into_iter().map(|g| start(g.release())).collect();
    let _inspections: Vec<_> = (0..MANY).map(|_| start(locks.inspect("k"))).collect();
    let _resumptions: Vec<_> = (0..MANY).map(|_| start(locks.resume(&handle))).collect();
    let _extensions: Vec<_> = extended.iter().map(|g| start(g.extend(PATIENCE))).collect();
    let mut writes: Vec<_> = extended
        .iter()
        .map(|guard| Box::pin(guard.guarded::<()>(&write).fuse()))
        .collect();
    for write in &mut writes {
        // A quorum refuses the write at once.
        let _ = unconstrained(write).now_or_never();
    }
    use_a_free_lock(locks).await?;

    for release in releases {
        release.await?;
    }
    for acquisition in acquisitions {
        acquisition.await?.release().await?;
    }
    Ok(())
}

#[tokio::test]
async fn no_call_holds_up_another_on_a_server() -> Outcome {
    let server = Server::start();
    no_call_holds_up_another(&connect(&server).await?).await
}

#[tokio::test]
async fn no_call_holds_up_another_on_a_quorum() -> Outcome {
    let server = Server::quorum();
    no_call_holds_up_another(&over_quorum(&server)?).await
}

async fn dropping_releases_every_grant(server: &Server, locks: &Locks) -> Outcome {
    let lock = |number| Lock::new(format!("k{number}")).ttl(3 * PATIENCE);
    let acquisitions: Vec<_> = (0..MANY)
        .map(|number| start(async move { lock(number).acquire(locks).await }))
        .collect();
    let held = || server.call::<Vec<String>>(&["KEYS", "k*"]).len();
    let granted = wait_until("most locks are granted", || held() > MANY / 2);
    timeout(PATIENCE, granted).await?;
    drop(acquisitions);
    Ok(timeout(PATIENCE, wait_until("all are free", || held() == 0)).await?)
}

#[tokio::test]
async fn dropping_releases_every_grant_on_a_server() -> Outcome {
    let server = Server::start();
    dropping_releases_every_grant(&server, &connect(&server).await?).await
}

#[tokio::test]
async fn dropping_releases_every_grant_on_a_quorum() -> Outcome {
    let server = Server::quorum();
    dropping_releases_every_grant(&server, &over_quorum(&server)?).await
}

#[tokio::test(start_paused = true)]
async fn an_extension_does_not_stop_the_renewals() -> Outcome {
    let locks = redis_lock_client::testing::MemoryServer::new().locks();
    let guard = Lock::new("k").acquire(&locks).await?;
    let extension = start(guard.extend(PATIENCE));
    assert!(timeout(10 * PATIENCE, guard.lost()).await.is_err());
    Ok(extension.await?)
}

#[tokio::test]
async fn guarded_write_does_not_pass_one_that_waited_for_the_connection() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;
    let guard = Lock::new("k").acquire(&locks).await?;
    let (other, write) = (Lock::new("other"), redis::Cmd::incr("n", 1));
    // A cancelled request stays in the channel of the connection until this task yields.
    for _ in 0..MANY {
        drop(start(other.acquire(&locks)));
    }
    let first = start(guard.guarded::<u8>(&write));
    let second: u8 = timeout(PATIENCE, guard.guarded(&write)).await??;
    assert_eq!((first.await?, second), (1, 2));
    Ok(())
}

#[tokio::test]
async fn guarded_writes_keep_their_order_beyond_a_full_lane() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;
    let guard = Lock::new("k").acquire(&locks).await?;
    let write = redis::Cmd::incr("n", 1);
    // These overflow the channel of the connection, and then the lane.
    let mut writes: Vec<_> = (0..MANY)
        .map(|_| start(guard.guarded::<usize>(&write)))
        .collect();
    // Neither the order of the polls nor a missing poll may change the order of the writes.
    let unpolled = writes.split_off(MANY / 2);
    let first = try_join_all(writes.into_iter().rev()).await?;
    assert_eq!(first, (1..=MANY / 2).rev().collect::<Vec<_>>());
    let last: usize = timeout(PATIENCE, guard.guarded(&write)).await??;
    assert_eq!(last, MANY + 1);
    assert!(try_join_all(unpolled).await?.is_sorted());
    Ok(())
}

#[tokio::test]
async fn waiters_on_a_quorum_pass_those_that_are_not_polled() -> Outcome {
    let server = Server::quorum();
    let (locks, lock) = (over_quorum(&server)?, Lock::new("k"));
    // The first call is still connecting, so none of them has sent a request.
    let stalled: Vec<_> = (0..5).map(|_| start(lock.acquire(&locks))).collect();
    let guard = timeout(PATIENCE, lock.acquire(&locks)).await??;
    guard.release().await?;
    for call in stalled {
        timeout(PATIENCE, call).await??.release().await?;
    }
    Ok(())
}

/// A task would poll a wrapped connection without the caller's task-local values, and would time
/// out a write whose reply arrives before the caller looks for it.
#[tokio::test]
async fn slow_guarded_write_is_left_to_its_caller_in_an_idle_process() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;
    let guard = Lock::new("k").acquire(&locks).await?;
    let write = redis::Cmd::incr("n", 1);
    server.call::<()>(&["CLIENT", "PAUSE", "60000", "WRITE"]);
    let call = start(guard.guarded::<u8>(&write));
    // This is longer than the timeout of an attempt.
    tokio::time::sleep(Duration::from_secs(3)).await;
    server.call::<()>(&["CLIENT", "UNPAUSE"]);
    assert_eq!(call.await?, 1);
    Ok(())
}
