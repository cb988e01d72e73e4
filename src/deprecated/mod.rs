//! Commands, settings and `INFO` fields from earlier releases, kept as aliases of the current ones.
//! `docs/reference/compatibility.md` lists them.
//!
//! Nearly all are from the time when this module was also the coordinator of a quorum.

pub(crate) mod commands;
pub(crate) mod coordinator;
pub(crate) mod info;
pub(crate) mod settings;
pub(crate) mod state;
