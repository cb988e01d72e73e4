//! Shows the warnings of the client package, such as an outage during a wait.

use crate::failure::report;
use log::{LevelFilter, Log, Metadata, Record};

struct Warnings;

impl Log for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let target = metadata.target();
        // `run` asks again and again in a quiet time, and reports it once by itself.
        target.starts_with("redis_lock_client") && target != "redis_lock_client::quiet"
    }

    fn log(&self, record: &Record<'_>) {
        if self.enabled(record.metadata()) {
            report(record.args());
        }
    }

    fn flush(&self) {}
}

pub(super) fn show() {
    if log::set_logger(&Warnings).is_ok() {
        log::set_max_level(LevelFilter::Warn);
    }
}
