//! Tests that a caller which repeats a failed call at once lets the library reconnect.

mod executor;
mod server;

use std::assert_matches;
use std::time::{Duration, Instant};

use executor::foreign_block_on;
use futures_util::FutureExt;
use redis::aio::{ConnectionLike, MultiplexedConnection, PubSub};
use redis::{AsyncConnectionConfig, Client, Cmd, Pipeline, RedisFuture, RedisResult, Value};
use redis_lock_client::{Error, Lock, LockGuard, Locks, Source};
use server::Server;
use tokio::runtime::Builder;

const PATIENCE: Duration = Duration::from_secs(20);

/// More calls than Tokio's budget allows a task between two yields.
const OVER_BUDGET: usize = 130;

/// Returns a held lock whose connection the server has closed. Its first renewal, which would also
/// reconnect, is not due during the test.
async fn disconnected_lock(server: &Server, url: String) -> (Locks, LockGuard) {
    let client = Client::open(url).unwrap();
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None);
    let connection = client.get_multiplexed_async_connection_with_config(&config);
    let mut connection: MultiplexedConnection = connection.await.unwrap();
    let locks = Locks::new(client, connection.clone());
    let lock = Lock::new("k").ttl(30 * PATIENCE);
    let lock = lock.acquire(&locks).await.unwrap();
    server.call::<()>(&["CLIENT", "KILL", "TYPE", "normal"]);
    // The connection fails without yielding only after its task has ended.
    while Cmd::ping()
        .exec_async(&mut connection)
        .now_or_never()
        .is_none()
    {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    (locks, lock)
}

async fn write(lock: &LockGuard) -> Result<(), Error> {
    lock.guarded(&Cmd::set("state", "done")).await
}

async fn repeat<T, F: Future<Output = Result<T, Error>>>(call: impl Fn() -> F) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match call().await {
            Err(Error::Redis(error)) => assert!(Instant::now() < deadline, "{error}"),
            outcome => return outcome.unwrap(),
        }
    }
}

#[tokio::test]
async fn repeated_guarded_write_reconnects_on_one_thread() {
    let server = Server::start();
    let (_, lock) = disconnected_lock(&server, server.url()).await;
    repeat(|| write(&lock)).await;
    lock.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn repeated_guarded_write_reconnects_in_a_task() {
    let server = Server::start();
    let work = tokio::spawn(async move {
        let (_, lock) = disconnected_lock(&server, server.url()).await;
        repeat(|| write(&lock)).await;
        lock.release().await.unwrap();
    });
    work.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn repeated_guarded_write_reconnects_under_a_foreign_block_on() {
    let server = Server::start();
    let work = tokio::spawn(async move {
        let url = server.url_of_new_user("app");
        let (_, lock) = disconnected_lock(&server, url).await;
        server.call::<()>(&["ACL", "SETUSER", "app", "off"]);
        for _ in 0..OVER_BUDGET {
            foreign_block_on(write(&lock)).unwrap_err();
        }
        server.call::<()>(&["ACL", "SETUSER", "app", "on"]);
        foreign_block_on(repeat(|| write(&lock)));
        lock.release().await.unwrap();
    });
    work.await.unwrap();
}

/// After a refused reconnection, calls report that refusal instead of the connection's I/O error.
#[tokio::test]
async fn repeated_calls_reconnect_after_a_refused_reconnection() {
    for name in ["guarded", "extend", "inspect", "try_acquire"] {
        println!("repeating {name}");
        let server = Server::start();
        let (locks, lock) = disconnected_lock(&server, server.url_of_new_user("app")).await;
        server.call::<()>(&["ACL", "SETUSER", "app", "off"]);
        let deadline = Instant::now() + PATIENCE;
        while matches!(write(&lock).await, Err(Error::Redis(error)) if error.is_io_error()) {
            assert!(Instant::now() < deadline, "nothing tries to reconnect");
        }
        server.call::<()>(&["ACL", "SETUSER", "app", "on"]);
        repeat(|| async {
            match name {
                "guarded" => write(&lock).await,
                "extend" => lock.extend(PATIENCE).await,
                "inspect" => locks.inspect("k").await.map(drop),
                _ => Lock::new("k").try_acquire(&locks).await.map(drop),
            }
        })
        .await;
    }
}

/// A connection that grants every lock, and fails every guarded write without yielding.
#[derive(Clone)]
struct Failing(redis::RedisError);

impl ConnectionLike for Failing {
    fn req_packed_command<'a>(&'a mut self, command: &'a Cmd) -> RedisFuture<'a, Value> {
        let is_write = command.args_iter().next() == Some(redis::Arg::Simple(b"LOCK.GUARD"));
        let reply = if is_write {
            Err(self.0.clone())
        } else {
            Ok(Value::Int(1))
        };
        Box::pin(async { reply })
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

impl Source<Failing> for Failing {
    fn reconnect(&self, broken: Failing) -> impl Future<Output = RedisResult<Failing>> + Send {
        std::future::ready(Ok(broken))
    }

    async fn pubsub(&self) -> RedisResult<PubSub> {
        std::future::pending().await
    }
}

async fn lock_failing_with(error: redis::RedisError) -> LockGuard {
    let locks = Locks::new(Failing(error.clone()), Failing(error));
    Lock::new("k").acquire(&locks).await.unwrap()
}

fn broken_pipe() -> redis::RedisError {
    std::io::Error::from(std::io::ErrorKind::BrokenPipe).into()
}

#[tokio::test]
async fn guarded_returns_an_error_reply_at_once() {
    for code in ["WRONGTYPE", "READONLY", "OOM"] {
        let lock = lock_failing_with(redis::make_extension_error(code.into(), None)).await;
        let outcome = write(&lock).now_or_never();
        assert_matches!(outcome, Some(Err(Error::Redis(_))), "{code}");
    }
}

#[tokio::test(start_paused = true)]
async fn failed_guarded_write_does_not_move_a_paused_clock() {
    let lock = lock_failing_with(broken_pipe()).await;
    let began = tokio::time::Instant::now();
    write(&lock).await.unwrap_err();
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[test]
fn failed_guarded_write_returns_although_no_timer_fires() {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let lock = lock_failing_with(broken_pipe()).await;
        let outcome = foreign_block_on(write(&lock));
        assert_matches!(outcome, Err(Error::Redis(_)));
    });
}

/// A `spawn_blocking` task still uses its runtime's handle while `main` returns.
#[test]
fn failed_guarded_write_does_not_panic_during_a_shutdown() {
    let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
    let (running, ended) = (runtime(), runtime().handle().clone());
    let lock = running.block_on(lock_failing_with(broken_pipe()));
    let outcome = ended.block_on(write(&lock));
    assert_matches!(outcome, Err(Error::Redis(_)));
}
