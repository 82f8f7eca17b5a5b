//! Checks that share one cluster. Each uses its own buckets, and injects no fault.

use std::thread;

use super::Cluster;

/// A function with its name.
pub type Check = (&'static str, fn(&Cluster));

/// Runs the functions in turn on one cluster: `checks!(&cluster, first, second)`.
#[macro_export]
macro_rules! checks {
    ($cluster:expr, $($check:path),+ $(,)?) => {
        $crate::harness::run_checks($cluster, &[$((stringify!($check), $check)),+])
    };
}

/// Runs each check in a thread of its name, which a panic then shows.
///
/// # Panics
/// After the last check, with the names of those that failed.
#[track_caller]
pub fn run_checks(cluster: &Cluster, checks: &[Check]) {
    let fails = |(name, check): &&Check| {
        thread::scope(|scope| {
            let named = thread::Builder::new().name((*name).to_owned());
            named.spawn_scoped(scope, || check(cluster)).expect("a thread").join().is_err()
        })
    };
    let failed: Vec<_> = checks.iter().filter(fails).map(|(name, _)| name).collect();
    assert!(failed.is_empty(), "failed checks: {failed:?}");
}
