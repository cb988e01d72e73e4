//! The connection to a node, and what the coordinator does when nodes are slow.

mod link;
mod slow;
