//! The times at which certificates are renewed.

use std::time::Duration;

use runtime::{DAY, after};
use rustls_pki_types::UnixTime;

use crate::certificate::create::BACK_DATING;

/// Interval between checks of the clock and the files. Short, since the clock can be corrected.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// How long after its end the CA service renews the certificate of an absent host: a farm may be switched
/// off for a summer.
pub const RENEWABLE_FOR: Duration = Duration::from_secs(90 * DAY.as_secs());

/// Returns the time after which a certificate is renewed: after 28 % to 33 % of its lifetime. The
/// random serial number decides, so that members that joined together don't renew together.
pub(crate) fn renewal_time(not_before: UnixTime, not_after: UnixTime, serial: &str) -> UnixTime {
    // The first digits are not random, see `serial_bytes` in `crate::certificate::create`.
    let last_digits = serial.get(serial.len().saturating_sub(4)..);
    let random = last_digits.and_then(|digits| u16::from_str_radix(digits, 16).ok());
    let share = 0.28 + 0.05 * f64::from(random.unwrap_or_default()) / f64::from(u16::MAX);
    let issued = after(not_before, BACK_DATING);
    after(issued, validity(issued, not_after).mul_f64(share))
}

/// Returns the pause after a failed renewal. Allows more than 100 attempts until the end of the validity.
pub(crate) fn retry_interval(not_before: UnixTime, not_after: UnixTime) -> Duration {
    let pause = validity(not_before, not_after) / 200;
    pause.clamp(Duration::from_secs(1), Duration::from_secs(60 * 60))
}

fn validity(not_before: UnixTime, not_after: UnixTime) -> Duration {
    Duration::from_secs(not_after.as_secs().saturating_sub(not_before.as_secs()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls_pki_types::UnixTime;

    use super::{renewal_time, retry_interval};

    fn at(seconds: u64) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_secs(seconds))
    }

    #[test]
    fn renewal_is_spread_and_leaves_two_thirds_of_the_lifetime() {
        for (serial, expected) in [
            ("4fff0000", 1280),
            ("4fff8000", 1305),
            ("4fffffff", 1330),
            ("", 1280),
            ("xyzxyz", 1280),
        ] {
            assert_eq!(renewal_time(at(880), at(2000), serial), at(expected));
        }
        // A certificate that ends before it begins is renewed at once.
        assert_eq!(renewal_time(at(880), at(10), "4fffffff"), at(1000));
    }

    #[test]
    fn failed_renewals_are_repeated_many_times_before_the_end() {
        let day = 24 * 60 * 60;
        for (validity, seconds) in [(14 * day, 3600), (day, 432), (180, 1), (0, 1)] {
            assert_eq!(retry_interval(at(0), at(validity)).as_secs(), seconds);
        }
    }
}
