//! The connection to a node, what the coordinator does when nodes are slow, and whether holders keep their locks.

mod kept;
mod link;
mod requests;
mod slow;
