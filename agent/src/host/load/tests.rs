use std::fs;
use std::path::Path;
use std::time::Duration;

use proptest::prelude::proptest;
use proto::{Load, SessionId, Username};
use tempfile::TempDir;

use super::{LoadReader, cgroup, cpu, procfs};
use crate::inventory::ActiveSession;

/// A directory with the files of a server's `/proc` and `/sys`.
struct Root(TempDir);

impl Root {
    fn server() -> Self {
        let root = Self(tempfile::tempdir().unwrap());
        root.write("proc/loadavg", "0.50 0.25 0.24 1/91 17787\n");
        root.write(
            "proc/meminfo",
            "MemTotal: 16000000 kB\nMemAvailable: 12000000 kB\n",
        );
        root.write(
            "proc/pressure/cpu",
            "some avg10=12.50 avg60=1.25 avg300=1.49 total=1\n",
        );
        root.write(
            "proc/pressure/memory",
            "some avg10=1.00 avg60=1.25 avg300=1.49 total=1\n",
        );
        root.write("sys/devices/system/cpu/online", "0-3\n");
        root
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn remove(&self, path: &str) {
        fs::remove_file(self.0.path().join(path)).unwrap();
    }

    fn read(&self) -> Option<Load> {
        LoadReader::new(self.0.path().to_owned(), None).read(&[])
    }

    fn mhz(&self) -> u32 {
        self.read().unwrap().mhz
    }
}

fn expected() -> Load {
    Load {
        cores: 4,
        mhz: 2400,
        memory_total_mb: 16_384,
        memory_used_mb: 4096,
        predicted: None,
        load1: 0.5,
        load5: 0.25,
        pressure_cpu: Some(0.125),
        pressure_memory: Some(0.01),
        busy: None,
    }
}

#[test]
fn load_is_read_from_files_below_the_root() {
    assert_eq!(Root::server().read(), Some(expected()));
}

#[test]
fn only_required_files_prevent_a_load() {
    let root = Root::server();
    root.remove("proc/pressure/cpu");
    assert_eq!(
        root.read(),
        Some(Load {
            pressure_cpu: None,
            ..expected()
        })
    );
    root.write("proc/pressure/memory", "nonsense");
    let without = Load {
        pressure_cpu: None,
        pressure_memory: None,
        ..expected()
    };
    assert_eq!(root.read(), Some(without));
    root.remove("sys/devices/system/cpu/online");
    assert_eq!(root.read(), None);
}

#[test]
fn frequency_sources_are_used_in_order_of_preference() {
    let root = Root::server();
    assert_eq!(root.mhz(), 2400);
    root.write("proc/cpuinfo", "model name : X @ 2.90GHz\n");
    assert_eq!(root.mhz(), 2900);
    root.write(
        "sys/devices/system/cpu/cpu0/cpufreq/cpuinfo_max_freq",
        "3600000\n",
    );
    root.write(
        "sys/devices/system/cpu/cpu1/cpufreq/cpuinfo_max_freq",
        "3400000\n",
    );
    // The current frequency must not be used.
    root.write(
        "sys/devices/system/cpu/cpu0/cpufreq/scaling_cur_freq",
        "800000\n",
    );
    assert_eq!(root.mhz(), 3500);
    let mut reader = LoadReader::new(root.0.path().to_owned(), Some(2000));
    assert_eq!(reader.read(&[]).unwrap().mhz, 2000);
}

#[test]
fn demand_is_predicted_from_user_slices() {
    let stat = "usage_usec 600000000\n";
    let nanoseconds = "600000000000\n";
    for (slice, file, usage) in [
        ("user.slice", "cpu.stat", stat),
        ("unified/user.slice", "cpu.stat", stat),
        ("cpu,cpuacct/user.slice", "cpuacct.usage", nanoseconds),
    ] {
        let root = Root::server();
        let slice = format!("sys/fs/cgroup/{slice}");
        // Version 1 has a file of this name, too.
        root.write(&format!("{slice}/cpu.stat"), "nr_periods 0\n");
        root.write(&format!("{slice}/{file}"), usage);
        // The only user that exists on every machine.
        root.write(&format!("{slice}/user-0.slice/{file}"), usage);
        let session = |name: &str| ActiveSession {
            id: SessionId::parse(name).unwrap(),
            user: Username::parse(name).unwrap(),
            active: Duration::from_secs(600),
        };
        let mut reader = LoadReader::new(root.0.path().to_owned(), None);
        let predicted = reader
            .read(&[session("root"), session("no-such-user")])
            .unwrap()
            .predicted;
        let expected = (120.0 + 600.0) / 1200.0 + 0.2;
        assert!(
            (predicted.unwrap() - expected).abs() < 1e-9,
            "{predicted:?}"
        );
        assert_eq!(reader.read(&[]).unwrap().predicted, Some(0.0));
    }
}

#[test]
fn load_of_this_machine_is_readable() {
    let load = LoadReader::new(Path::new("/").to_owned(), None)
        .read(&[])
        .unwrap();
    assert!(load.cores > 0 && load.memory_total_mb > 0, "{load:?}");
    assert!(load.memory_used_mb <= load.memory_total_mb, "{load:?}");
    println!("{load:?}");
}

proptest! {
    #[test]
    fn parsers_never_panic(
        key in "processor|model name|bogomips|flags|MemTotal|MemAvailable|usage_usec|some avg10=",
        separator in "[:= \t-]{0,3}",
        value in "[0-9@., -]{0,40}(GHz|MHz|kB)?|\\PC{0,20}",
    ) {
        let text = format!("{key}{separator}{value}\n{value}");
        let _ = (procfs::load_averages(&value), procfs::memory(&text), procfs::pressure(&text));
        let _ = (cpu::online(&value), cpu::from_cpuinfo(&text));
        let _ = cpu::from_cpufreq([value.as_str()]);
        let _ = cgroup::cpu_usage(&text);
    }
}
