//! The state that all locks of one `Locks` and its clones share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use super::coordinators::Coordinators;
use super::events::Events;
use super::key_check::KeyChecker;
use super::releaser::Releaser;
use super::route::Route;
use super::server::Transport;
use super::stranded::StrandedVotes;
use super::subscriber::Subscriber;
use crate::adapter::Adapter;
use crate::protocol::GRACE;

pub(crate) struct Session {
    pub(crate) route: Route,
    pub(crate) events: Arc<Events>,
    /// Unused over a quorum.
    pub(crate) key_checker: Arc<KeyChecker>,
    /// Used only over a quorum.
    pub(crate) releaser: Arc<Releaser>,
    /// Used only over a quorum.
    pub(crate) stranded: Arc<StrandedVotes>,
    pub(crate) has_logged_quiet: AtomicBool,
    /// Whether `close` was called. Each acquisition and each background clean-up holds a receiver,
    /// so `close` can wait for them by waiting until no receiver is left.
    pub(crate) is_closed: watch::Sender<bool>,
}

impl Session {
    pub(crate) fn new(adapter: impl Adapter + 'static) -> Arc<Self> {
        let transport = Arc::new(Transport::new(Box::new(adapter)));
        let subscriber = Arc::new(Subscriber::new(transport.clone()));
        Self::with(Route::Server(transport, subscriber))
    }

    pub(crate) fn quorum(coordinators: Coordinators) -> Arc<Self> {
        Self::with(Route::Quorum(Arc::new(coordinators)))
    }

    fn with(route: Route) -> Arc<Self> {
        Arc::new(Self {
            route,
            events: Arc::default(),
            key_checker: Arc::default(),
            releaser: Arc::default(),
            stranded: Arc::default(),
            has_logged_quiet: AtomicBool::new(false),
            is_closed: watch::channel(false).0,
        })
    }

    /// Runs the clean-up for a dropped future or guard in the background, for up to `limit`. The
    /// runtime is passed in because the drop may happen outside of any runtime.
    pub(crate) fn clean_up(
        &self,
        runtime: &Handle,
        limit: Duration,
        work: impl Future + Send + 'static,
    ) {
        let unfinished = self.is_closed.subscribe();
        runtime.spawn(async move {
            let _ = timeout(limit, work).await;
            drop(unfinished);
        });
    }

    pub(crate) async fn close(&self) {
        self.is_closed.send_replace(true);
        let deadline = Instant::now() + GRACE;
        let _ = timeout(GRACE, self.is_closed.closed()).await;
        self.events.flush(deadline).await;
        self.disconnect();
    }

    fn disconnect(&self) {
        match &self.route {
            Route::Server(_, subscriber) => subscriber.stop(),
            Route::Quorum(coordinators) => {
                self.releaser.stop();
                self.stranded.stop();
                coordinators.close_idle();
            }
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.disconnect();
    }
}
