//! Restores the properties of buckets.

use atoll_client::{BucketPatch, Regions};
use dynamo_core::key::Bucket;
use dynamo_core::membership::buckets::quorums::{follow, session_warning, strict_warning};
use dynamo_core::params::BucketProps;
use dynamo_core::repair::survey::restore::fitted;
use serde_json::json;

use super::Job;
use crate::archive::repository::snapshot::Buckets;
use crate::exit;
use crate::output::{Failure, complain};
use crate::retry::with_retries;

/// The options of `atoll bucket set` that turn `present` into `saved`.
fn differences(present: (&Buckets, &str), saved: (&Buckets, &str), hosts: usize) -> Vec<String> {
    let [present, saved] = [present, saved].map(|(buckets, name)| {
        let mut all = json!(fitted(buckets.props(name), hosts));
        all["delete_wins"] = json!(buckets.delete_wins.contains(name));
        all["touch_interval_s"] = json!(buckets.touch_interval_s.get(name).unwrap_or(&0));
        all["feed_s"] = json!(buckets.feed_s.get(name).unwrap_or(&0));
        all
    });
    let differing = saved.as_object().into_iter().flatten().filter(|(it, to)| present[it] != **to);
    differing
        .map(|(name, to)| {
            format!("--{} {}", name.replace('_', "-"), to.to_string().trim_matches('"'))
        })
        .collect()
}

impl Job<'_> {
    /// A bucket without properties of its own gets those of the backup. Others keep theirs, because
    /// an operator has set them.
    pub(super) async fn restore_properties(&mut self, hosts: usize) -> Result<(), Failure> {
        let Self { options, source, .. } = *self;
        let only = options.bucket.as_ref().map(Bucket::as_str);
        if !self.keeps_properties().await? {
            if !options.dry_run {
                self.restore_locality().await?;
            }
            self.restore_missing(hosts).await?;
        }
        let saved = &source.buckets;
        for from in
            only.map_or_else(|| saved.own.keys().map(String::as_str).collect(), |it| vec![it])
        {
            let bucket = options.target_of(from).unwrap_or(from);
            let mut options = differences((&self.target, bucket), (saved, from), hosts);
            if self.target.delete_wins.contains(bucket) {
                options.retain(|option| option != "--pr 0" && option != "--pw 0");
                if let Some(warning) = session_warning(bucket, &self.target.props(bucket)) {
                    complain(format!("warning: {warning}"));
                }
            }
            if !options.is_empty() {
                complain(format!(
                    "bucket {bucket} keeps its current properties; for those of the backup, run: \
                     atoll bucket set {bucket} {}",
                    options.join(" ")
                ));
            }
        }
        if only.is_none() && self.target.defaults != saved.defaults {
            self.output.note(
                "the default properties of buckets differ from the backup and are not changed",
            );
        }
        Ok(())
    }

    /// True if one bucket is restored into one that is in use, and was not merely deleted. Other
    /// properties could drop the siblings of its objects, expire them, or stop their replication.
    async fn keeps_properties(&self) -> Result<bool, Failure> {
        let Some(from) = self.options.bucket.as_ref().map(Bucket::as_str) else { return Ok(false) };
        let (saved, bucket) = (&self.source.buckets, self.options.target_of(from).unwrap_or(from));
        let has_lost_them =
            bucket == from && saved.own.contains_key(from) && !self.target.own.contains_key(from);
        if has_lost_them || !self.has_objects(bucket).await? {
            return Ok(false);
        }
        if saved.is_local(from) && !self.target.is_local(bucket) {
            let message = format!(
                "the saved bucket is region-local, and {bucket} is replicated; to restore it \
                 anyway, add --no-buckets"
            );
            return Err(Failure::new(exit::CONFLICT, message));
        }
        Ok(true)
    }

    /// Restores the region-local setting, so that a restore never replicates data to a region that
    /// should not have it.
    async fn restore_locality(&self) -> Result<(), Failure> {
        let (cluster, saved, target) = (self.client.cluster(), &self.source.buckets, &self.target);
        let only = self.options.bucket.as_ref().map(Bucket::as_str);
        if only.is_none() && saved.local_by_default && !target.local_by_default {
            cluster.set_default_regions(Regions::None).await?;
            self.output.note("buckets without properties are region-local, as in the backup");
            for bucket in saved.own.keys().filter(|name| !target.own.contains_key(*name)) {
                if !saved.is_local(bucket) {
                    cluster.set_bucket_regions(bucket, Regions::All).await?;
                }
            }
        }
        let named = saved.local.iter().map(String::as_str).chain(only);
        let local = named.filter(|from| saved.is_local(from));
        for bucket in local.filter_map(|from| self.options.target_of(from)) {
            if !target.local.contains(bucket) {
                cluster.set_bucket_regions(bucket, Regions::None).await?;
            }
        }
        Ok(())
    }

    async fn is_a_host_down(&self) -> Result<bool, Failure> {
        let cluster = self.client.cluster();
        let health = with_retries(|| cluster.health()).await?;
        Ok(health.nodes_reachable < health.nodes)
    }

    async fn restore_missing(&mut self, hosts: usize) -> Result<(), Failure> {
        let Self { options, output, .. } = *self;
        let (cluster, saved) = (self.client.cluster(), &self.source.buckets);
        for (from, original) in &saved.own {
            let Some(bucket) = options.target_of(from) else { continue };
            if self.target.own.contains_key(bucket) {
                continue;
            }
            let (mut props, wins) = (fitted(*original, hosts), saved.delete_wins.contains(from));
            let BucketProps { n, r, w, .. } = self.target.props(bucket);
            let mut why = "too few hosts";
            // New replicas cannot be filled while a host is down, and until then some reads fail.
            if props.n > n && self.is_a_host_down().await? {
                let [pr, pw] = [props.pr, props.pw].map(|count| follow(count, props.n, n));
                props = BucketProps { n, r, w, pr, pw, ..props };
                why = "a host is down";
            }
            output.note(format!("bucket {bucket} gets the properties in the backup"));
            if props.n < original.n {
                let (n, was) = (props.n, original.n);
                output.note(format!("bucket {bucket} gets n={n} instead of {was}: {why}"));
            }
            if let Some(warning) = strict_warning(bucket, original, &props) {
                complain(format!("warning: {warning}"));
            }
            let touch_interval_s = saved.touch_interval_s.get(from).copied();
            let feed_s = saved.feed_s.get(from).copied();
            if !options.dry_run {
                let delete_wins = wins.then_some(true);
                let all = BucketPatch { delete_wins, touch_interval_s, feed_s, ..props.into() };
                cluster.patch_bucket(bucket, &all, false).await?;
            }
            self.target.touch_interval_s.extend(touch_interval_s.map(|it| (bucket.to_owned(), it)));
            self.target.feed_s.extend(feed_s.map(|it| (bucket.to_owned(), it)));
            self.target.own.insert(bucket.to_owned(), props);
            self.target.delete_wins.extend(wins.then(|| bucket.to_owned()));
        }
        Ok(())
    }
}
