//! The results of a run.
//!
//! Latencies, hits and errors cover the operations that were *due* while the run measured, even if
//! their responses came after its end. So a server that stalls at the end is charged like one that
//! stalls at the beginning. Throughput covers the operations that were *answered* in that time,
//! whenever they were due.

use std::fmt;
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;

use crate::options::Options;
use crate::processes::Usage;
use crate::workload::Operation;

/// Longest latency that the histograms distinguish. No operation is waited for longer.
pub(crate) const LATENCY_MAX: Duration = Duration::from_secs(60);

/// The same in microseconds, the unit of the histograms.
const LATENCY_US_MAX: u64 = LATENCY_MAX.as_secs() * 1_000_000;

/// Results of one client, or of all clients.
#[derive(Debug, Clone)]
pub struct Tally {
    latency: [Histogram<u64>; 3],
    /// Operations that were answered while the run measured.
    pub finished: u64,
    /// Gets that found a value.
    pub hits: u64,
    /// Gets that found no value.
    pub misses: u64,
    /// Responses that showed more than one sibling.
    pub with_siblings: u64,
    /// Operations that failed, by status code; 0 if there was no response.
    pub errors: std::collections::BTreeMap<u16, u64>,
    /// Failed operations that were given up after the timeout.
    pub timeouts: u64,
}

impl Default for Tally {
    fn default() -> Self {
        let histogram = || {
            Histogram::new_with_bounds(1, LATENCY_US_MAX, 3)
                .expect("the bounds and three digits are valid")
        };
        Self {
            latency: [histogram(), histogram(), histogram()],
            finished: 0,
            hits: 0,
            misses: 0,
            with_siblings: 0,
            errors: std::collections::BTreeMap::new(),
            timeouts: 0,
        }
    }
}

impl Tally {
    /// Records the latency of an operation that was answered, or given up.
    pub fn record(&mut self, operation: Operation, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.latency[operation as usize].saturating_record(micros.clamp(1, LATENCY_US_MAX));
    }

    /// Records a failed operation.
    pub fn fail(&mut self, status: u16) {
        *self.errors.entry(status).or_default() += 1;
    }

    /// Adds the results of another client.
    pub fn add(&mut self, other: &Self) {
        for (mine, theirs) in self.latency.iter_mut().zip(&other.latency) {
            mine.add(theirs).expect("all histograms have the same bounds");
        }
        self.finished += other.finished;
        self.timeouts += other.timeouts;
        self.hits += other.hits;
        self.misses += other.misses;
        self.with_siblings += other.with_siblings;
        for (status, count) in &other.errors {
            *self.errors.entry(*status).or_default() += count;
        }
    }
}

/// Latency of one kind of operation.
#[derive(Debug, Clone, Serialize)]
pub struct Latency {
    /// The kind.
    pub operation: &'static str,
    /// Operations that were due and succeeded, or were given up after the timeout.
    pub count: u64,
    /// Mean in milliseconds.
    pub mean_ms: f64,
    /// Percentiles in milliseconds.
    pub p50_ms: f64,
    /// 90th percentile.
    pub p90_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
    /// 99.9th percentile.
    pub p999_ms: f64,
    /// The slowest operation.
    pub max_ms: f64,
}

/// Resources that the server processes used.
#[derive(Debug, Clone, Serialize)]
pub struct Servers {
    /// Processes that were read at both ends of the run.
    pub processes: usize,
    /// CPU time per answered operation in microseconds.
    pub cpu_us_per_op: f64,
    /// Cores kept busy on average.
    pub cores: f64,
    /// Resident memory at the end in MiB.
    pub rss_mib: f64,
}

/// The results of a run.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// Version of this form.
    pub format: u32,
    /// The options of the run.
    pub options: Options,
    /// Seconds measured.
    pub seconds: f64,
    /// Operations that were answered in these seconds, whenever they were due.
    pub operations: u64,
    /// The same per second.
    pub ops_per_s: f64,
    /// Latency by kind of operation, counted from when the operation was due. Kinds that did not
    /// occur are left out.
    pub latency: Vec<Latency>,
    /// Share of gets that found a value.
    pub hit_rate: Option<f64>,
    /// Responses that showed more than one sibling.
    pub with_siblings: u64,
    /// Failed operations by status code; 0 if there was no response.
    pub errors: std::collections::BTreeMap<u16, u64>,
    /// Failed operations that were given up after the timeout.
    pub timeouts: u64,
    /// CPU and memory of the servers, if their process ids were given.
    pub servers: Option<Servers>,
}

impl Report {
    /// Puts the results together.
    pub fn new(
        options: &Options,
        tally: &Tally,
        elapsed: Duration,
        before: Usage,
        after: Usage,
    ) -> Self {
        let seconds = elapsed.as_secs_f64();
        let latency: Vec<Latency> = Operation::ALL
            .into_iter()
            .zip(&tally.latency)
            .filter(|(_, histogram)| !histogram.is_empty())
            .map(|(operation, histogram)| latency(operation, histogram))
            .collect();
        let operations = tally.finished;
        let done = operations.max(1) as f64;
        let cpu = after.cpu.saturating_sub(before.cpu).as_secs_f64();
        let servers = (after.processes > 0).then(|| Servers {
            processes: after.processes.min(before.processes),
            cpu_us_per_op: cpu * 1e6 / done,
            cores: cpu / seconds,
            rss_mib: after.rss_bytes as f64 / (1024.0 * 1024.0),
        });
        let gets = tally.hits + tally.misses;
        Self {
            format: 1,
            options: options.clone(),
            seconds,
            operations,
            ops_per_s: operations as f64 / seconds,
            latency,
            hit_rate: (gets > 0).then(|| tally.hits as f64 / gets as f64),
            with_siblings: tally.with_siblings,
            errors: tally.errors.clone(),
            timeouts: tally.timeouts,
            servers,
        }
    }
}

fn latency(operation: Operation, histogram: &Histogram<u64>) -> Latency {
    let ms = |micros: u64| micros as f64 / 1000.0;
    Latency {
        operation: operation.name(),
        count: histogram.len(),
        mean_ms: histogram.mean() / 1000.0,
        p50_ms: ms(histogram.value_at_quantile(0.5)),
        p90_ms: ms(histogram.value_at_quantile(0.9)),
        p99_ms: ms(histogram.value_at_quantile(0.99)),
        p999_ms: ms(histogram.value_at_quantile(0.999)),
        max_ms: ms(histogram.max()),
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let options = &self.options;
        let kind = options.rate.map_or("closed loop".to_owned(), |r| format!("open loop {r}/s"));
        let (min, max) = (options.value_size.min, options.value_size.max);
        let size = if min == max { min.to_string() } else { format!("{min} to {max}") };
        writeln!(
            f,
            "{kind}, {} clients, {}, {} keys, {size} bytes",
            options.clients, options.mix, options.keys
        )?;
        writeln!(
            f,
            "{} operations answered in {:.1} s: {:.0} op/s",
            self.operations, self.seconds, self.ops_per_s
        )?;
        writeln!(
            f,
            "{:<8}{:>10}{:>10}{:>10}{:>10}{:>10}{:>10}{:>10}",
            "ms", "count", "mean", "p50", "p90", "p99", "p99.9", "max"
        )?;
        for l in &self.latency {
            writeln!(
                f,
                "{:<8}{:>10}{:>10.3}{:>10.3}{:>10.3}{:>10.3}{:>10.3}{:>10.3}",
                l.operation, l.count, l.mean_ms, l.p50_ms, l.p90_ms, l.p99_ms, l.p999_ms, l.max_ms
            )?;
        }
        if let Some(rate) = self.hit_rate {
            writeln!(
                f,
                "hit rate {:.2} %, answers with siblings {}",
                rate * 100.0,
                self.with_siblings
            )?;
        }
        if let Some(servers) = &self.servers {
            writeln!(
                f,
                "servers: {} processes, {:.1} µs CPU per operation, {:.2} cores, {:.1} MiB resident",
                servers.processes, servers.cpu_us_per_op, servers.cores, servers.rss_mib
            )?;
        }
        let failed: u64 = self.errors.values().sum();
        write!(f, "errors {failed}")?;
        for (status, count) in &self.errors {
            match status {
                0 => write!(f, ", no answer: {count} ({} timed out)", self.timeouts)?,
                _ => write!(f, ", {status}: {count}")?,
            }
        }
        Ok(())
    }
}
