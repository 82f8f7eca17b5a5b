//! The time of the cluster's last backup, for the metrics. A backup job is too short-lived to be
//! scraped, so it reports to the storage nodes, which keep the report across restarts.

use std::io;
use std::path::{Path, PathBuf};

use dynamo_core::operators::messages::backup::BackupReport;
use dynamo_core::time::WallMs;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use service_kit::disk::checked_json;
use service_kit::disk::datadir::{read_bounded, write_atomic};

use crate::metrics::BackupMetrics;

const FILE: &str = "backup.json";
const FORMAT: u8 = 1;

/// The file has about a hundred bytes. A larger one is damaged.
const FILE_BYTES_MAX: u64 = 4096;

/// The content of the file.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct BackupState {
    format: u8,
    succeeded_at_s: u64,
    max_age_s: u32,
}

/// The file and its metrics.
#[derive(Debug)]
pub struct LastBackup {
    path: PathBuf,
    state: Mutex<BackupState>,
    metrics: BackupMetrics,
}

impl LastBackup {
    /// A missing or damaged file counts as no backup: the other nodes have the report too.
    pub fn open(data_dir: &Path, metrics: BackupMetrics) -> Self {
        let path = data_dir.join(FILE);
        let text = read_bounded(&path, FILE_BYTES_MAX).ok().flatten();
        let state: Option<BackupState> =
            text.and_then(|text| serde_json::from_slice(&checked_json::verified(&text)?).ok());
        let state = state.filter(|state| state.format == FORMAT).unwrap_or_default();
        let last = Self { path, state: Mutex::new(state), metrics };
        last.export(state);
        last
    }

    /// Stores a report durably. Blocks.
    pub fn record(&self, report: BackupReport, now: WallMs) -> io::Result<BackupState> {
        let mut state = self.state.lock();
        *state = BackupState {
            format: FORMAT,
            succeeded_at_s: if report.succeeded { now.0 / 1000 } else { state.succeeded_at_s },
            max_age_s: report.max_age_s.unwrap_or(state.max_age_s),
        };
        self.export(*state);
        write_atomic(&self.path, &checked_json::encode(&*state)?)?;
        Ok(*state)
    }

    fn export(&self, state: BackupState) {
        self.metrics.last_success.set(state.succeeded_at_s.cast_signed());
        self.metrics.max_age.set(state.max_age_s.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = r#"{
  "format": 1,
  "succeeded_at_s": 1798377331,
  "max_age_s": 0,
  "crc32c": "e5d5f507"
}
"#;

    #[test]
    fn a_report_survives_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let metrics = || BackupMetrics::register(&prometheus::Registry::new()).unwrap();
        let open = || LastBackup::open(directory.path(), metrics());
        let report = BackupReport { succeeded: true, max_age_s: None };
        open().record(report, WallMs(1_798_377_331_000)).unwrap();
        assert_eq!(std::fs::read_to_string(open().path).unwrap(), GOLDEN);
        assert_eq!(open().metrics.last_success.get(), 1_798_377_331);
    }
}
