//! Renewal and expiry.

#[cfg(target_os = "linux")]
mod timer;
mod watchdog;
