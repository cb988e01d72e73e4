//! The state behind the deprecated settings.

use quorum::settings::Settings;
use std::collections::HashMap;
use std::ffi::CStr;

/// The values of the deprecated settings, and how far the coordinator module has them.
#[derive(Default)]
pub(crate) struct Deprecated {
    pub(super) settings: Settings,
    /// Whether any of them has ever had another value than its default.
    pub(super) is_used: bool,
    /// The value that each had in both modules when they were last compared.
    pub(super) synced: HashMap<&'static CStr, String>,
    /// Whether the log says that the coordinator module is missing.
    pub(super) has_warned: bool,
}
