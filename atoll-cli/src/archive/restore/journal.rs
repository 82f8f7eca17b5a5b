//! The parts that an interrupted merge has finished, in a file beside the backup. If that cannot be
//! written or read, the next run starts over, which is slower but harmless.

use std::collections::BTreeSet;

use dynamo_core::membership::cluster_view::ClusterView;
use xxhash_rust::xxh3::xxh3_64;

use crate::archive::repository::Repository;
use crate::archive::source::Source;

pub(super) struct Journal<'a> {
    repository: &'a Repository,
    /// `None` if nothing is recorded.
    name: Option<String>,
    /// A hash of the storage processes. One that has restarted may have lost what was merged.
    processes: u64,
    pub(super) done: BTreeSet<usize>,
}

impl<'a> Journal<'a> {
    /// The journal of merging all of `source` into `target`. Without a target it records nothing.
    pub(super) async fn open(
        source: &'a Source,
        target: Option<&ClusterView>,
        again: bool,
    ) -> Self {
        let repository = &source.repository;
        let name = target
            .map(|target| format!("restore-{}-{}.journal", source.summary.id, target.cluster()));
        let nodes = target.into_iter().flat_map(ClusterView::members);
        let processes: Vec<_> = nodes.map(|node| (node.store_id, node.incarnation)).collect();
        let processes = xxh3_64(format!("{processes:?}").as_bytes());
        let saved: Option<(u64, BTreeSet<usize>)> = match name.as_ref().filter(|_| !again) {
            Some(name) => repository.load(name).await.ok().flatten(),
            None => None,
        };
        let (_, done) = saved.filter(|(of, _)| *of == processes).unwrap_or_default();
        Self { repository, name, processes, done }
    }

    pub(super) async fn note(&mut self, part: usize) {
        self.done.insert(part);
        if let Some(name) = &self.name {
            drop(self.repository.save(name, &(self.processes, &self.done)).await);
        }
    }

    pub(super) async fn remove(self) {
        if let Some(name) = &self.name {
            drop(self.repository.delete(name).await);
        }
    }
}
