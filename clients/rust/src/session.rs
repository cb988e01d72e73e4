//! What all locks of one connection share.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::connection::Adapter;
use crate::protocol::GRACE;
use crate::quorum::{Coordinators, Lines};
use crate::route::Route;
use crate::subscriber::Subscriber;
use crate::transport::Transport;

pub(crate) enum Backend {
    Server(Arc<Transport>, Arc<Subscriber>),
    Quorum(Arc<Coordinators>, Lines),
}

pub(crate) struct Session {
    pub(crate) backend: Backend,
    /// Each acquisition and each clean-up has a receiver, so that closing can wait for them.
    pub(crate) is_closed: watch::Sender<bool>,
}

impl Session {
    pub(crate) fn new(adapter: impl Adapter + 'static) -> Arc<Self> {
        let transport = Arc::new(Transport::new(Box::new(adapter)));
        let subscriber = Arc::new(Subscriber::new(transport.clone()));
        Self::with(Backend::Server(transport, subscriber))
    }

    pub(crate) fn quorum(coordinators: Coordinators) -> Arc<Self> {
        Self::with(Backend::Quorum(Arc::new(coordinators), Lines::default()))
    }

    fn with(backend: Backend) -> Arc<Self> {
        Arc::new(Self {
            backend,
            is_closed: watch::channel(false).0,
        })
    }

    pub(crate) fn route(&self) -> Route {
        match &self.backend {
            Backend::Server(transport, _) => Route::Server(transport.clone()),
            Backend::Quorum(coordinators, _) => Route::Quorum(coordinators.clone()),
        }
    }

    /// Finishes in the background what a dropped future or guard leaves behind. Either may be
    /// dropped outside of its runtime.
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
        let _ = timeout(GRACE, self.is_closed.closed()).await;
        self.unsubscribe();
    }

    fn unsubscribe(&self) {
        if let Backend::Server(_, subscriber) = &self.backend {
            subscriber.stop();
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.unsubscribe();
    }
}
