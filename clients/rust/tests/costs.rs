//! Counts the wake-ups of a free lock, since each can cost a system call.

mod server;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Wake, Waker};

use redis::{AsyncConnectionConfig, Client};
use redis_lock_client::{Locks, MultiLock};
use server::Server;

type Outcome = Result<(), Box<dyn std::error::Error>>;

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
