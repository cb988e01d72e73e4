//! Lets a server without `min-replicas-to-write` stop as soon as it is alone.
//!
//! While the hook delays the stop, a primary without replicas acknowledges writes that no other server gets. So does a
//! replica without a primary, once Sentinel has promoted it. Those writes are lost if the other server returns first.
//! Finding and polling the whole shard can take seconds, so a thread watches only the stopping server.

use super::pause;
use super::rules::Obstacle;
use crate::connect::Node;
use crate::deployment::{Info, Server};
use crate::failover::procedure::interruptions;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Exits the process when the server is alone in the role that it had at first, unless this value has been dropped.
pub(super) struct Watch(Arc<Mutex<bool>>);

impl Watch {
    pub(super) fn begin(node: Node, is_primary: bool) -> Self {
        let is_on = Arc::new(Mutex::new(true));
        let watch = Self(Arc::clone(&is_on));
        thread::spawn(move || {
            let _ = interruptions().thread_block();
            let mut server = Server::new(node);
            loop {
                let is_alone = is_alone_as(is_primary, &mut server);
                // Keep the mutex until the exit, so that no failover begins meanwhile.
                let is_on = is_on.lock().unwrap_or_else(PoisonError::into_inner);
                if !*is_on {
                    return;
                }
                if is_alone && is_primary {
                    pause::until_stop(&mut server);
                    super::give_up(Obstacle::NoSuccessor);
                } else if is_alone {
                    super::give_up(Obstacle::NoPrimary);
                }
                drop(is_on);
                thread::sleep(POLL_INTERVAL);
            }
        });
        watch
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = false;
    }
}

/// Keeps writes from a primary whose last replica has left while no [`Watch`] was running.
pub(super) fn pause_if_alone(node: Node) {
    let mut server = Server::new(node);
    if is_alone_as(true, &mut server) {
        pause::until_stop(&mut server);
    }
}

fn is_alone_as(is_primary: bool, server: &mut Server) -> bool {
    let info = server.call_idempotent(("INFO", "replication"));
    info.map(Info)
        .is_ok_and(|info| info.is_primary() == is_primary && is_alone(&info))
}

pub(super) fn is_alone(info: &Info) -> bool {
    if info.is_primary() {
        info.replicas().next().is_none()
    } else {
        !info.is_linked()
    }
}
