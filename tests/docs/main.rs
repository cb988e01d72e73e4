//! Tests that the documentation's examples work.
//!
//! This covers the pages that [`pages::pages`] lists, including translations. Each fenced block is checked according to
//! its language tag, and any other tag fails:
//!
//! - `redis`: a session, replayed on every server by [`sessions`]. `redis resp3` uses RESP3, and `redis quorum` uses
//!   RESP3 on a quorum of three servers.
//! - `conf`: configuration lines, with which every server must start. See [`configs`].
//! - `acl`: ACL rules, which the kind of server that the section names must accept. See [`configs`].
//! - `sh`: commands that [`command_lines`] recognises.
//! - `bash`: allowed only on the pages that `tests/runbooks` executes, which [`languages`] lists.
//! - `sql`: statements that [`sql`] runs in `sqlite3`. A write with a `:token` must reject a stale token.
//! - `csharp`: not compiled. [`dotnet`] sends its commands.
//! - `syntax`: must match `LOCK.HELP`. See [`mod@reference`].
//! - `mermaid`: the lock commands and options in a diagram must exist. See [`mod@reference`].
//! - `tree`: the files and folders must exist. See [`trees`].
//! - The languages in [`excerpts::CODE`]: must be an excerpt of a file that other tests cover. The Python blocks of a
//!   few pages are run directly instead.

// Tests report failure by panicking.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

mod command_lines;
mod configs;
mod dotnet;
mod excerpts;
mod first_steps;
mod guide;
mod languages;
mod links;
mod loopback;
mod lua;
mod pages;
mod recipes;
mod reference;
mod sessions;
mod shell;
mod sql;
mod stuck_locks;
mod transcript;
mod trees;
mod troubleshooting;
mod versions;
