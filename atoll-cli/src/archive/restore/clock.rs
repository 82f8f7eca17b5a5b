//! The time of the cluster. It decides what has expired, and this machine's clock may be wrong.

use std::time::{Duration, Instant, SystemTime};

use atoll_client::{Cluster, Error};
use dynamo_core::time::WallMs;

/// A response states the time in whole seconds, and a server may reuse that for a second.
const RESOLUTION: Duration = Duration::from_secs(2);

pub(in crate::archive) struct Clock {
    began: Instant,
    began_at: SystemTime,
}

impl Clock {
    /// This machine's clock, corrected as far as a router shows it to be wrong.
    pub(in crate::archive) async fn of(cluster: &Cluster) -> Result<Self, Error> {
        let asked = Instant::now();
        let (stated, own) = (cluster.time().await?, SystemTime::now());
        let corrected =
            stated.map(|stated| own.clamp(stated, stated + RESOLUTION + asked.elapsed()));
        Ok(Self { began: Instant::now(), began_at: corrected.unwrap_or(own) })
    }

    pub(in crate::archive) fn now(&self) -> WallMs {
        wall(self.time())
    }

    pub(super) fn time(&self) -> SystemTime {
        self.began_at + self.began.elapsed()
    }
}

pub(super) fn wall(time: SystemTime) -> WallMs {
    WallMs::default().plus(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}
