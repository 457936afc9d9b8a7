//! Detects the number of processors and their frequency.
//!
//! The result is the maximum or base frequency, never the current one, which is low on an idle
//! server. The first available source is used:
//!
//! 1. `capacity_mhz` of the agent's configuration;
//! 2. `cpufreq/cpuinfo_max_freq` of the processors: the mean, since big and little cores differ;
//! 3. `@ 2.40GHz` in the model name of `/proc/cpuinfo` (Intel, also in virtual machines);
//! 4. half the bogomips of an x86 processor with a constant time stamp counter, which is
//!    its base frequency (AMD in virtual machines);
//! 5. 2400 MHz, the reference: most ARM servers and their virtual machines provide no frequency.

/// Counts the processors in a list such as `0-3,8`: `/sys/devices/system/cpu/online`.
pub(super) fn online(list: &str) -> Option<u32> {
    let mut count = 0u32;
    for range in list.trim().split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let first: u32 = first.parse().ok()?;
        let n_after = last.parse::<u32>().ok()?.checked_sub(first)?;
        count = count.checked_add(n_after.checked_add(1)?)?;
    }
    (1..=MAX_CORES).contains(&count).then_some(count)
}

/// Returns the mean of the frequencies in cpufreq's files, which are in kHz.
pub(super) fn from_cpufreq<'a>(files: impl IntoIterator<Item = &'a str>) -> Option<u32> {
    let mut sum = 0.0;
    let mut n = 0.0;
    for text in files {
        sum += text.trim().parse::<f64>().ok()?;
        n += 1.0;
    }
    // Without files, the mean is not a number, and so not plausible.
    plausible(sum / n / 1000.0)
}

/// Returns the frequency from the model name or the bogomips of the processor.
pub(super) fn from_cpuinfo(cpuinfo: &str) -> Option<u32> {
    if let Some(mhz) = value(cpuinfo, "model name").and_then(from_model_name) {
        return Some(mhz);
    }
    // Only x86 has this flag and derives bogomips from the time stamp counter.
    let mut flags = value(cpuinfo, "flags")?.split(' ');
    if flags.any(|flag| flag == "constant_tsc") {
        from_bogomips(value(cpuinfo, "bogomips")?)
    } else {
        None
    }
}

/// Returns the first value with this name: that of the first processor.
fn value<'a>(cpuinfo: &'a str, wanted: &str) -> Option<&'a str> {
    for line in cpuinfo.lines() {
        if let Some((name, value)) = line.split_once(':')
            && name.trim() == wanted
        {
            return Some(value.trim());
        }
    }
    None
}

fn from_model_name(name: &str) -> Option<u32> {
    let (_, frequency) = name.rsplit_once('@')?;
    let frequency = frequency.trim();
    let (number, unit_in_mhz) = match frequency.strip_suffix("GHz") {
        Some(number) => (number, 1000.0),
        None => (frequency.strip_suffix("MHz")?, 1.0),
    };
    plausible(number.trim_end().parse::<f64>().ok()? * unit_in_mhz)
}

fn from_bogomips(bogomips: &str) -> Option<u32> {
    plausible(bogomips.parse::<f64>().ok()? / 2.0)
}

fn plausible(mhz: f64) -> Option<u32> {
    let range = f64::from(MIN_MHZ)..=f64::from(MAX_MHZ);
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the range was checked"
    )]
    range.contains(&mhz).then(|| mhz.round() as u32)
}

/// Default if the frequency is unknown: the frequency of the reference core.
pub(super) const DEFAULT_MHZ: u32 = 2400;
/// Lowest plausible frequency.
pub(crate) const MIN_MHZ: u32 = 100;
/// Highest plausible frequency.
pub(crate) const MAX_MHZ: u32 = 20_000;
/// The kernel's own limit is 8192.
pub(super) const MAX_CORES: u32 = 8192;

#[cfg(test)]
mod tests {
    use super::{from_cpufreq, from_cpuinfo, online};

    #[test]
    fn processor_lists_are_counted() {
        let rows = [
            ("0\n", Some(1)),
            ("0-1\n", Some(2)),
            ("0-63,128-191\n", Some(128)),
            ("0,2,4-5", Some(4)),
            ("", None),
            ("3-1", None),
            ("0-99999", None),
            ("a-b", None),
        ];
        for (list, expected) in rows {
            assert_eq!(online(list), expected, "{list:?}");
        }
    }

    #[test]
    fn cpufreq_is_averaged_over_all_cores() {
        let rows: [(&[&str], Option<u32>); 5] = [
            (&["3700000\n", "3700000\n"], Some(3700)),
            (&["1800000\n", "2400000\n"], Some(2100)),
            (&[], None),
            (&["1800000", "<unknown>"], None),
            (&["0"], None),
        ];
        for (files, expected) in rows {
            assert_eq!(from_cpufreq(files.iter().copied()), expected, "{files:?}");
        }
    }

    #[test]
    // The sample epyc-in-a-vm is a complete recording, the others are excerpts.
    fn base_frequency_is_read_from_cpuinfo() {
        let sample = |name: &str| {
            let path = format!(
                "{}/tests/samples/cpuinfo/{name}",
                env!("CARGO_MANIFEST_DIR")
            );
            std::fs::read_to_string(path).unwrap()
        };
        let rows = [
            ("xeon", Some(2400)),
            ("epyc-in-a-vm", Some(2596)),
            ("ampere-altra-in-a-vm", None),
            ("raspberry-pi-4", None),
            ("power9", None),
        ];
        for (name, mhz) in rows {
            assert_eq!(from_cpuinfo(&sample(name)), mhz, "{name}");
        }
    }

    #[test]
    fn frequency_is_parsed_from_the_model_name() {
        let rows = [
            ("Intel(R) Xeon(R) CPU E5-2680 v4 @ 2.40GHz", Some(2400)),
            ("Intel(R) Core(TM)2 Duo CPU @ 800MHz", Some(800)),
            ("AMD Ryzen 7 2700X Eight-Core Processor", None),
            ("Weird @ 0.001GHz", None),
            ("Weird @ fastGHz", None),
            ("Weird @", None),
        ];
        for (name, expected) in rows {
            assert_eq!(
                from_cpuinfo(&format!("model name\t: {name}\n")),
                expected,
                "{name}"
            );
        }
    }
}
