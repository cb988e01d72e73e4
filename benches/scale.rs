//! The size of a run, and its servers.

use testkit::Flavour;

/// The figures of a debug build mean nothing, so it runs one tiny round and judges neither speed
/// nor memory. `run.py --smoke` uses it.
pub(crate) const SMOKE: bool = cfg!(debug_assertions);

pub(crate) const fn sized<T: Copy>(full: T, smoke: T) -> T {
    if SMOKE { smoke } else { full }
}

/// The server that `run.py` has chosen, or else all.
pub(crate) fn flavours() -> Vec<Flavour> {
    Flavour::by_path().map_or_else(Flavour::all, |flavour| vec![flavour])
}
