//! Tests from the kernel's files to the measurement. `tests/samples/kernel/README.md` describes the recordings.

mod learning;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use proptest::prelude::proptest;
use proto::{Load, SessionId, Username};
use tempfile::TempDir;

use super::{Meter, Sample, SampleReader, SampleTime, cgroup, cpu, procfs};
use crate::inventory::LiveSession;

/// A directory with the files of a server's `/proc` and `/sys`.
struct Root(TempDir);

impl Root {
    /// It has 16.4 GB, of which 4.1 are in use, and 4 cores.
    fn server() -> Self {
        let root = Self(tempfile::tempdir().unwrap());
        root.write("proc/loadavg", "0.50 0.25 0.24 1/91 17787\n");
        root.write("proc/meminfo", MEMINFO);
        root.write("sys/devices/system/cpu/online", "0-3\n");
        root
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn sample(&self) -> Option<Sample> {
        sample_below(self.0.path())
    }

    fn load(&self) -> Load {
        load_after(vec![self.sample().unwrap()], &[])
    }
}

const MEMINFO: &str = "MemTotal: 16000000 kB\nMemAvailable: 12000000 kB\n";

fn user(name: &str) -> Username {
    Username::parse(name).unwrap()
}

fn sample_below(root: &Path) -> Option<Sample> {
    let mut reader = SampleReader::new(root.to_owned(), None);
    reader.set_name(1001, user("alice"));
    reader.set_name(1002, user("bob"));
    reader.read(&BTreeSet::new())
}

fn time(seconds: u64) -> SampleTime {
    SampleTime {
        monotonic: Duration::from_secs(seconds),
        since_epoch: Duration::from_secs(1_800_000_000 + seconds),
    }
}

/// Returns the load after samples that are 10 s apart.
fn load_after(samples: Vec<Sample>, sessions: &[LiveSession]) -> Load {
    let mut meter = Meter::default();
    let measure = |(sample, n): (Sample, u64)| meter.measure(sample, sessions, time(10 * n)).load;
    let loads = Vec::from_iter(samples.into_iter().zip(0_u64..).map(measure));
    *loads.last().unwrap()
}

fn recorded_samples(situation: &str) -> Vec<Sample> {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/samples/kernel");
    let roots = ["", "before", "after"].map(|moment| folder.join(situation).join(moment));
    roots.iter().filter_map(|root| sample_below(root)).collect()
}

fn recorded(situation: &str) -> Load {
    load_after(recorded_samples(situation), &[])
}

/// Asserts that a figure is within a tenth of the truth.
#[track_caller]
fn assert_near(found: f64, truth: f64) {
    assert!(
        (found / truth - 1.0).abs() < 0.1,
        "{found} instead of {truth}"
    );
}

fn mib(mb: u64) -> f64 {
    f64::from(u32::try_from(mb).unwrap()) / 1.048_576
}

#[test]
fn limits_of_the_users_slice_are_the_size_of_the_server() {
    let load = recorded("limited-slice");
    assert_near(mib(load.memory_total_mb), 1024.0);
    // With tmpfs, but without the page cache.
    assert_near(mib(load.memory_used_mb), 400.0);
    assert_eq!(load.cores, 2);
    assert_near(load.capacity(), 1.5);
    assert_near(load.predicted.unwrap(), 1.0);
    assert_near(load.busy.unwrap(), 1.0 / 1.5);
}

#[test]
fn limits_of_a_container_are_the_size_of_the_server() {
    let load = recorded("container");
    assert_near(mib(load.memory_total_mb), 512.0);
    assert_near(mib(load.memory_used_mb), 300.0);
    assert_near(load.capacity(), 1.0);
    assert_near(load.predicted.unwrap(), 0.5);
}

#[test]
fn user_who_waits_at_a_personal_limit_demotes_no_server() {
    let samples = recorded_samples("user-at-quota");
    assert!(samples[1].pressure_cpu > Some(0.9));
    let load = load_after(samples, &[]);
    assert_eq!((load.cores, load.pressure_cpu), (4, Some(0.0)));

    let samples = recorded_samples("user-at-memory-limit");
    assert!(samples[0].pressure_memory > Some(0.2));
    let host = samples[0].memory;
    let load = load_after(samples, &[]);
    assert_eq!(load.pressure_memory, Some(0.0));
    // The 300 MiB above the limit stay in swap.
    let in_ram = (host.total - host.available) / 1_000_000;
    assert_near(mib(load.memory_used_mb), mib(in_ram));
}

#[test]
fn sessions_in_swap_count_once_with_their_full_size() {
    // What is only in swap, minus the RAM that holds it.
    for (situation, returning_mib) in [("swapped", 301.0 - 137.0), ("zram", 297.0 - 111.0)] {
        let sample = recorded_samples(situation).remove(0);
        let needed = super::room::memory_needed(&sample.users[&user("alice")]).unwrap();
        assert_near(needed / 1_048_576.0, 400.0);
        let in_ram = (sample.memory.total - sample.memory.available) / 1_000_000;
        let load = load_after(vec![sample], &[]);
        assert_near(mib(load.memory_used_mb - in_ram), returning_mib);
    }
}

#[test]
fn all_swap_counts_if_slices_do_not_tell_whose_it_is() {
    let root = Root::server();
    let swap = "SwapCached: 1000000 kB\nSwapTotal: 30000000 kB\nSwapFree: 9000000 kB\n";
    root.write("proc/meminfo", &format!("{MEMINFO}{swap}"));
    assert_eq!(root.load().memory_used_mb, 4096 + 20_480);
}

#[test]
fn cache_of_zfs_is_available_except_in_a_container() {
    let root = Root::server();
    // The format of OpenZFS's kstat files.
    let arcstats = "9 1 0x01 147 39984 4516 9213\nname       type data\nc_min      4    500000000\n\
                    size       4    3500000000\nhdr_size   4    1000\n";
    root.write("proc/spl/kstat/zfs/arcstats", arcstats);
    assert_eq!(root.load().memory_used_mb, 4096 - 3000);
    root.write("run/systemd/container", "lxc\n");
    assert_eq!(root.load().memory_used_mb, 4096);
}

#[test]
fn limits_of_cgroup_version_1_count() {
    let root = Root::server();
    let stat = "rss 0\nhierarchical_memory_limit 8000000000\ntotal_cache 900000000\ntotal_rss 2000000000\n\
                total_rss_huge 0\ntotal_shmem 500000000\ntotal_swap 0\n";
    root.write("sys/fs/cgroup/memory/user.slice/memory.stat", stat);
    for (file, text) in [
        ("cpu.cfs_quota_us", "300000\n"),
        ("cpu.cfs_period_us", "100000\n"),
    ] {
        root.write(
            &format!("sys/fs/cgroup/cpu,cpuacct/user.slice/{file}"),
            text,
        );
    }
    let load = root.load();
    let found = (load.cores, load.memory_total_mb, load.memory_used_mb);
    assert_eq!(found, (3, 8000, 2500));
}

#[test]
fn other_work_can_leave_less_than_a_limit_allows() {
    let root = Root::server();
    let files = [
        ("stat", ""),
        ("current", "1000000000"),
        ("high", "15000000000"),
    ];
    for (file, text) in files {
        root.write(&format!("sys/fs/cgroup/user.slice/memory.{file}"), text);
    }
    let load = root.load();
    let free = load.memory_total_mb - load.memory_used_mb;
    assert_eq!((load.memory_total_mb, free), (15_000, 12_288));
}

#[test]
fn jobs_outside_running_sessions_count_and_only_then_does_pressure() {
    let root = Root::server();
    root.write("proc/pressure/cpu", "some avg10=60.00 avg60=1.25 total=1\n");
    // The ticks of 10 s: user, nice, system, idle, iowait, irq, softirq and steal.
    for (ticks, demand, pressure) in [
        ("1000 0 0 2000 1000 0 0 0", 1.0, 0.0),
        ("3000 0 0 200 0 0 0 800", 3.8, 0.6),
    ] {
        let samples = ["0 0 0 0 0 0 0 0", ticks].map(|ticks| {
            root.write("proc/stat", &format!("cpu  {ticks} 0 0\n"));
            root.sample().unwrap()
        });
        let load = load_after(samples.into(), &[]);
        assert_near(load.predicted.unwrap(), demand);
        assert_eq!(load.pressure_cpu, Some(pressure));
    }
}

#[test]
fn only_required_files_prevent_a_load() {
    let root = Root::server();
    root.write("proc/pressure/cpu", "nonsense");
    let expected = Load {
        cores: 4,
        mhz: 2400,
        memory_total_mb: 16_384,
        memory_used_mb: 4096,
        predicted: None,
        load1: 0.5,
        load5: 0.25,
        pressure_cpu: None,
        pressure_memory: Some(0.0),
        busy: None,
    };
    assert_eq!(root.load(), expected);
    root.write("sys/devices/system/cpu/online", "");
    assert_eq!(root.sample(), None);
}

#[test]
fn frequency_sources_are_used_in_order_of_preference() {
    let root = Root::server();
    assert_eq!(root.load().mhz, 2400);
    root.write("proc/cpuinfo", "model name : X @ 2.90GHz\n");
    assert_eq!(root.load().mhz, 2900);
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
    assert_eq!(root.load().mhz, 3500);
    let mut reader = SampleReader::new(root.0.path().to_owned(), Some(2000));
    assert_eq!(reader.read(&BTreeSet::new()).unwrap().mhz, 2000);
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
        let sessions = ["root", "no-such-user"].map(|name| LiveSession {
            id: SessionId::parse(name).unwrap(),
            user: user(name),
            profile: None,
            age: Duration::from_secs(600),
            active: Some(Duration::from_secs(600)),
        });
        let users = sessions.iter().map(|session| &session.user).collect();
        let sample = SampleReader::new(root.0.path().to_owned(), None).read(&users);
        let samples = Vec::from_iter(sample);
        let predicted = load_after(samples.clone(), &sessions).predicted;
        assert_near(predicted.unwrap(), (120.0 + 600.0) / 1200.0 + 0.2);
        assert_eq!(load_after(samples, &[]).predicted, Some(0.0));
    }
}

#[test]
fn load_of_this_machine_is_readable() {
    let load = load_after(Vec::from_iter(sample_below(Path::new("/"))), &[]);
    assert!(load.cores > 0 && load.memory_total_mb > 0, "{load:?}");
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
        let _ = (cgroup::stat_value(&text, &key), cgroup::quota(&value));
        let _ = (procfs::reclaimable_arc(&text), procfs::zram_use(&value));
    }
}
