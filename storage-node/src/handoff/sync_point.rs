//! Sync points let an operator or a rolling restart check whether all hints that existed at a given
//! time have been delivered.

use std::collections::VecDeque;

use parking_lot::Mutex;
use uuid::Uuid;

use crate::limits::SYNC_POINTS_MAX;

/// The sync points of this process. The oldest is forgotten first.
#[derive(Debug, Default)]
pub struct SyncPoints {
    points: Mutex<VecDeque<(Uuid, u64)>>,
}

impl SyncPoints {
    /// Sets a sync point at `generation`, unless this id is set already.
    pub fn set(&self, id: Uuid, generation: u64) {
        let mut points = self.points.lock();
        if points.iter().any(|(known, _)| *known == id) {
            return;
        }
        if points.len() >= SYNC_POINTS_MAX {
            points.pop_front();
        }
        points.push_back((id, generation));
    }

    /// The generation of a sync point. It is reached when no hint from an earlier generation is
    /// held.
    pub fn get(&self, id: Uuid) -> Option<u64> {
        self.points.lock().iter().find(|(known, _)| *known == id).map(|(_, generation)| *generation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_is_set_once_and_the_oldest_goes() {
        let points = SyncPoints::default();
        let id = |n: usize| Uuid::from_u128(n as u128);
        points.set(id(0), 5);
        points.set(id(0), 9);
        assert_eq!(points.get(id(0)), Some(5));
        for n in 1..=SYNC_POINTS_MAX {
            points.set(id(n), 7);
        }
        assert_eq!(points.get(id(0)), None);
        assert_eq!(points.get(id(1)), Some(7));
    }
}
