//! The classes of buckets. Two nodes can compare their sums only if they assign the buckets alike.
//! So the tree is rebuilt if the class of any bucket changes.

use std::collections::BTreeMap;

use dynamo_core::binary::{DecodeError, Reader, Writer};
use dynamo_core::by_bucket::ByBucket;
use dynamo_core::class::Class;
use dynamo_core::key::Bucket;
use dynamo_core::limits::{BUCKET_BYTES_MAX, BUCKETS_MAX, REPLICAS_DEFAULT};
use dynamo_core::membership::cluster_view::ClusterView;

/// Class by bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Classes {
    default: Class,
    /// Invariant: only buckets whose class is not the default, so that equal assignments compare as
    /// equal.
    own: BTreeMap<Bucket, Class>,
}

impl Default for Classes {
    /// The classes before the cluster is known.
    fn default() -> Self {
        Self { default: Class::of(REPLICAS_DEFAULT), own: BTreeMap::new() }
    }
}

impl Classes {
    /// The classes under `view`.
    pub(crate) fn of_view(view: &ClusterView) -> Self {
        let default = view.default_class();
        let own = view.buckets().map(|(bucket, _)| (bucket.clone(), view.class(bucket)));
        Self { default, own: own.filter(|(_, class)| *class != default).collect() }
    }

    /// The class of a bucket.
    pub(crate) fn of(&self, bucket: &str) -> Class {
        if self.own.is_empty() {
            return self.default;
        }
        self.own.get(bucket).copied().unwrap_or(self.default)
    }

    /// See [`Class::hash_of`].
    pub(crate) fn hash(&self) -> u64 {
        let of = |bucket: Option<&Bucket>| bucket.map_or(self.default, |b| self.of(b.as_str()));
        Class::hash_of(&ByBucket::from_fn(self.own.keys(), of))
    }

    pub(super) fn write(&self, out: &mut Writer) {
        out.u8(self.default.number());
        out.len(self.own.len());
        for (bucket, class) in &self.own {
            out.bytes(bucket.as_str().as_bytes());
            out.u8(class.number());
        }
    }

    pub(super) fn read(input: &mut Reader) -> Result<Self, DecodeError> {
        let class = |input: &mut Reader| {
            Class::from_number(input.u8()?).ok_or(DecodeError::Invalid("class"))
        };
        let default = class(input)?;
        let mut own = BTreeMap::new();
        for _ in 0..input.count(BUCKETS_MAX, "bucket count")? {
            let name = input.text(BUCKET_BYTES_MAX, "bucket")?;
            let bucket = name.parse().map_err(|_| DecodeError::Invalid("bucket"))?;
            own.insert(bucket, class(input)?);
        }
        Ok(Self { default, own })
    }

    #[cfg(test)]
    pub(crate) fn for_test(default: u8, own: &[(&str, u8)]) -> Self {
        let class = |number: u8| Class::from_number(number).unwrap();
        let own = own.iter().filter(|(_, number)| *number != default);
        let own = own.map(|(bucket, number)| (bucket.parse().unwrap(), class(*number)));
        Self { default: class(default), own: own.collect() }
    }
}
