//! Sizes on the command line.

/// Parses a size, which is in bytes unless it has a unit.
pub fn bytes(text: &str) -> Result<u64, String> {
    parse_size::parse_size(text)
        .map_err(|_| "expected a number of bytes, or a unit, such as 500MB or 1GiB".to_owned())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::{Args, Command, FromArgMatches};

    use crate::generated::Flags;

    fn parse(flag: &str, value: &str) -> Option<Flags> {
        let matches =
            Flags::augment_args(Command::new("x")).try_get_matches_from(["x", flag, value]);
        Flags::from_arg_matches(&matches.ok()?).ok()
    }

    #[test]
    fn sizes_and_durations_may_have_units() {
        let size = |text| parse("--max-log-bytes", text)?.max_log_bytes;
        assert_eq!(size("1048576"), Some(1 << 20));
        assert_eq!(size("1GB"), Some(1_000_000_000));
        assert_eq!(size("1.5 GiB"), Some(3 << 29));
        assert_eq!(size("1h"), None);
        let time = |text| parse("--check-interval", text)?.check_interval;
        assert_eq!(time("2.5"), Some(Duration::from_millis(2500)));
        assert_eq!(time("1h"), Some(Duration::from_secs(3600)));
        assert_eq!(time("1d 30m"), Some(Duration::from_secs(88_200)));
        assert_eq!(time("5M"), None);
    }
}
