//! Keeps a node from voting twice when two entries of `quorum.nodes` resolve to the same address. TLS connections are
//! not checked, because a proxy on one address can route to several nodes.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::{Rc, Weak};

/// A link's reservation of a socket address. Dropping it frees the address for other links.
pub(super) type Peer = Rc<SocketAddr>;

/// The socket addresses that one coordinator's plain TCP links are connected or connecting to.
#[derive(Default)]
pub(super) struct Peers(RefCell<Vec<Weak<SocketAddr>>>);

impl Peers {
    pub(super) fn reserve(&self, address: SocketAddr) -> Result<Peer, String> {
        let mut peers = self.0.borrow_mut();
        peers.retain(|peer| peer.strong_count() > 0);
        if peers
            .iter()
            .filter_map(Weak::upgrade)
            .any(|peer| *peer == address)
        {
            return Err(format!(
                "{address} appears twice in quorum.nodes, and would vote twice"
            ));
        }
        let peer = Rc::new(address);
        peers.push(Rc::downgrade(&peer));
        Ok(peer)
    }
}
