//! Counts the writes and wake-ups of a free lock, since each can cost a system call.

mod server;

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client};
use redis_lock_client::{Lock, Locks, MultiLock};
use server::Server;
use tokio::io::AsyncWrite;
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::task::JoinSet;

type Outcome = Result<(), Box<dyn std::error::Error>>;

struct Counted(OwnedWriteHalf, Arc<AtomicUsize>);

impl AsyncWrite for Counted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

/// With one worker, all callers are in its queue before the first of them runs.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn callers_that_are_ready_together_share_writes() -> Outcome {
    const CALLERS: usize = 30;
    let server = Server::start();
    let client = Client::open(server.url())?;
    let info = client.get_connection_info();
    let (input, output) = TcpStream::connect(info.addr().to_string())
        .await?
        .into_split();
    let writes = Arc::new(AtomicUsize::new(0));
    let stream = tokio::io::join(input, Counted(output, writes.clone()));
    let config = AsyncConnectionConfig::new().set_response_timeout(None);
    let (connection, driver) =
        MultiplexedConnection::new_with_config(info.redis_settings(), stream, config).await?;
    tokio::spawn(driver);
    let locks = Locks::new(client, connection);

    // The second burst shows that the first has left nothing in the way.
    for burst in 0..2 {
        writes.store(0, Ordering::Relaxed);
        let locks = locks.clone();
        let callers = tokio::spawn(async move {
            let callers = (0..CALLERS).map(|number| {
                let (lock, locks) = (Lock::new(format!("{burst}:{number}")), locks.clone());
                async move { lock.acquire(&locks).await }
            });
            callers.collect::<JoinSet<_>>().join_all().await
        });
        let guards: Result<Vec<_>, _> = callers.await?.into_iter().collect();
        let count = writes.load(Ordering::Relaxed);
        assert!(count <= CALLERS / 2, "{count} writes");
        for guard in guards? {
            guard.release().await?;
        }
    }
    Ok(())
}

struct Noted(Waker, AtomicUsize);

impl Wake for Noted {
    fn wake(self: Arc<Self>) {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.wake_by_ref();
    }
}

/// With one thread, only the future itself can wake its task during a poll.
#[tokio::test]
async fn several_keys_do_not_wake_their_own_task() -> Outcome {
    let server = Server::start();
    let client = Client::open(server.url())?;
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None);
    let connection = client.get_multiplexed_async_connection_with_config(&config);
    let connection = connection.await?;
    let (locks, lock) = (Locks::new(client, connection), MultiLock::new(["a", "b"]));
    let (mut acquisition, mut wake_ups) = (pin!(lock.acquire_all(&locks)), 0);
    let guard = poll_fn(|context| {
        let noted = Arc::new(Noted(context.waker().clone(), AtomicUsize::new(0)));
        let waker = Waker::from(noted.clone());
        let outcome = acquisition.as_mut().poll(&mut Context::from_waker(&waker));
        wake_ups += noted.1.load(Ordering::Relaxed);
        outcome
    })
    .await?;
    assert_eq!(wake_ups, 0);
    Ok(guard.release().await?)
}
