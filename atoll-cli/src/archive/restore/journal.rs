//! The parts that an interrupted merge has finished, in a file beside the backup. If that cannot be
//! written or read, the next run starts over, which is slower but harmless.

use std::collections::BTreeSet;

use dynamo_core::id::ClusterId;

use crate::archive::repository::Repository;
use crate::archive::source::Source;

pub(super) struct Journal<'a> {
    repository: &'a Repository,
    /// `None` if nothing is recorded.
    name: Option<String>,
    pub(super) done: BTreeSet<usize>,
}

impl<'a> Journal<'a> {
    /// The journal of merging all of `source` into `target`. Without a target it records nothing.
    pub(super) async fn open(source: &'a Source, target: Option<ClusterId>, again: bool) -> Self {
        let repository = &source.repository;
        let name = target.map(|target| format!("restore-{}-{target}.journal", source.summary.id));
        let done = match name.as_ref().filter(|_| !again) {
            Some(name) => repository.load(name).await.ok().flatten().unwrap_or_default(),
            None => BTreeSet::new(),
        };
        Self { repository, name, done }
    }

    pub(super) async fn note(&mut self, part: usize) {
        self.done.insert(part);
        if let Some(name) = &self.name {
            drop(self.repository.save(name, &self.done).await);
        }
    }

    pub(super) async fn remove(self) {
        if let Some(name) = &self.name {
            drop(self.repository.delete(name).await);
        }
    }
}
