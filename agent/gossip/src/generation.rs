//! The generation: a number that is stored on disk, and increases with each start of the gossip, even if
//! the clock was set back. If two runs had the same one, other members would keep the state of the first.

use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use proto::Generation;
use runtime::Clock;
use runtime::files::FileError;

/// Returns the next generation: the stored one plus one, or the Unix time in milliseconds if that
/// is higher. Stores it on disk before returning. Blocks.
///
/// An invalid stored value and a full disk cause only a warning. A generation could then only repeat if the
/// clock was also set back.
pub(crate) fn next_generation(state_dir: &Path, clock: &Clock) -> Result<Generation, FileError> {
    // The gossip may restart in several cells at the same time.
    static FILE_IN_USE: Mutex<()> = Mutex::new(());
    let _guard = FILE_IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
    let path = state_dir.join(FILE);
    let text = runtime::files::read_optional(&path)?;
    let stored: u64 = match text.trim_end().parse() {
        Ok(stored) => stored,
        // The first start.
        Err(_) if text.is_empty() => 0,
        Err(_) => {
            tracing::warn!(path = %path.display(), "ignored the stored generation: not a number");
            0
        }
    };
    let now = runtime::milliseconds(clock.since_epoch());
    let next = stored.saturating_add(1).max(now);
    match runtime::files::write_file(&path, format!("{next}\n"), 0o600) {
        Err(error) if runtime::is_disk_full(&error) => {
            let error = runtime::chain_text(&error);
            tracing::warn!(error, "the generation is not stored");
        }
        stored => stored?,
    }
    Ok(Generation(next))
}

/// Returns what is left of `pause` since the last start. Blocks.
pub(crate) fn rest_of_pause(pause: Duration, state_dir: &Path, clock: &Clock) -> Duration {
    pause.saturating_sub(clock.since_epoch().saturating_sub(last_start(state_dir)))
}

/// Returns the time of the last start since 1970; zero if there was none. Blocks.
pub(crate) fn last_start(state_dir: &Path) -> Duration {
    let text = runtime::files::read_optional(&state_dir.join(FILE)).unwrap_or_default();
    Duration::from_millis(text.trim_end().parse().unwrap_or(0))
}

const FILE: &str = "gossip-generation";

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::Generation;
    use runtime::{Clock, UnixTime};

    use super::{FILE, next_generation, rest_of_pause};

    #[test]
    fn generation_increases_even_if_the_clock_is_set_back() {
        let dir = tempfile::tempdir().unwrap();
        let (clock, manual) = Clock::manual(UnixTime::since_unix_epoch(Duration::from_secs(100)));
        let next = || next_generation(dir.path(), &clock).unwrap();
        assert_eq!(next(), Generation(100_000));
        assert_eq!(next(), Generation(100_001));
        manual.set(UnixTime::since_unix_epoch(Duration::from_secs(7)));
        assert_eq!(next(), Generation(100_002));
        manual.set(UnixTime::since_unix_epoch(Duration::from_secs(200)));
        assert_eq!(next(), Generation(200_000));
        let stored = std::fs::read_to_string(dir.path().join(FILE)).unwrap();
        assert_eq!(stored, "200000\n");
    }

    #[test]
    fn only_a_start_soon_after_the_last_one_has_to_wait() {
        let dir = tempfile::tempdir().unwrap();
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let (clock, manual) = Clock::manual(at(100));
        let rest = || rest_of_pause(Duration::from_secs(5), dir.path(), &clock).as_secs();
        assert_eq!(rest(), 0);
        next_generation(dir.path(), &clock).unwrap();
        for (now, expected) in [(102, 3), (105, 0), (7, 5)] {
            manual.set(at(now));
            assert_eq!(rest(), expected, "at {now}");
        }
    }

    #[test]
    fn released_generations_are_continued() {
        let released = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/released");
        let (clock, _manual) = Clock::manual(UnixTime::since_unix_epoch(Duration::from_secs(9)));
        for (state, stored) in [
            ("a9e8612/broker-state", 1_798_098_263_525),
            ("6c24205c/agent-state", 1_798_099_624_903),
            ("94f91527/agent-state", 1_798_265_943_499),
            ("94f91527/broker-state", 1_798_265_920_611),
            ("5f1e0168/agent-state", 1_798_525_492_696),
            ("5f1e0168/broker-state", 1_798_525_175_305),
            ("d12844eb/agent-state", 1_798_688_648_621),
            ("d12844eb/broker-state", 1_798_688_642_781),
            ("5d7334f9/agent-state", 1_798_863_502_341),
            ("5d7334f9/broker-state", 1_798_863_496_010),
            ("46f98cf0/agent-state", 1_799_089_123_479),
            ("46f98cf0/broker-state", 1_799_089_118_504),
            ("1fef7a42/agent-state", 1_799_501_824_738),
            ("1fef7a42/broker-state", 1_799_501_812_789),
        ] {
            let dir = tempfile::tempdir().unwrap();
            std::fs::copy(format!("{released}/{state}/{FILE}"), dir.path().join(FILE)).unwrap();
            let next = next_generation(dir.path(), &clock).unwrap();
            assert_eq!(next, Generation(stored + 1), "{state}");
        }
    }

    #[test]
    fn damaged_file_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(FILE), "\0\0\0").unwrap();
        let (clock, _manual) = Clock::manual(UnixTime::since_unix_epoch(Duration::from_secs(9)));
        assert_eq!(
            next_generation(dir.path(), &clock).unwrap(),
            Generation(9_000)
        );
    }

    #[test]
    fn missing_directory_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let missing = dir.path().join("missing");
        let error = next_generation(&missing, &Clock::system()).unwrap_err();
        let expected = format!("can't write {}", missing.join(FILE).display());
        assert_eq!(error.to_string(), expected);
    }
}
