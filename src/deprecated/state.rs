//! The state behind the deprecated settings.

use quorum::settings::Settings;
use std::collections::HashMap;
use std::ffi::CStr;

/// The deprecated settings, and the state of their synchronization with the coordinator module.
#[derive(Default)]
pub(crate) struct DeprecatedSettings {
    pub(super) settings: Settings,
    /// Whether any deprecated setting has ever had a non-default value.
    pub(super) was_ever_changed: bool,
    /// Each setting's value at the last synchronization.
    pub(super) synced_values: HashMap<&'static CStr, String>,
    /// Whether the warning about the missing coordinator module has been logged.
    pub(super) has_logged_missing_coordinator: bool,
}
