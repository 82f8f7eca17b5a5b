//! The key range of a page.

use std::cmp::Ordering;

use bytes::Bytes;

/// Names from `from` on and below `to`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameRange {
    /// The least name; empty for the beginning of the bucket.
    pub from: Bytes,
    /// The least name beyond the range; `None` for the end of the bucket.
    pub to: Option<Bytes>,
    /// True if the greatest name comes first.
    pub reverse: bool,
}

impl NameRange {
    /// The names that begin with `prefix`, from `start` on and below `end`, after the name `after`.
    pub fn new(prefix: &[u8], start: &[u8], end: Option<&[u8]>, after: Option<&[u8]>) -> Self {
        let next = after.map(successor).unwrap_or_default();
        let from = prefix.max(start).max(&next);
        let beyond = beyond(prefix);
        let to = beyond.as_deref().into_iter().chain(end).min();
        Self {
            from: Bytes::copy_from_slice(from),
            to: to.map(Bytes::copy_from_slice),
            reverse: false,
        }
    }

    /// The part of the range that a listing reaches after the name `last`.
    pub fn after(&self, last: &[u8]) -> Self {
        if self.reverse {
            let to = self.to.as_deref().map_or(last, |to| to.min(last));
            return Self { to: Some(Bytes::copy_from_slice(to)), ..self.clone() };
        }
        Self { from: Bytes::from(successor(last)).max(self.from.clone()), ..self.clone() }
    }

    /// True if no name can be in it.
    pub fn is_empty(&self) -> bool {
        self.to.as_ref().is_some_and(|to| self.from >= *to)
    }

    /// True if `name` is in it.
    pub fn contains(&self, name: &[u8]) -> bool {
        name >= &*self.from && self.to.as_ref().is_none_or(|to| name < &**to)
    }
}

/// The order of two names in a listing.
pub fn listing_order(reverse: bool, one: &[u8], other: &[u8]) -> Ordering {
    if reverse { other.cmp(one) } else { one.cmp(other) }
}

/// The least name after `name`.
fn successor(name: &[u8]) -> Vec<u8> {
    [name, &[0]].concat()
}

/// The least name after all that begin with `prefix`; `None` if no name is.
fn beyond(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut beyond = prefix.get(..=last)?.to_vec();
    *beyond.last_mut()? += 1;
    Some(beyond)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The definition, name by name. Few different bytes make the borders meet.
        #[test]
        fn a_range_has_exactly_the_names_that_are_asked_for(
            [prefix, start, end, after, name] in prop::array::uniform5(
                prop::collection::vec(prop::sample::select(vec![0, 1, 0xfe, 0xff]), 0..4)),
            has_end: bool,
            has_after: bool,
        ) {
            let (end, after) = (has_end.then_some(&*end), has_after.then_some(&*after));
            let range = NameRange::new(&prefix, &start, end, after);
            let is_asked = name.starts_with(&prefix)
                && name >= start
                && end.is_none_or(|end| &*name < end)
                && after.is_none_or(|after| &*name > after);
            prop_assert_eq!(range.contains(&name), is_asked, "{:?}", range);
            prop_assert!(!(range.is_empty() && is_asked));
            let rest = range.after(b"\x01");
            prop_assert_eq!(rest.contains(&name), is_asked && *name > b"\x01"[..]);
            let rest = NameRange { reverse: true, ..range }.after(b"\x01");
            prop_assert_eq!(rest.contains(&name), is_asked && *name < b"\x01"[..]);
        }
    }
}
