//! Inspects a server's `timerfd` timers through `/proc`.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::server::Server;

/// The state of a `timerfd`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timer {
    /// The time until the timer fires, or zero if it is disarmed.
    pub left: Duration,
    /// The number of expirations that have not been read.
    pub unread: u64,
}

impl Server {
    /// The server's open `timerfd` timers.
    pub fn timers(&self) -> Vec<Timer> {
        let process = Path::new("/proc").join(self.info_number("server", "process_id").to_string());
        fs::read_dir(process.join("fd"))
            .unwrap()
            .map(|entry| entry.unwrap())
            // Ignore errors, since other descriptors may be closed during the scan.
            .filter(|entry| {
                fs::read_link(entry.path()).is_ok_and(|to| to.as_os_str() == "anon_inode:[timerfd]")
            })
            .map(|entry| {
                let about = process.join("fdinfo").join(entry.file_name());
                parse(&fs::read_to_string(about).unwrap())
            })
            .collect()
    }
}

/// Parses the `fdinfo` of a timer, which has lines such as `ticks: 0` and `it_value: (1, 500)`. The pair is seconds and
/// nanoseconds.
fn parse(about: &str) -> Timer {
    let field = |name: &str| {
        about
            .lines()
            .filter_map(|line| line.split_once(": "))
            .find_map(|(field, value)| (field == name).then_some(value))
            .unwrap_or_else(|| panic!("no `{name}` in\n{about}"))
    };
    let left = field("it_value").trim_matches(['(', ')']);
    let (seconds, nanos) = left.split_once(", ").unwrap();
    Timer {
        left: Duration::new(seconds.parse().unwrap(), nanos.parse().unwrap()),
        unread: field("ticks").parse().unwrap(),
    }
}
