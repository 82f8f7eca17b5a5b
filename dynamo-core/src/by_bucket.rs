//! A per-bucket value. Buckets exist implicitly, so most share a default and only exceptions are
//! listed.
//!
//! Invariant: equal assignments have equal forms, in memory and in JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::key::Bucket;
use crate::limits::BUCKETS_MAX;

/// A value for every bucket. Methods take `None` for any bucket that is not named.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ByBucket<T> {
    others: T,
    /// The other values, each once, in the order of their first buckets.
    values: Vec<T>,
    /// Indexes into `values`.
    named: BTreeMap<Bucket, usize>,
}

impl<T> ByBucket<T> {
    /// The same value for every bucket.
    pub fn all(value: T) -> Self {
        Self { others: value, values: Vec::new(), named: BTreeMap::new() }
    }

    /// The value of a bucket.
    pub fn get(&self, bucket: Option<&Bucket>) -> &T {
        let index = bucket.and_then(|bucket| self.named.get(bucket));
        index.and_then(|index| self.values.get(*index)).unwrap_or(&self.others)
    }

    /// The buckets whose value differs from the default.
    pub fn names(&self) -> impl Iterator<Item = &Bucket> {
        self.named.keys()
    }

    /// Each value once.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        std::iter::once(&self.others).chain(&self.values)
    }

    /// The value that `change` makes of each. It is called once for equal values.
    pub fn map<U: PartialEq>(&self, mut change: impl FnMut(&T) -> U) -> ByBucket<U> {
        let mut mapped = ByBucket::all(change(&self.others));
        let indexes: Vec<_> = self.values.iter().map(|value| mapped.add(change(value))).collect();
        let moved =
            |(name, index): (&Bucket, &usize)| Some((name.clone(), (*indexes.get(*index)?)?));
        mapped.named = self.named.iter().filter_map(moved).collect();
        mapped
    }
}

impl<T: PartialEq> ByBucket<T> {
    /// Asks `value` for the value of each of `names`, and of all other buckets.
    pub fn from_fn<'a>(
        names: impl IntoIterator<Item = &'a Bucket>,
        mut value: impl FnMut(Option<&Bucket>) -> T,
    ) -> Self {
        let mut all = Self::all(value(None));
        for name in names.into_iter().collect::<BTreeSet<_>>() {
            if let Some(index) = all.add(value(Some(name))) {
                all.named.insert(name.clone(), index);
            }
        }
        all
    }

    /// The pair of both values for every bucket.
    pub fn zip<'a, U: PartialEq>(&'a self, other: &'a ByBucket<U>) -> ByBucket<(&'a T, &'a U)> {
        let names = self.names().chain(other.names());
        ByBucket::from_fn(names, |bucket| (self.get(bucket), other.get(bucket)))
    }

    /// The index of a value, which is added if it is new; `None` for the default.
    fn add(&mut self, value: T) -> Option<usize> {
        if value == self.others {
            return None;
        }
        self.values.iter().position(|known| *known == value).or_else(|| {
            self.values.push(value);
            Some(self.values.len() - 1)
        })
    }
}

/// A set of buckets. The default is empty.
pub type BucketSet = ByBucket<bool>;

impl BucketSet {
    pub fn is_empty(&self) -> bool {
        self.values().all(|is_member| !is_member)
    }

    pub fn is_subset(&self, other: &Self) -> bool {
        self.intersection(other) == *self
    }

    pub fn union(&self, other: &Self) -> Self {
        self.zip(other).map(|(one, other)| **one || **other)
    }

    pub fn intersection(&self, other: &Self) -> Self {
        self.zip(other).map(|(one, other)| **one && **other)
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Form<T, B> {
    others: T,
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    named: Vec<(Vec<B>, T)>,
}

impl<T: Serialize> Serialize for ByBucket<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut named: Vec<_> = self.values.iter().map(|value| (Vec::new(), value)).collect();
        for (name, index) in &self.named {
            if let Some((names, _)) = named.get_mut(*index) {
                names.push(name);
            }
        }
        Form { others: &self.others, named }.serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de> + Clone + PartialEq> Deserialize<'de> for ByBucket<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = Form::<T, Bucket>::deserialize(deserializer)?;
        let mut named = BTreeMap::new();
        for (names, value) in &form.named {
            for name in names {
                if named.insert(name, value).is_some() || named.len() > BUCKETS_MAX {
                    return Err(D::Error::custom("duplicate bucket, or too many buckets"));
                }
            }
        }
        let value = |bucket: Option<&Bucket>| {
            bucket.and_then(|bucket| named.get(bucket).copied()).unwrap_or(&form.others)
        };
        Ok(ByBucket::from_fn(named.keys().copied(), value).map(|value| (*value).clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Result<ByBucket<u8>, serde_json::Error> {
        serde_json::from_str(json)
    }

    #[test]
    fn equal_assignments_have_one_form() {
        let loose = read(r#"{"others":3,"named":[[["d"],5],[["c"],1],[["b"],3],[["a"],1]]}"#);
        let golden = r#"{"others":3,"named":[[["a","c"],1],[["d"],5]]}"#;
        let copies = loose.unwrap();
        assert_eq!(serde_json::to_string(&copies).unwrap(), golden);
        assert_eq!(read(golden).unwrap(), copies);
        assert_eq!(copies.map(|n| *n > 0), ByBucket::all(true));
        assert_eq!(
            copies.map(|n| (*n).max(3)),
            read(r#"{"others":3,"named":[[["d"],5]]}"#).unwrap()
        );
        let of = |name: &str| *copies.get(Some(&name.parse().unwrap()));
        assert_eq!([of("a"), of("b"), of("d"), *copies.get(None)], [1, 3, 5, 3]);
    }

    #[test]
    fn names_are_valid_unique_and_few() {
        assert!(read(r#"{"others":3,"named":[[["a"],1],[["a"],2]]}"#).is_err());
        assert!(read(r#"{"others":3,"named":[[["A B"],1]]}"#).is_err());
        let form = |count: usize| {
            let names: Vec<String> = (0..count).map(|number| format!("b{number}")).collect();
            serde_json::json!({"others": 3, "named": [[names, 1]]}).to_string()
        };
        assert!(read(&form(BUCKETS_MAX)).is_ok() && read(&form(BUCKETS_MAX + 1)).is_err());
    }
}
