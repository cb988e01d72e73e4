//! Tests of links, command encoding and slow nodes, and a simulation of a whole quorum.

mod kept;
mod link;
mod requests;
mod slow;
