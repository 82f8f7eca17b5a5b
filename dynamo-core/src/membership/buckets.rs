//! Properties of buckets, as an administrator sets them. They are checked against the cluster,
//! stamped, and then gossiped with the membership.

use super::links::is_fact;
use super::registers::BucketEntry;
use super::view::{Delta, Membership};
use crate::key::Bucket;
use crate::limits::BUCKETS_MAX;
use crate::params::{BucketProps, ParamError, Regions};
use crate::time::WallMs;

/// Why properties are refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// There is no cluster yet.
    #[error("the cluster has not been founded")]
    NotFounded,
    /// The properties contradict themselves.
    #[error("{0}: {1}")]
    Props(&'static str, ParamError),
    /// More replicas than there are members to keep them on.
    #[error("n: {n} replicas need {n} members, there are {members}")]
    Members {
        /// Replicas asked for.
        n: u8,
        /// Members of the ring.
        members: usize,
    },
    /// There is no room for another bucket.
    #[error("at most {BUCKETS_MAX} buckets have properties of their own")]
    TooMany,
}

/// Sets the properties of a bucket, or with `None` returns it to the defaults. Returns `None` if
/// nothing changes. An N above the spacing of the ring needs as many members. An N up to the
/// spacing is accepted like the cluster's own default, even while the ring is still growing.
///
/// A bucket that stays in its region keeps doing so, with the defaults as its own properties.
/// Otherwise its keys would leave with their tombstones.
pub fn set(
    view: &Membership,
    bucket: &Bucket,
    props: Option<BucketProps>,
    wall: WallMs,
) -> Result<Option<Delta>, BucketError> {
    let fold = view.fold().ok_or(BucketError::NotFounded)?;
    if let Some(props) = props {
        props.validated().map_err(|(name, error)| BucketError::Props(name, error))?;
        let members = fold.members.len();
        if props.n > fold.spacing && usize::from(props.n) > members {
            return Err(BucketError::Members { n: props.n, members });
        }
    }
    let known = view.registers().buckets.get(bucket.as_str());
    let regions = known.map(|entry| entry.regions).unwrap_or_default();
    let props = props.or((!regions.is_all()).then_some(fold.defaults));
    if known.and_then(|entry| entry.props) == props {
        return Ok(None);
    }
    check_room(view, bucket)?;
    let entry = BucketEntry { stamp: view.stamp(wall), props, regions };
    let buckets = [(bucket.to_string(), entry)].into();
    Ok(Some(Delta { buckets, ..Delta::default() }))
}

/// Gives a bucket these properties, unless it has some of its own. They get the least stamp that
/// outranks what this agent knows. So they lose against an administrator's that it has not heard of.
pub fn propose(
    view: &Membership,
    bucket: &Bucket,
    props: BucketProps,
) -> Result<Option<Delta>, BucketError> {
    let known = view.registers().buckets.get(bucket.as_str());
    if known.is_some_and(|entry| entry.props.is_some()) {
        return Ok(None);
    }
    set(view, bucket, Some(props), WallMs::default())
}

/// Sets the regions that get the objects of a bucket, which has its own properties from then on.
/// Returns `None` if nothing changes.
pub fn set_regions(
    view: &Membership,
    bucket: &Bucket,
    regions: Regions,
    wall: WallMs,
) -> Result<Option<Delta>, BucketError> {
    let props = Some(view.bucket(bucket).ok_or(BucketError::NotFounded)?);
    let known = view.registers().buckets.get(bucket.as_str());
    if known.map_or(Regions::All, |entry| entry.regions) == regions {
        return Ok(None);
    }
    check_room(view, bucket)?;
    let entry = BucketEntry { stamp: view.stamp(wall), props, regions };
    Ok(Some(Delta { buckets: [(bucket.to_string(), entry)].into(), ..Delta::default() }))
}

fn check_room(view: &Membership, bucket: &Bucket) -> Result<(), BucketError> {
    let known = &view.registers().buckets;
    let is_full = known.keys().filter(|name| !is_fact(name)).count() >= BUCKETS_MAX;
    if is_full && !known.contains_key(bucket.as_str()) { Err(BucketError::TooMany) } else { Ok(()) }
}

/// Warnings about properties that are legal but may surprise.
pub fn warnings(view: &Membership, props: &BucketProps) -> Vec<String> {
    let mut warnings = Vec::new();
    if !props.overlaps() {
        warnings.push("r + w <= n: a read may miss the latest acknowledged write".to_owned());
    }
    if let Some(fold) = view.fold() {
        if props.n > fold.spacing {
            let spacing = fold.spacing;
            warnings.push(format!(
                "n > {spacing}: the ring spreads only {spacing} replicas over zones"
            ));
        }
        if usize::from(props.n) > fold.members.len() {
            let members = fold.members.len();
            warnings.push(format!("the ring has {members} members: keys have {members} replicas"));
        }
    }
    warnings
}
