//! The commands, one file each.

mod qacquire;
mod qinfo;
mod qrelease;
mod qrenew;

use super::clients::Clients;
use super::error::Error;
use lock::lease::Ttl;
use module_api::Entry;
use quorum::round::validity;

/// The release that introduced these commands.
const FIRST: &std::ffi::CStr = c"0.1.0";

/// All commands.
pub(crate) const COMMANDS: &[Entry<Clients>] = &[
    Entry::of::<qacquire::QuorumAcquire>(FIRST),
    Entry::of::<qrenew::QuorumRenew>(FIRST),
    Entry::of::<qrelease::QuorumRelease>(FIRST),
    Entry::of::<qinfo::QuorumInfo>(FIRST),
];

/// Rejects a ttl so short that nothing is left of it after subtracting the allowance for clock drift.
fn check_ttl(ttl: Ttl) -> Result<(), Error> {
    validity(ttl, 0).map(drop).ok_or(Error::TtlTooShort)
}
