//! Lets a primary without `min-replicas-to-write` stop as soon as its last replica has left.
//!
//! While the hook delays the stop, such a primary acknowledges writes that no replica gets. They are lost if the replica
//! returns first and is promoted. A poll of the whole shard can take seconds, so a thread watches the primary alone.

use super::rules::Obstacle;
use super::{marks, pause};
use crate::connect::Node;
use crate::deployment::{Info, Server};
use crate::failover::procedure::interruptions;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Exits the process when the server is a primary without a replica, unless this value has been dropped.
pub(super) struct Watch(Arc<Mutex<bool>>);

impl Watch {
    pub(super) fn begin(node: Node) -> Self {
        let is_on = Arc::new(Mutex::new(true));
        let watch = Self(Arc::clone(&is_on));
        thread::spawn(move || {
            let _ = interruptions().thread_block();
            let mut server = Server::new(node);
            loop {
                let has_no_replica = has_no_replica(&mut server);
                // Keep the mutex until the exit, so that no failover begins meanwhile.
                let is_on = is_on.lock().unwrap_or_else(PoisonError::into_inner);
                if !*is_on {
                    return;
                }
                if has_no_replica {
                    pause::until_stop(&mut server);
                    super::give_up(Obstacle::NoSuccessor);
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
    if has_no_replica(&mut server) {
        pause::until_stop(&mut server);
    }
}

fn has_no_replica(server: &mut Server) -> bool {
    marks::name_poll(server);
    let info = server.call_idempotent(("INFO", "replication"));
    info.is_ok_and(|info| is_alone(&Info(info)))
}

pub(super) fn is_alone(info: &Info) -> bool {
    info.is_primary() && info.replicas().next().is_none()
}
