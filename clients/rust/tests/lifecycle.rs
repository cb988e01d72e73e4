//! Tests with runtimes that block or shut down, and with connection types that the application
//! implements.

mod server;

use std::assert_matches;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use redis::aio::{ConnectionLike, PubSub};
use redis::{Client, Cmd, Pipeline, RedisFuture, RedisResult, Value};
use redis_lock_client::{Error, Lock, Locks, Source};
use server::Server;
use tokio::runtime::Runtime;

type Outcome = Result<(), Box<dyn std::error::Error>>;

async fn connect(server: &Server) -> RedisResult<Locks> {
    let client = Client::open(server.url())?;
    let connection = client.get_connection_manager().await?;
    Ok(Locks::new(client, connection))
}

/// An application-defined connection that gives the same reply to every command.
#[derive(Clone)]
struct Replying(Value);

impl ConnectionLike for Replying {
    fn req_packed_command<'a>(&'a mut self, _: &'a Cmd) -> RedisFuture<'a, Value> {
        Box::pin(async { Ok(self.0.clone()) })
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        _: &'a Pipeline,
        _: usize,
        _: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        unreachable!("locks send single commands")
    }

    fn get_db(&self) -> i64 {
        0
    }
}

struct OwnSource;

impl Source<Replying> for OwnSource {
    fn reconnect(&self, broken: Replying) -> impl Future<Output = RedisResult<Replying>> + Send {
        std::future::ready(Ok(broken))
    }

    async fn pubsub(&self) -> RedisResult<PubSub> {
        std::future::pending().await
    }
}

#[tokio::test]
async fn only_a_positive_integer_is_a_token() {
    for reply in [
        Value::Int(-1),
        Value::Okay,
        Value::BulkString(b"17".into()),
        Value::Double(17.0),
    ] {
        let locks = Locks::new(OwnSource, Replying(reply));
        let error = Lock::new("k").acquire(&locks).await.unwrap_err();
        assert!(error.to_string().contains("unexpected reply"), "{error}");
    }
}

#[tokio::test]
async fn a_loss_shows_right_after_a_blocked_runtime() -> Outcome {
    let locks = Locks::new(OwnSource, Replying(Value::Int(1)));
    let ttl = Duration::from_secs(1);
    let lock = Lock::new("k").ttl(ttl);
    let (asked, awaited, released) = (
        lock.acquire(&locks).await?,
        lock.acquire(&locks).await?,
        lock.acquire(&locks).await?,
    );
    let mut lost = pin!(awaited.lost());
    assert!(asked.is_held() && lost.as_mut().now_or_never().is_none());
    std::thread::sleep(ttl);
    assert!(!asked.is_held());
    assert!(lost.now_or_never().is_some());
    assert_matches!(released.release().await, Err(Error::Lost));
    Ok(())
}

#[test]
fn locks_outlive_a_runtime_and_its_guards_do_not() -> Outcome {
    let server = Server::start();
    let runtime = Runtime::new()?;
    let locks = runtime.block_on(connect(&server))?;
    let guard = runtime.block_on(Lock::new("a").acquire(&locks))?;
    drop(runtime);
    assert!(guard.lost().now_or_never().is_some());
    let lock = Lock::new("b").wait(Duration::from_secs(30));
    Runtime::new()?.block_on(async { lock.acquire(&locks).await?.release().await })?;
    Ok(())
}

#[tokio::test]
async fn closing_finishes_the_release_of_a_dropped_guard() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;
    drop(Lock::new("k").acquire(&locks).await?);
    locks.close().await;
    assert!(!server.call::<bool>(&["EXISTS", "k"]));
    Ok(())
}

/// Follows "Shut down" in the README.
#[tokio::test]
async fn a_holder_that_is_awaited_after_closing_keeps_its_lock_to_the_end() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;
    let lock = Lock::new("k").ttl(Duration::from_secs(6));
    let lock = lock.acquire(&locks).await?;
    locks.close().await;
    let holder = tokio::task::spawn_blocking(move || {
        let end = lock.expires_at();
        while end.is_some() && lock.expires_at() == end {
            std::thread::sleep(Duration::from_millis(10));
        }
        lock.is_held()
    });
    assert!(holder.await?);
    locks.close().await;
    assert!(!server.call::<bool>(&["EXISTS", "k"]));
    Ok(())
}

#[tokio::test]
async fn the_longest_durations_do_not_panic() -> Outcome {
    let server = Server::start();
    let locks = connect(&server).await?;
    let lock = Lock::new("k").wait(Duration::MAX).keep(Duration::MAX);
    let _held = lock.acquire(&locks).await?;
    for lock in [lock.clone(), lock.ttl(Duration::MAX)] {
        assert_matches!(lock.acquire(&locks).await, Err(Error::Redis(_)));
    }
    Ok(())
}

#[tokio::test]
async fn debug_shows_the_hold_and_no_connection() -> Outcome {
    let locks = Locks::new(OwnSource, Replying(Value::Int(17)));
    let guard = Lock::new("k").owner("alice").acquire(&locks).await?;
    assert_eq!(format!("{locks:?}"), "Locks { is_closed: false, .. }");
    assert_eq!(
        format!("{guard:?}"),
        r#"LockGuard { key: "k", owner: "alice", token: 17, .. }"#
    );
    Ok(())
}
