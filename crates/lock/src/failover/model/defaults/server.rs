//! A server with the real [`Gate`], and what that can read of it.

use super::step::{SENTINELS, SERVERS};
use crate::failover::{Replica, Standing, Surroundings};
use crate::gate::{Gate, Mark};
use crate::time::UnixMillis;

#[derive(Clone, Copy)]
pub(super) struct Ack {
    pub(super) time: u64,
    pub(super) offset: u64,
    /// Whether another one may be on its way.
    pub(super) is_followed: bool,
}

#[derive(Clone, Default)]
pub(super) struct Server {
    pub(super) gate: Gate,
    /// What the journal's header said at the crash: the standing, and for how long unknown leases could still run.
    pub(super) header: (Standing, u64),
    pub(super) follows: Option<usize>,
    /// The name of its link to its primary.
    pub(super) mark: Mark,
    pub(super) is_frozen: bool,
    pub(super) is_paused: bool,
    pub(super) offset: u64,
    pub(super) acks: [Option<Ack>; SERVERS],
    /// Each Sentinel's first hello that waits in a socket.
    pub(super) unread_hellos: [Option<String>; SENTINELS.len()],
    /// When the last lease ends that this server does not know of.
    pub(super) unknown_until: u64,
    /// When the lease of [`Hold`](super::step::Step::Hold) ends here.
    pub(super) held_until: u64,
    /// For how long the Sentinels have seen it follow another primary than theirs.
    pub(super) astray_ms: u64,
    /// In a cluster: when the other primaries last answered, and since when a ping is unanswered.
    pub(super) pong_at: u64,
    pub(super) ping_at: Option<u64>,
}

pub(super) struct View {
    replicas: Vec<Replica>,
    offset: u64,
    is_paused: bool,
    pong_at: u64,
}

impl Server {
    pub(super) fn view(&self, time: u64) -> View {
        let replica = |ack: &Ack| Replica {
            is_online: true,
            offset: ack.offset,
            lag_ms: (time / 1_000 - ack.time / 1_000) * 1_000,
        };
        View {
            replicas: self.acks.iter().flatten().map(replica).collect(),
            offset: self.offset,
            is_paused: self.is_paused,
            pong_at: self.pong_at,
        }
    }
}

impl Surroundings for View {
    fn replicas(&self) -> Vec<Replica> {
        self.replicas.clone()
    }

    fn replication_offset(&self) -> u64 {
        self.offset
    }

    fn is_write_paused(&self) -> bool {
        self.is_paused
    }

    fn primaries_heard_at(&self) -> UnixMillis {
        UnixMillis(self.pong_at.cast_signed())
    }
}
