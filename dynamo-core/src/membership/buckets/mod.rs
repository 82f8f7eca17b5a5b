//! Properties of buckets, as an administrator sets them. They are checked against the cluster,
//! stamped, and then gossiped with the membership.

pub mod claims;
pub mod majority;
pub mod quorums;

use serde::{Deserialize, Serialize};

use super::links::{AWAITS_REGIONS, LinkError, awaits_regions, is_fact};
use super::registers::{BucketEntry, Feed};
use super::shared_buckets::{next_version, same_version};
use super::view::{Delta, Membership};
use crate::key::Bucket;
use crate::limits::{BUCKETS_MAX, FEED_HOSTS_MAX, FEED_S_MAX, FEED_S_MIN};
use crate::params::{
    BucketProps, Durability, ParamError, Quorum, Reconciliation, Regions, WriteQuorum,
};
use crate::time::WallMs;

/// The register with the regions of buckets without properties. No bucket can have this name.
pub const DEFAULTS: &str = "*";

/// Changes of the properties that are not in [`BucketProps`], where released clients refuse new
/// fields. `None` keeps the present value: clients that do not know a property must not turn it off.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct BucketOptions {
    /// True if a delete wins over every write that has not seen it. It needs `lww`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delete_wins: Option<bool>,
    /// A touch that would extend the expiry by fewer seconds writes nothing. 0 turns that off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub touch_interval_s: Option<u32>,
    /// Seconds by which the consumers of the change feed may lag. 0 turns the feed off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub feed_s: Option<u32>,
}

/// A change of some properties of a bucket; those that are `None` keep their values. [`BucketProps`] and
/// [`BucketOptions`] describe them. `delete_wins` implies `lww`, and `siblings` turns it off. A change of
/// `delete_wins` or `n` also implies [strict quorums](quorums).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketPatch {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub n: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub r: Option<Quorum>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub w: Option<WriteQuorum>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pr: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pw: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reconciliation: Option<Reconciliation>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub durability: Option<Durability>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_s: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notfound_ok: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delete_wins: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub touch_interval_s: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub feed_s: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub regions: Option<Regions>,
}

impl From<BucketProps> for BucketPatch {
    /// The change that names every one of `props`.
    fn from(props: BucketProps) -> Self {
        Self {
            n: Some(props.n),
            r: Some(props.r),
            w: Some(props.w),
            pr: Some(props.pr),
            pw: Some(props.pw),
            reconciliation: Some(props.reconciliation),
            durability: Some(props.durability),
            ttl_s: Some(props.ttl_s),
            notfound_ok: Some(props.notfound_ok),
            ..Self::default()
        }
    }
}

impl BucketPatch {
    /// `props` with the changes.
    pub fn apply(&self, props: BucketProps) -> BucketProps {
        let implied = (self.delete_wins == Some(true)).then_some(Reconciliation::Lww);
        BucketProps {
            n: self.n.unwrap_or(props.n),
            r: self.r.unwrap_or(props.r),
            w: self.w.unwrap_or(props.w),
            pr: self.pr.unwrap_or(props.pr),
            pw: self.pw.unwrap_or(props.pw),
            reconciliation: self.reconciliation.or(implied).unwrap_or(props.reconciliation),
            durability: self.durability.unwrap_or(props.durability),
            ttl_s: self.ttl_s.unwrap_or(props.ttl_s),
            notfound_ok: self.notfound_ok.unwrap_or(props.notfound_ok),
        }
    }

    /// The changes of the properties that [`BucketOptions`] has.
    pub fn options(&self) -> BucketOptions {
        let Self { delete_wins, touch_interval_s, feed_s, .. } = *self;
        BucketOptions { delete_wins, touch_interval_s, feed_s }
    }
}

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
    /// An implied quorum that the present replicas cannot meet.
    #[error(
        "n={n} needs strict quorums of {quorum}, which fail until the data has moved; make this change \
         with `atoll bucket set`, which raises them afterwards, or name pr and pw"
    )]
    QuorumBeforeMove { n: u8, quorum: u8 },
    /// There is no room for another bucket.
    #[error("at most {BUCKETS_MAX} buckets can have custom properties")]
    TooMany,
    #[error("delete_wins needs reconciliation=lww")]
    DeleteWinsSiblings,
    #[error("feed_s must be from {FEED_S_MIN} (2m) to {FEED_S_MAX} (30d), or 0 for no feed")]
    FeedRange,
    #[error("feeds work with at most {FEED_HOSTS_MAX} hosts")]
    FeedHosts,
    #[error("{AWAITS_REGIONS}")]
    AwaitsRegions,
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
    set_with(view, bucket, props, BucketOptions::default(), wall)
}

/// As [`set`], and also changes the `options`.
pub fn set_with(
    view: &Membership,
    bucket: &Bucket,
    props: Option<BucketProps>,
    options: BucketOptions,
    wall: WallMs,
) -> Result<Option<Delta>, BucketError> {
    replace(view, bucket, props, options, None, wall)
}

/// Changes the properties that `patch` names or implies. The bucket has its own properties from then
/// on. The others come from `view`, which should be [current](majority).
pub fn patch(
    view: &Membership,
    bucket: &Bucket,
    patch: &BucketPatch,
    wall: WallMs,
) -> Result<Option<Delta>, BucketError> {
    let before = view.bucket(bucket).ok_or(BucketError::NotFounded)?;
    let props = patch.with_quorums(&before, has_delete_wins(view, bucket)).apply(before);
    let delta = replace(view, bucket, Some(props), patch.options(), patch.regions, wall)?;
    let implied = [(patch.pr, props.pr), (patch.pw, props.pw)];
    match implied.into_iter().find(|(named, count)| named.is_none() && *count > before.n) {
        Some((_, quorum)) => Err(BucketError::QuorumBeforeMove { n: props.n, quorum }),
        None => Ok(delta),
    }
}

/// As [`patch`], but the [`BucketProps`] that are not `named` return to their defaults. A session
/// bucket keeps those on which its logouts depend: `reconciliation`, `pr` and `pw`.
pub fn put(
    view: &Membership,
    bucket: &Bucket,
    named: &BucketPatch,
    wall: WallMs,
) -> Result<Option<Delta>, BucketError> {
    let stays =
        has_delete_wins(view, bucket) && named.reconciliation != Some(Reconciliation::Siblings);
    let BucketPatch { pr, pw, reconciliation, delete_wins, touch_interval_s, feed_s, .. } = *named;
    let all = BucketPatch::from(named.apply(BucketProps::default()));
    let mut change = BucketPatch { delete_wins, touch_interval_s, feed_s, ..all };
    if delete_wins.unwrap_or(stays) {
        change = BucketPatch { pr, pw, reconciliation, ..change };
    }
    patch(view, bucket, &change, wall)
}

fn has_delete_wins(view: &Membership, bucket: &Bucket) -> bool {
    view.registers().buckets.get(bucket.as_str()).is_some_and(|entry| entry.delete_wins)
}

fn replace(
    view: &Membership,
    bucket: &Bucket,
    props: Option<BucketProps>,
    options: BucketOptions,
    regions: Option<Regions>,
    wall: WallMs,
) -> Result<Option<Delta>, BucketError> {
    let fold = view.fold().ok_or(BucketError::NotFounded)?;
    let is_lww = props.is_some_and(|props| props.reconciliation == Reconciliation::Lww);
    check_props(view, props, options.delete_wins == Some(true))?;
    let touch_interval_s = props.map_or(Some(0), |_| options.touch_interval_s);
    let known = current(view, bucket.as_str(), wall);
    let keeps_regions = !known.regions.is_all() || !view.registers().default_regions().is_all();
    let interval = known.touch_interval;
    let entry = BucketEntry {
        props: props.or((known.props.is_some() && keeps_regions).then_some(fold.defaults)),
        delete_wins: options.delete_wins.unwrap_or(known.delete_wins && is_lww),
        touch_interval: touch_interval_s.map_or(interval, |seconds| interval.set_to(seconds, wall)),
        regions: regions.unwrap_or(known.regions),
        ..known.clone()
    };
    let feed = match props.map_or(Some(0), |_| options.feed_s) {
        Some(0) => None,
        Some(seconds) if known.feed.is_none_or(|feed| feed.seconds != seconds) => {
            check_feed(seconds, fold.members.len())?;
            Some(Feed { stamp: known.stamp.at, seconds })
        }
        _ => known.feed,
    };
    if is_shared_too_early(view, known.regions, entry.regions) {
        return Err(BucketError::AwaitsRegions);
    }
    if entry != known {
        check_room(view, bucket)?;
        return Ok(Some(write(view, bucket.as_str(), BucketEntry { feed, ..entry })));
    }
    Ok(same_version(view, bucket.as_str()).filter(|_| feed != known.feed).map(|version| Delta {
        buckets: [(bucket.to_string(), BucketEntry { feed, version, ..entry })].into(),
        ..Delta::default()
    }))
}

fn check_feed(seconds: u32, members: usize) -> Result<(), BucketError> {
    if !(FEED_S_MIN..=FEED_S_MAX).contains(&seconds) {
        return Err(BucketError::FeedRange);
    }
    if members > FEED_HOSTS_MAX { Err(BucketError::FeedHosts) } else { Ok(()) }
}

/// Checks that properties fit together and fit this cluster.
pub(super) fn check_props(
    view: &Membership,
    props: Option<BucketProps>,
    delete_wins: bool,
) -> Result<(), BucketError> {
    let fold = view.fold().ok_or(BucketError::NotFounded)?;
    if delete_wins && props.is_none_or(|props| props.reconciliation != Reconciliation::Lww) {
        return Err(BucketError::DeleteWinsSiblings);
    }
    if let Some(props) = props {
        props.validated().map_err(|(name, error)| BucketError::Props(name, error))?;
        let members = fold.members.len();
        if props.n > fold.spacing && usize::from(props.n) > members {
            return Err(BucketError::Members { n: props.n, members });
        }
    }
    Ok(())
}

/// The register `name` as it applies now, with the stamp of a write at `wall`.
fn current(view: &Membership, name: &str, wall: WallMs) -> BucketEntry {
    let (registers, stamp) = (view.registers(), view.stamp(wall));
    let known = registers.buckets.get(name).cloned().unwrap_or_else(|| BucketEntry::empty(stamp));
    BucketEntry { stamp, regions: registers.regions(name), ..known }
}

fn write(view: &Membership, name: &str, entry: BucketEntry) -> Delta {
    let entry = BucketEntry { version: next_version(view, name, entry.stamp.at), ..entry };
    Delta { buckets: [(name.to_owned(), entry)].into(), ..Delta::default() }
}

/// Sets a bucket's properties, unless it already has custom properties. They get the lowest
/// timestamp that outranks what this agent knows, so they lose to an administrator's change that it
/// has not received yet.
pub fn propose(
    view: &Membership,
    bucket: &Bucket,
    props: BucketProps,
    options: BucketOptions,
) -> Result<Option<Delta>, BucketError> {
    let known = view.registers().buckets.get(bucket.as_str());
    if known.is_some_and(|entry| entry.props.is_some()) {
        return Ok(None);
    }
    set_with(view, bucket, Some(props), options, WallMs::default())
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
    // A bucket that is region-local only by default must remain so if the default changes.
    let is_set = regions.is_all() || known.is_some_and(|entry| entry.props.is_some());
    if is_set && view.registers().regions(bucket.as_str()) == regions {
        return Ok(None);
    }
    if is_shared_too_early(view, view.registers().regions(bucket.as_str()), regions) {
        return Err(BucketError::AwaitsRegions);
    }
    check_room(view, bucket)?;
    let entry = BucketEntry { props, regions, ..current(view, bucket.as_str(), wall) };
    Ok(Some(write(view, bucket.as_str(), entry)))
}

/// Sets the regions of all buckets without properties. Returns `None` if nothing changes.
pub fn set_default_regions(
    view: &Membership,
    regions: Regions,
    wall: WallMs,
) -> Result<Option<Delta>, LinkError> {
    view.fold().ok_or(LinkError::NotFounded)?;
    if is_shared_too_early(view, view.registers().default_regions(), regions) {
        return Err(LinkError::AwaitsRegions);
    }
    let is_change = view.registers().default_regions() != regions;
    let entry = BucketEntry { regions, ..BucketEntry::empty(view.stamp(wall)) };
    Ok(is_change.then(|| write(view, DEFAULTS, entry)))
}

/// True if the change would send records to a region that may not read their formats yet.
fn is_shared_too_early(view: &Membership, before: Regions, after: Regions) -> bool {
    !before.is_all() && after.is_all() && awaits_regions(view)
}

fn check_room(view: &Membership, bucket: &Bucket) -> Result<(), BucketError> {
    let known = &view.registers().buckets;
    let is_full = known.keys().filter(|name| !is_fact(name)).count() >= BUCKETS_MAX;
    if is_full && !known.contains_key(bucket.as_str()) { Err(BucketError::TooMany) } else { Ok(()) }
}

/// The warning of an agent whose host replaces its former self, if the bucket prevents that.
pub fn replacement_warning(view: &Membership, props: &BucketProps) -> Option<String> {
    let warning = "n=1: a host that loses its volume has lost the only copy, so it is not replaced \
                   automatically, and no bucket is rebuilt until you accept the loss";
    (props.n == 1 && view.fold()?.spacing > 1).then(|| warning.to_owned())
}

/// The warning about a change of `feed_s`, if it expires cursors.
pub fn feed_warning(before: Option<u32>, after: Option<u32>) -> Option<String> {
    let warning = "feed_s has changed, so all cursors of the change feed have expired; \
                   its consumers must start again without one";
    (before.is_some() && before != after).then(|| warning.to_owned())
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
