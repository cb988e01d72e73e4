//! What all locks of one connection share.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::connection::Adapter;
use crate::protocol::GRACE;
use crate::subscriber::Subscriber;
use crate::transport::Transport;

pub(crate) struct Session {
    pub(crate) transport: Arc<Transport>,
    pub(crate) subscriber: Arc<Subscriber>,
    /// Each acquisition and each clean-up has a receiver, so that closing can wait for them.
    pub(crate) is_closed: watch::Sender<bool>,
}

impl Session {
    pub(crate) fn new(adapter: impl Adapter + 'static) -> Arc<Self> {
        let transport = Arc::new(Transport::new(Box::new(adapter)));
        Arc::new(Self {
            subscriber: Arc::new(Subscriber::new(transport.clone())),
            transport,
            is_closed: watch::channel(false).0,
        })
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
        self.subscriber.stop();
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.subscriber.stop();
    }
}
