//! Batches, and files that cannot be repaired.

use std::sync::Mutex;

use bytes::Bytes;
use dynamo_core::operators::store_status::StoreStatus;
use prometheus::Registry;
use test_support::wait;

use super::*;
use crate::engine::custody::Answer;
use crate::engine::test_disk::Boundless;
use crate::engine::{Commit, Headroom, KeyRange, Look, Rows, TableId, Work};
use crate::limits::{DAMAGES_MAX, RECORDS_DAMAGES_MAX};
use crate::metrics::Metrics;

/// A file that opens and passes every check. Every commit finds a damaged page until the file is
/// set aside. Its checkpoint is far behind.
#[derive(Debug, Default)]
struct DamagedPage {
    /// Number of attempts to set it aside that will fail.
    stuck: Mutex<u32>,
    replaced: AtomicBool,
}

impl Engine for DamagedPage {
    fn get(&self, _: TableId, _: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Ok(None)
    }

    fn page(&self, _: TableId, _: KeyRange, _: usize, _: usize) -> Result<Rows, EngineError> {
        Ok(Rows::new())
    }

    fn last_rows(&self, _: TableId, _: KeyRange, _: usize) -> Result<Rows, EngineError> {
        Ok(Rows::new())
    }

    fn snapshot(&self, _: &mut Look<'_>) -> Result<(), EngineError> {
        Ok(())
    }

    fn transact(&self, _: Commit, _: &mut Work<'_>) -> Result<(), EngineError> {
        if self.replaced.load(Ordering::Acquire) {
            return Ok(());
        }
        Err(EngineError::Damaged("page".to_owned()))
    }

    fn headroom(&self) -> Option<Headroom> {
        Some(Headroom { free: 0, bytes_per_s: 1 })
    }

    fn reopen(&self) -> Result<(), EngineError> {
        Ok(())
    }

    fn rows(&self, _: TableId) -> Result<u64, EngineError> {
        Ok(0)
    }

    fn close(&self) {}
}

impl Place for DamagedPage {
    fn probe(&self) -> std::io::Result<()> {
        Ok(())
    }

    fn set_aside(&self, _: &str) -> std::io::Result<()> {
        let mut stuck = self.stuck.lock().unwrap();
        if *stuck > 0 {
            *stuck -= 1;
            return Err(std::io::Error::other("stuck"));
        }
        self.replaced.store(true, Ordering::Release);
        Ok(())
    }

    fn settle(&self) -> std::io::Result<()> {
        Ok(())
    }
}

/// A replacement policy that does nothing.
struct Nobody;

impl ReplacementPolicy for Nobody {
    fn forget(&mut self) {}
}

fn start(engine: Arc<DamagedPage>) -> (Writer, Metrics) {
    start_with(engine, None)
}

fn start_with(engine: Arc<DamagedPage>, custody: Option<Arc<Custody>>) -> (Writer, Metrics) {
    let metrics = Metrics::register(&Registry::new()).unwrap();
    let space = Space::new(Box::new(Boundless), metrics.space.clone(), Mono(0));
    let writer = Writer::start(WriterParts {
        name: "test",
        engine: engine.clone(),
        home: Location { place: engine, space: Arc::new(space), custody },
        clock: Clock::system(),
        metrics: metrics.records_file.clone(),
        on_failure: Box::new(|| {}),
        commit_hook: Box::new(NoHook),
        replacement: Box::new(Nobody),
    });
    (writer.unwrap(), metrics)
}

#[test]
fn many_jobs_are_expected_only_while_many_come() {
    let cases = [
        ("one client never waits", vec![1, 1, 1], vec![1, 1, 1]),
        ("a wave is expected again", vec![5, 3, 5, 6], vec![5, 3, 5, 6]),
        ("an end is noticed", vec![8, 1, 1, 1, 1, 1], vec![8, 6, 4, 3, 2, 1]),
    ];
    for (what, batches, wanted) in cases {
        let mut before = 0;
        let seen = batches.into_iter().map(|jobs| {
            before = commits::expected(before, jobs, true);
            before
        });
        assert_eq!(seen.collect::<Vec<_>>(), wanted, "{what}");
    }
    assert_eq!(commits::expected(9, 9, false), 0, "buffered writes do not wait");
}

#[test]
fn signs_that_no_check_confirms_must_be_many_and_last() {
    use std::time::{Duration, Instant};
    // The seconds between the signs, and the one that proves damage.
    for (pause, expected) in [(1, Some(46)), (5, Some(10)), (600, Some(10)), (4_000, None)] {
        let mut recovery = recovery::Recovery::new(Some(&Custody::new(Duration::from_secs(45))));
        let begun = Instant::now();
        let proves =
            |sign: &u64| recovery.damaged(begun + Duration::from_secs(sign * pause)).is_some();
        assert_eq!((1..100).find(proves), expected, "{pause}");
    }
}

#[test]
#[ignore = "slow: `just test-full`"]
fn records_whose_damage_no_check_finds_are_replaced_only_with_consent() {
    let custody = Arc::new(Custody::new(std::time::Duration::ZERO));
    let engine = Arc::new(DamagedPage::default());
    let (writer, metrics) = start_with(Arc::clone(&engine), Some(Arc::clone(&custody)));
    let next_case = |after: u64| {
        wait::until(|| {
            writer.check();
            custody.case().is_some_and(|case| case.number > after)
        });
        custody.case().unwrap()
    };
    let first = next_case(0);
    assert_eq!(metrics.records_file.failures.get(), u64::from(RECORDS_DAMAGES_MAX));
    custody.answer(&first, Answer::Refused("the last copy".to_owned()));
    let second = next_case(first.number);
    assert!(!engine.replaced.load(Ordering::Acquire) && second.since == first.since);
    custody.answer(&second, Answer::Vouched);
    wait::until(|| engine.replaced.load(Ordering::Acquire));
}

#[test]
fn a_file_that_stays_damaged_is_replaced() {
    let (writer, metrics) = start(Arc::default());
    wait::until(|| {
        let is_replaced =
            metrics.records_file.quarantines.get() > 0 && writer.state() == StoreStatus::Healthy;
        if !is_replaced {
            writer.check();
        }
        is_replaced
    });
    assert_eq!(metrics.records_file.failures.get(), u64::from(DAMAGES_MAX));
    assert_eq!(metrics.records_file.reopens.get(), u64::from(DAMAGES_MAX) - 1);
    assert!(writer.stop(), "what was acknowledged since is on disk");
}

#[test]
fn a_file_that_cannot_be_set_aside_stays_out_of_use() {
    let engine = Arc::new(DamagedPage { stuck: Mutex::new(u32::MAX), ..DamagedPage::default() });
    let (writer, metrics) = start(engine);
    wait::until(|| {
        writer.check();
        writer.state() == StoreStatus::Quarantined
    });
    writer.check();
    assert_eq!(metrics.records_file.quarantines.get(), 1);
    assert!(!writer.stop(), "not everything is known to be on disk");
}

#[test]
fn delayed_values_are_refused_at_a_failure_and_at_a_stop() {
    for error in [StoreError::Unavailable, StoreError::Closed] {
        let (writer, _metrics) = start(Arc::default());
        let (sender, result) = std::sync::mpsc::channel();
        let value = JobOptions { bytes: 1 << 20, adds_values: true, ..JobOptions::DURABLE };
        writer.submit(job(value, |_| Ok(()), move |result| sender.send(result).unwrap()));
        if error == StoreError::Closed {
            assert!(writer.stop());
        } else {
            writer.check();
        }
        assert_eq!(result.recv_timeout(wait::LIMIT), Ok(Err(error)));
    }
}
