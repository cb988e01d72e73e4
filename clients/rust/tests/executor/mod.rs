//! An executor other than Tokio.

use std::pin::pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake};
use std::time::Duration;

/// Blocks the current worker on a future, as `futures::executor::block_on` does.
pub(crate) fn foreign_block_on<T>(call: impl Future<Output = T>) -> T {
    struct Signal(mpsc::Sender<()>);

    impl Wake for Signal {
        fn wake(self: Arc<Self>) {
            let _ = self.0.send(());
        }
    }

    let (sender, woken) = mpsc::channel();
    let (mut call, waker) = (pin!(call), Arc::new(Signal(sender)).into());
    loop {
        if let Poll::Ready(outcome) = call.as_mut().poll(&mut Context::from_waker(&waker)) {
            return outcome;
        }
        let patience = Duration::from_secs(20);
        woken.recv_timeout(patience).expect("the call is woken");
    }
}
