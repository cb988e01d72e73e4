//! The one owner of the question "may this server grant?". Events go in, and "grant, renew or refuse, until when and
//! why" comes out.
//!
//! - A server that **might lack locks** pauses new grants, until their leases have expired or evidence ends the pause.
//! - A primary that **might be replaced** is in [`Doubt`], and refuses renewals too.
//!
//! See `docs/contributing/design/gate.md`.

mod answers;
mod cause;
mod events;
mod heartbeat;
mod leases;
mod mark;
mod pause;
mod state;
#[cfg(test)]
mod tests;

pub use answers::Status;
pub use cause::{Cause, Doubt, FenceCause};
pub(crate) use heartbeat::{STRICT_STALL_MS, Turn};
pub use mark::Mark;
pub(crate) use pause::with_drift_margin;
pub use state::{Gate, Settings};
