//! The siblings of a record, with the join of their CRDTs once somebody has asked for it.
//!
//! Invariant: the remembered value is a function of the siblings alone. Every change of them forgets
//! it, and it is no part of their equality or of any stored form.

use std::any::Any;
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use super::Sibling;

/// The type of the value belongs to a higher layer.
type Memory = Arc<OnceLock<Box<dyn Any + Send + Sync>>>;

#[derive(Default)]
pub(crate) struct Siblings {
    /// In dot order. There is nearly always one.
    list: Vec<Sibling>,
    memory: OnceLock<Memory>,
}

impl Siblings {
    pub(super) fn to_mut(&mut self) -> &mut Vec<Sibling> {
        self.memory.take();
        &mut self.list
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&Sibling) -> bool) {
        let count = self.list.len();
        self.list.retain(keeps);
        if self.list.len() < count {
            self.memory.take();
        }
    }

    /// The remembered value, if there is one.
    pub(crate) fn remembered<T: Any>(&self) -> Option<&T> {
        self.memory.get()?.get()?.downcast_ref()
    }

    /// The remembered value, which `derive` makes at the first call. All callers use one type.
    pub(crate) fn remember<T: Any + Send + Sync>(&self, derive: impl FnOnce() -> T) -> &T {
        let value = self.memory.get_or_init(Memory::default).get_or_init(|| Box::new(derive()));
        value.downcast_ref().expect("only the join of the CRDTs is remembered")
    }
}

/// Copies of several siblings also share what either remembers later. One sibling needs no join, so
/// its copy allocates nothing for that.
impl Clone for Siblings {
    fn clone(&self) -> Self {
        if self.list.len() > 1 {
            self.memory.get_or_init(Memory::default);
        }
        Self { list: self.list.clone(), memory: self.memory.clone() }
    }
}

impl From<Vec<Sibling>> for Siblings {
    fn from(list: Vec<Sibling>) -> Self {
        Self { list, memory: OnceLock::new() }
    }
}

impl Deref for Siblings {
    type Target = [Sibling];

    fn deref(&self) -> &[Sibling] {
        &self.list
    }
}

impl PartialEq for Siblings {
    fn eq(&self, other: &Self) -> bool {
        self.list == other.list
    }
}

impl Eq for Siblings {}

impl fmt::Debug for Siblings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.list.fmt(f)
    }
}
