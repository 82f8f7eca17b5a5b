//! CPU time, memory, threads and file descriptors of this process, from `/proc` of Linux. A value
//! that cannot be read keeps its last state.

use std::fs;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Counter, IntGauge};
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the limit of open files of this process to the allowed maximum. Each connection takes
/// one, and the usual soft limit of 1,024 is for programs that use `select`.
///
/// Fails if the operating system refuses.
pub(crate) fn raise_file_limit() -> rustix::io::Result<()> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
}

/// The number of files that this process may have open at once.
pub(crate) fn file_limit() -> usize {
    let current = getrlimit(Resource::Nofile).current;
    current.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

/// The metrics that every client library of Prometheus provides for its process.
#[derive(Debug)]
pub(crate) struct ProcessCollector {
    cpu_seconds: Counter,
    max_fds: IntGauge,
    open_fds: IntGauge,
    resident_bytes: IntGauge,
    start_seconds: IntGauge,
    threads: IntGauge,
    virtual_bytes: IntGauge,
}

impl ProcessCollector {
    pub(crate) fn new() -> Result<Self, prometheus::Error> {
        Ok(Self {
            cpu_seconds: Counter::new(
                "process_cpu_seconds_total",
                "Total user and system CPU time spent in seconds.",
            )?,
            max_fds: IntGauge::new("process_max_fds", "Maximum number of open file descriptors.")?,
            open_fds: IntGauge::new("process_open_fds", "Number of open file descriptors.")?,
            resident_bytes: IntGauge::new(
                "process_resident_memory_bytes",
                "Resident memory size in bytes.",
            )?,
            start_seconds: IntGauge::new(
                "process_start_time_seconds",
                "Start time of the process since unix epoch in seconds.",
            )?,
            threads: IntGauge::new("process_threads", "Number of OS threads in the process.")?,
            virtual_bytes: IntGauge::new(
                "process_virtual_memory_bytes",
                "Virtual memory size in bytes.",
            )?,
        })
    }

    fn all(&self) -> [&dyn Collector; 7] {
        [
            &self.cpu_seconds,
            &self.max_fds,
            &self.open_fds,
            &self.resident_bytes,
            &self.start_seconds,
            &self.threads,
            &self.virtual_bytes,
        ]
    }

    fn read(&self) {
        if let Some(max) = getrlimit(Resource::Nofile).current {
            self.max_fds.set(signed(max));
        }
        if let Ok(open) = fs::read_dir("/proc/self/fd") {
            // One of them is open only for reading this folder.
            self.open_fds.set(signed(open.count().saturating_sub(1) as u64));
        }
        let Some(stat) = fs::read_to_string("/proc/self/stat").ok().and_then(|s| Stat::parse(&s))
        else {
            return;
        };
        // Two collections may run at the same time and finish in reverse order: the counter must
        // not fall.
        let more = stat.cpu_ticks as f64 / clock_ticks_per_second() as f64 - self.cpu_seconds.get();
        self.cpu_seconds.inc_by(more.max(0.0));
        self.resident_bytes.set(signed(stat.resident_pages * page_size() as u64));
        self.threads.set(signed(stat.threads));
        self.virtual_bytes.set(signed(stat.virtual_bytes));
        if let Some(boot) = fs::read_to_string("/proc/stat").ok().and_then(|s| boot_seconds(&s)) {
            self.start_seconds.set(signed(boot + stat.start_ticks / clock_ticks_per_second()));
        }
    }
}

impl Collector for ProcessCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.all().into_iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        self.read();
        self.all().into_iter().flat_map(Collector::collect).collect()
    }
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// The fields of `/proc/PID/stat` that are exported.
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    cpu_ticks: u64,
    threads: u64,
    /// Since the machine was started.
    start_ticks: u64,
    virtual_bytes: u64,
    resident_pages: u64,
}

impl Stat {
    fn parse(text: &str) -> Option<Self> {
        // The second field is the name of the program in brackets, which may contain anything.
        let (_, rest) = text.rsplit_once(") ")?;
        let fields: Vec<&str> = rest.split_whitespace().collect();
        // proc(5) counts fields from 1, and the third is the first here.
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        Some(Self {
            cpu_ticks: field(14)? + field(15)?,
            threads: field(20)?,
            start_ticks: field(22)?,
            virtual_bytes: field(23)?,
            resident_pages: field(24)?,
        })
    }
}

/// The start time of the machine, from `/proc/stat`.
fn boot_seconds(text: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found_after_any_program_name() {
        let tail = "S 1 7 7 0 -1 4194560 30 0 2 0 150 50 0 0 20 0 12 0 4242 9000000 321 18446744073709551615";
        let found = Stat {
            cpu_ticks: 200,
            threads: 12,
            start_ticks: 4242,
            virtual_bytes: 9_000_000,
            resident_pages: 321,
        };
        for name in ["atoll", "a b", "x) R 1 (y"] {
            assert_eq!(Stat::parse(&format!("7 ({name}) {tail}")).as_ref(), Some(&found), "{name}");
        }
        assert_eq!(Stat::parse("7 (atoll) S 1 7"), None);
        assert_eq!(boot_seconds("cpu  1 2\nbtime 1700000000\nprocesses 9\n"), Some(1_700_000_000));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_metrics_describe_this_process() {
        let collector = ProcessCollector::new().unwrap();
        collector.read();
        let open = collector.open_fds.get();
        let more: Vec<_> = (0..50).map(|_| fs::File::open("/proc/self/stat").unwrap()).collect();
        assert_eq!(collector.collect().len(), 7);
        // Other tests open and close files meanwhile.
        assert!(collector.open_fds.get() > open + 25, "{open}, then {}", collector.open_fds.get());
        drop(more);
        assert!(collector.max_fds.get() >= collector.open_fds.get());
        assert!(collector.resident_bytes.get() > 1 << 20);
        assert!(collector.virtual_bytes.get() >= collector.resident_bytes.get());
        assert!(collector.threads.get() >= 1);
        let boot = boot_seconds(&fs::read_to_string("/proc/stat").unwrap()).unwrap();
        assert!(collector.start_seconds.get() >= signed(boot));
    }
}
