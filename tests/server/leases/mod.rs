//! Renewal and expiry.

mod quiet;
#[cfg(target_os = "linux")]
mod timer;
mod watchdog;
