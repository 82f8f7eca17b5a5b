//! Counts the busiest keys, buckets and API keys of this router in fixed memory.
//!
//! A name hashes to one small set, which keeps its frequent names by the algorithm of Misra and
//! Gries. A name with more than one in `TOP_WAYS + 1` operations of its set stays in it. It is
//! counted only while it is there, so no figure is too high.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::operators::messages::top::{Top, TopRow, Traffic};
use dynamo_core::time::Mono;
use parking_lot::Mutex;
use service_kit::auth::api_key::KeyId;

use crate::limits::{TOP_PERIOD, TOP_SETS, TOP_WAYS};
use crate::metrics::OperationKind;

/// One operation to count.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hit<'a> {
    pub(crate) at: Mono,
    pub(crate) api_key: Option<&'a KeyId>,
    pub(crate) kind: OperationKind,
    pub(crate) bytes: usize,
}

#[derive(Debug, Clone, Copy, Default)]
struct Counts {
    reads: u64,
    writes: u64,
    deletes: u64,
    bytes: u64,
}

impl Counts {
    fn operations(self) -> u64 {
        self.reads + self.writes + self.deletes
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Window {
    current: Counts,
    previous: Counts,
}

impl Window {
    fn add(&mut self, hit: Hit<'_>) {
        match hit.kind {
            OperationKind::Get => self.current.reads += 1,
            OperationKind::Put => self.current.writes += 1,
            OperationKind::Delete => self.current.deletes += 1,
        }
        self.current.bytes += hit.bytes as u64;
    }

    fn advance(&mut self, periods: u64) {
        let ended = std::mem::take(&mut self.current);
        self.previous = if periods == 1 { ended } else { Counts::default() };
    }

    fn traffic(self, time: Duration) -> Traffic {
        let Self { current, previous } = self;
        let rate = |count: u64| count as f64 / time.as_secs_f64();
        Traffic {
            reads_per_s: rate(current.reads + previous.reads),
            writes_per_s: rate(current.writes + previous.writes),
            deletes_per_s: rate(current.deletes + previous.deletes),
            bytes_per_s: rate(current.bytes + previous.bytes),
        }
    }
}

/// Hashes and scores lie together, so that most operations on rare names touch nothing else.
#[derive(Debug, Default)]
struct Set {
    period: u64,
    total: Window,
    hashes: [u64; TOP_WAYS],
    /// Operations of a name, less those that found the set full. At 0 it may be replaced.
    scores: [u64; TOP_WAYS],
    windows: [Window; TOP_WAYS],
    /// Copies, in buffers that are reused: the bytes of a key may be part of a large request.
    names: [Vec<u8>; TOP_WAYS],
}

impl Set {
    fn advance(&mut self, period: u64) {
        if period <= self.period {
            return;
        }
        let periods = period - std::mem::replace(&mut self.period, period);
        self.total.advance(periods);
        for (window, score) in self.windows.iter_mut().zip(&mut self.scores) {
            window.advance(periods);
            *score = window.previous.operations().min(*score);
        }
    }

    fn add(&mut self, hash: u64, name: &[&[u8]], hit: Hit<'_>) {
        self.total.add(hit);
        let known = self.hashes.iter().position(|known| *known == hash);
        match known.or_else(|| self.insert(hash, name)) {
            Some(way) => {
                self.scores[way] += 1;
                self.windows[way].add(hit);
            }
            None => self.scores.iter_mut().for_each(|score| *score -= 1),
        }
    }

    fn insert(&mut self, hash: u64, parts: &[&[u8]]) -> Option<usize> {
        let way = self.scores.iter().position(|score| *score == 0)?;
        (self.hashes[way], self.windows[way]) = (hash, Window::default());
        let name = &mut self.names[way];
        name.clear();
        name.reserve_exact(parts.iter().map(|part| part.len()).sum());
        parts.iter().for_each(|part| name.extend_from_slice(part));
        Some(way)
    }
}

#[derive(Debug)]
struct Table(Vec<Mutex<Set>>);

impl Table {
    fn new() -> Self {
        Self((0..TOP_SETS).map(|_| Mutex::default()).collect())
    }

    fn add(&self, period: u64, hash: u64, name: &[&[u8]], hit: Hit<'_>) {
        let mut set = self.0[hash as usize % TOP_SETS].lock();
        set.advance(period);
        set.add(hash, name, hit);
    }

    /// All traffic, and a row for each name that has a `text`.
    fn read(
        &self,
        period: u64,
        time: Duration,
        text: impl Fn(Vec<u8>) -> Option<String>,
    ) -> (Traffic, Vec<TopRow>) {
        let (mut total, mut found) = (Traffic::default(), Vec::new());
        for set in &self.0 {
            let mut set = set.lock();
            set.advance(period);
            total += set.total.traffic(time);
            found.extend(set.names.iter().cloned().zip(set.windows));
        }
        let rows = (found.into_iter().map(|(name, window)| (name, window.traffic(time))))
            .filter(|(_, traffic)| traffic.operations_per_s() > 0.0)
            .filter_map(|(name, traffic)| Some(TopRow { name: text(name)?, traffic }));
        (total, rows.collect())
    }
}

/// The counters of one router.
#[derive(Debug)]
pub(crate) struct Busiest {
    started: Mono,
    hasher: RandomState,
    keys: Table,
    buckets: Table,
    api_keys: Table,
}

impl Busiest {
    pub(crate) fn new(started: Mono) -> Self {
        let (keys, buckets, api_keys) = (Table::new(), Table::new(), Table::new());
        Self { started, hasher: RandomState::new(), keys, buckets, api_keys }
    }

    fn period(&self, now: Mono) -> u64 {
        now.since(self.started).as_secs() / TOP_PERIOD.as_secs()
    }

    pub(crate) fn count(&self, object: &ObjectKey, hit: Hit<'_>) {
        let name = [object.bucket().as_str().as_bytes(), b"/", object.key()];
        self.keys.add(self.period(hit.at), object.position().0 as u64, &name, hit);
        self.count_in_bucket(object.bucket(), hit);
    }

    /// Counts an operation for its bucket and its API key only.
    pub(crate) fn count_in_bucket(&self, bucket: &Bucket, hit: Hit<'_>) {
        let period = self.period(hit.at);
        let add = |table: &Table, name: &str| {
            table.add(period, self.hasher.hash_one(name), &[name.as_bytes()], hit);
        };
        add(&self.buckets, bucket.as_str());
        if let Some(api_key) = hit.api_key {
            add(&self.api_keys, api_key.as_str());
        }
    }

    /// All names that are counted, unranked. With `only`, keys of other buckets are left out.
    pub(crate) fn report(&self, now: Mono, only: Option<&Bucket>) -> Top {
        let period = self.period(now);
        let dropped = Duration::from_secs(period.saturating_sub(1) * TOP_PERIOD.as_secs());
        let time = now.since(self.started).saturating_sub(dropped).max(Duration::from_secs(1));
        let plain = |name| String::from_utf8(name).ok();
        let (total, buckets) = self.buckets.read(period, time, plain);
        let (_, api_keys) = self.api_keys.read(period, time, plain);
        let (_, keys) = self.keys.read(period, time, |name| {
            let slash = name.iter().position(|byte| *byte == b'/')?;
            let bucket: Bucket = str::from_utf8(&name[..slash]).ok()?.parse().ok()?;
            let object = ObjectKey::new(bucket, Bytes::from(name).slice(slash + 1..)).ok()?;
            only.is_none_or(|only| only == object.bucket())
                .then(|| format!("{}/{}", object.bucket(), object.key_text()))
        });
        Top { window_s: time.as_secs(), total, keys, buckets, api_keys, ..Top::default() }
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::id::NodeId;
    use dynamo_core::limits::KEY_BYTES_MAX;
    use dynamo_core::operators::messages::top::RequestRates;

    use super::*;

    fn at(seconds: u64) -> Mono {
        Mono(0).plus(Duration::from_secs(seconds))
    }

    fn read(top: &Busiest, second: u64, bucket: &str, key: &str) {
        let api_key = bucket[..bucket.len().min(32)].parse().unwrap();
        let hit =
            Hit { at: at(second), api_key: Some(&api_key), kind: OperationKind::Get, bytes: 5 };
        top.count(&ObjectKey::parse(bucket, key).unwrap(), hit);
    }

    #[test]
    fn a_key_with_one_operation_in_200_stands_out() {
        let top = Busiest::new(at(0));
        for number in 0..100_000 {
            let key = if number % 200 == 199 { "hot".to_owned() } else { number.to_string() };
            read(&top, 0, "b", &key);
        }
        let report = top.report(at(1), None).ranked(1);
        assert_eq!(report.keys[0].name, "b/hot");
        assert!((480.0..=500.0).contains(&report.keys[0].traffic.reads_per_s), "{report:?}");
        assert_eq!(report.total.reads_per_s as u64, 100_000);
        assert_eq!(report.buckets[0].traffic, report.total);
    }

    #[test]
    fn the_longest_names_take_under_two_mebibytes() {
        let top = Busiest::new(at(0));
        for number in 0..5000 {
            read(&top, 0, &format!("b{number:x<63}"), &"k".repeat(KEY_BYTES_MAX));
        }
        let sets = [&top.keys, &top.buckets, &top.api_keys].into_iter().flat_map(|table| &table.0);
        let names = |set: &Set| set.names.iter().map(Vec::capacity).sum::<usize>();
        let bytes: usize = sets.map(|set| size_of_val(set) + names(&set.lock())).sum();
        assert!((1 << 20..2 << 20).contains(&bytes), "{bytes}");
    }

    #[test]
    fn traffic_is_forgotten_after_two_periods() {
        let top = Busiest::new(at(0));
        let rates = |second| -> Vec<u64> {
            let keys = top.report(at(second), None).ranked(9).keys;
            keys.iter().map(|row| row.traffic.reads_per_s as u64).collect()
        };
        (0..100).for_each(|_| read(&top, 3, "b", "old"));
        (0..40).for_each(|_| read(&top, 16, "b", "new"));
        assert_eq!([rates(20), rates(35), rates(45)], [vec![5, 2], vec![2], vec![]]);
    }

    #[test]
    fn each_router_is_summed_once_in_a_stable_format() {
        let top = Busiest::new(at(0));
        read(&top, 0, "b", "a/\u{e9}");
        let mut sum = Top::default();
        let requests = RequestRates {
            routers: 1,
            window_s: 10,
            per_s: 4.0,
            failed_per_s: 1.0,
            abandoned_per_s: 0.5,
        };
        for router in [1, 2, 1] {
            sum.include(Top { routers: vec![NodeId(router)], requests, ..top.report(at(2), None) });
        }
        let (sum, golden) = (sum.ranked(9), include_str!("../testdata/top_v2.json"));
        assert_eq!(serde_json::to_string(&sum).unwrap(), golden.trim());
        assert_eq!(serde_json::from_str::<Top>(golden).unwrap(), sum);
        let older: Top = serde_json::from_str(include_str!("../testdata/top_v1.json")).unwrap();
        assert_eq!(Top { requests: sum.requests, ..older }, sum);
        assert_eq!(top.report(at(2), Some(&"other".parse().unwrap())).keys, []);
    }
}
