//! Renewal and expiry.

mod quiet;
#[cfg(target_os = "linux")]
mod tick_counter;
#[cfg(target_os = "linux")]
mod timer;
mod watchdog;
