//! Which request gets the next free connection to a coordinator.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use crate::protocol::{QUORUM_CONNECTIONS, RESERVED_CONNECTIONS};
use crate::runtime::locked;

/// The kinds of request, the most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    Renewal,
    Release,
    Inspection,
    Acquisition,
}

impl Lane {
    const ALL: [Self; 4] = [
        Self::Renewal,
        Self::Release,
        Self::Inspection,
        Self::Acquisition,
    ];

    /// A request waits while so many connections are in use.
    fn bound(self) -> usize {
        match self {
            Self::Renewal | Self::Release => QUORUM_CONNECTIONS,
            Self::Inspection | Self::Acquisition => QUORUM_CONNECTIONS - RESERVED_CONNECTIONS,
        }
    }
}

#[derive(Default)]
pub(super) struct Room(Mutex<State>);

#[derive(Default)]
struct State {
    in_use: usize,
    waiting: [VecDeque<oneshot::Sender<Ticket>>; Lane::ALL.len()],
}

/// The right to use one connection.
pub(super) struct Ticket(Arc<Room>);

impl Room {
    /// Each lane is served in order of arrival.
    pub(super) async fn enter(self: &Arc<Self>, lane: Lane) -> Ticket {
        let (sender, ticket) = oneshot::channel();
        locked(&self.0).waiting[lane as usize].push_back(sender);
        self.admit();
        ticket.await.expect("a waiting request stays in its lane")
    }

    fn admit(self: &Arc<Self>) {
        while let Some(request) = self.next() {
            // Outside the mutex, since a request that has just left drops its ticket here.
            let _ = request.send(Ticket(self.clone()));
        }
    }

    fn next(&self) -> Option<oneshot::Sender<Ticket>> {
        let state = &mut *locked(&self.0);
        for (lane, waiting) in Lane::ALL.into_iter().zip(&mut state.waiting) {
            while waiting.front().is_some_and(oneshot::Sender::is_closed) {
                waiting.pop_front();
            }
            if state.in_use < lane.bound() && !waiting.is_empty() {
                state.in_use += 1;
                return waiting.pop_front();
            }
        }
        None
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        locked(&self.0.0).in_use -= 1;
        self.0.admit();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn renewals_go_first_and_acquisitions_leave_a_reserve() {
        let room = Arc::new(Room::default());
        let fill =
            |lane| std::iter::from_fn(|| room.enter(lane).now_or_never()).collect::<Vec<_>>();
        let (mut acquisitions, mut releases) = (fill(Lane::Acquisition), fill(Lane::Release));
        assert_eq!((acquisitions.len(), releases.len()), (48, 16));

        let lanes = [Lane::Acquisition, Lane::Release, Lane::Renewal];
        let mut waiting = lanes.map(|lane| Box::pin(room.enter(lane).fuse()));
        let mut admitted = || waiting.each_mut().map(FutureExt::now_or_never);
        assert!(matches!(admitted(), [None, None, None]));
        acquisitions.pop();
        let renewal = admitted();
        assert!(matches!(renewal, [None, None, Some(_)]));
        drop(renewal);
        assert!(matches!(admitted(), [None, Some(_), None]));
        releases.truncate(1);
        assert!(matches!(admitted(), [None, None, None]));
        releases.clear();
        assert!(matches!(admitted(), [Some(_), None, None]));
    }
}
