//! Durations on the command line.

use std::time::Duration;

/// Keeps sums of durations and instants far from overflowing.
const MAX: Duration = Duration::from_secs(10 * 366 * 86_400);

/// Parses `500ms`, `30s` or `1h30m`. A bare number would be seconds to users of `flock`, and
/// milliseconds to users of the module.
pub(crate) fn with_unit(text: &str) -> Result<Duration, String> {
    match humantime::parse_duration(text) {
        Ok(duration) if duration > MAX => Err("longer than ten years".to_owned()),
        Ok(duration) => Ok(duration),
        Err(_) => Err("expected a number with a unit, such as 500ms, 30s or 5m".to_owned()),
    }
}

/// Also accepts a bare number of seconds, as `flock -w` does.
pub(crate) fn seconds_by_default(text: &str) -> Result<Duration, String> {
    if text.parse::<f64>().is_ok() {
        // The zero is for `.5`.
        with_unit(&format!("0{text}s"))
    } else {
        with_unit(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wait_may_lack_its_unit() {
        for (text, ms) in [
            ("0", 0),
            ("2", 2_000),
            (".007", 7),
            ("1.5", 1_500),
            ("1m5s", 65_000),
        ] {
            assert_eq!(
                seconds_by_default(text),
                Ok(Duration::from_millis(ms)),
                "{text}"
            );
        }
        for text in ["", "-1", "inf", "NaN", "soon", "99999999999999999"] {
            assert!(seconds_by_default(text).is_err(), "{text}");
        }
        assert!(with_unit("30000").is_err());
    }
}
