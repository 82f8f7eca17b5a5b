//! `atoll region link`. The steps are those of [`dynamo_core::regions::linking`].

use std::path::PathBuf;
use std::time::{Duration, Instant};

use atoll_client::{Client, Error, RegionStatus};
use clap::Args;
use dynamo_core::limits::{LINK_ACCESS_BYTES_MAX, REGION_CLOCK_SKEW_MS_MAX};
use dynamo_core::membership::links::check_name;
use dynamo_core::membership::links::check_version;
use dynamo_core::regions::linking::{Access, Profile, Step, clock_skew_ms};
use dynamo_core::regions::mismatched_links::MismatchedLinks;
use serde_json::json;
use service_kit::auth::api_key::{KeyDigest, KeyId, mint};
use service_kit::rng::OsEntropy;
use service_kit::tls::read_certificates;

use super::confirm::{can_ask, is_agreed};
use super::region::wait_for_sync;
use crate::connection::{client, key_of};
use crate::exit;
use crate::global::{Global, RoutingMode};
use crate::human::time;
use crate::output::{Done, Failure, Output};

/// Minimum request timeout. A probe waits for connections that time out.
const STEP_TIMEOUT_MS: u64 = 30_000;

/// How long a failed probe is retried, as a new key takes a moment to reach all routers.
const PROBE_TIMEOUT: Duration = Duration::from_secs(6);

/// Time for all hosts to bring the link up.
const UP_TIMEOUT: Duration = Duration::from_secs(60);

/// How long to retry the check for whether a cluster has objects.
const COUNT_TIMEOUT: Duration = Duration::from_secs(30);

const POLL: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub struct Link {
    /// Name for the other region. It cannot be changed later.
    #[arg(value_parser = name)]
    name: String,
    /// Its routers or its load balancer, as the hosts of this region reach them
    #[arg(value_name = "URL", required = true, value_delimiter = ',')]
    urls: Vec<String>,
    /// File with an admin key of the other region; `-` for standard input. The key is not stored.
    #[arg(long, value_name = "FILE", env = "ATOLL_REMOTE_API_KEY_FILE")]
    remote_api_key_file: Option<PathBuf>,
    /// PEM file with the CA of the other region [default: same as --ca].
    #[arg(long, value_name = "FILE", env = "ATOLL_REMOTE_CA_FILE")]
    remote_ca: Option<PathBuf>,
    /// Where this command reaches the other region, such as a forwarded port [default: URL].
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    remote_endpoint: Vec<String>,
    /// Name for this region in the other [default: its current name there, or one derived from its
    /// id].
    #[arg(long, value_name = "NAME", value_parser = name)]
    local_name: Option<String>,
    /// The routers of this region, as the other region reaches them [default: same as --endpoint].
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    local_url: Vec<String>,
    /// Link even if both clusters hold data. Counters that exist in both add up.
    #[arg(long)]
    merge_data: bool,
    /// Return once the link is up, without waiting for the first sync.
    #[arg(long)]
    no_wait: bool,
}

fn name(text: &str) -> Result<String, String> {
    check_name(text).map(|()| text.to_owned()).map_err(|error| error.to_string())
}

/// One of the two clusters.
struct Side {
    /// Its name in the other.
    name: String,
    client: Client,
    profile: Profile,
    /// The credentials that the other cluster uses to call it, with a new key.
    access: Access,
}

impl Side {
    async fn open(name: &str, global: &Global, urls: &[String]) -> Result<Self, Failure> {
        let timeout_ms = global.timeout_ms.max(STEP_TIMEOUT_MS);
        let client = client(&Global { timeout_ms, mode: RoutingMode::Routed, ..global.clone() })?;
        let profile =
            client.cluster().region_profile().await.map_err(|error| failed(name, error))?;
        check_version(profile.cluster_version)
            .map_err(|error| Failure::new(exit::CONFLICT, format!("{name}: {error}")))?;
        let url =
            |url: &String| if url.contains("://") { url.clone() } else { format!("http://{url}") };
        let ca = global.ca.as_deref().map(read_certificates).transpose();
        if matches!(&ca, Ok(Some(pem)) if pem.len() > LINK_ACCESS_BYTES_MAX) {
            let message = format!(
                "the CA file of {name} is too large: a link stores at most {} KiB, so give only the CA of that region's routers",
                LINK_ACCESS_BYTES_MAX / 1024
            );
            return Err(Failure::new(exit::USAGE, message));
        }
        let access = Access {
            routers: urls.iter().map(url).collect(),
            ca: ca.map_err(|why| Failure::new(exit::USAGE, why))?,
            key: Some(mint(&KeyId::of_links(), &mut OsEntropy)),
        };
        Ok(Self { name: name.to_owned(), client, profile, access })
    }

    /// Whether it has objects; `None` if its hosts cannot count them in time. A profile then
    /// assumes that it has.
    async fn holds_data(&self) -> Result<Option<bool>, Failure> {
        let (cluster, end) = (self.client.cluster(), Instant::now() + COUNT_TIMEOUT);
        while Instant::now() < end {
            if !cluster.region_profile().await?.holds_data {
                return Ok(Some(false));
            }
            if cluster.bucket_list().await?.list.iter().any(|bucket| bucket.objects > 0) {
                return Ok(Some(true));
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(None)
    }

    async fn step(&self, other: &Self, step: Step) -> Result<(), Failure> {
        let done =
            self.client.cluster().link_region(&other.name, other.profile.cluster, step).await;
        done.map_err(|error| {
            let mut failure = failed(&self.name, error);
            if failure.exit == exit::CONFLICT {
                failure.message += &format!(" (with an endpoint of {})", self.name);
            }
            failure
        })
    }

    async fn grant(&self, other: &Self, exclusive: bool) -> Result<(), Failure> {
        let digest = KeyDigest::of(self.access.key.as_deref().unwrap_or_default()).to_hex();
        self.step(other, Step::Grant { digest, exclusive }).await
    }

    /// `options` are those that say how `other` is reached.
    async fn probe(&self, other: &Self, options: &str) -> Result<(), Failure> {
        let end = Instant::now() + PROBE_TIMEOUT;
        while let Err(failure) = self.step(other, Step::Probe(other.access.clone())).await {
            if Instant::now() >= end || failure.exit == exit::USAGE {
                let (name, why) = (&other.name, failure.message);
                let message = format!(
                    "{name} cannot be reached from {why}; check {options}. No link was changed"
                );
                return Err(Failure::new(failure.exit, message));
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// Waits until the link to `other` is up, and its warnings have either cleared or persisted.
    async fn until_up(&self, other: &Self) -> Result<RegionStatus, Failure> {
        let end = Instant::now() + UP_TIMEOUT;
        loop {
            let all = self.client.cluster().regions().await.map_err(|e| failed(&self.name, e))?;
            let mut status = all.into_iter().find(|of| of.region == other.name).unwrap_or_default();
            // A third region takes several commands. The caller names the links that remain.
            status.mismatched_links = MismatchedLinks::default();
            let is_settled = !status.transient || status.warnings().is_empty();
            let is_late = Instant::now() >= end;
            if status.reachable && !status.secrets_differ && (is_late || is_settled) {
                return Ok(status);
            }
            if is_late {
                let why = status.warnings().join("; ");
                let message =
                    format!("the link is stored, but does not work in {}: {why}", self.name);
                return Err(Failure::new(exit::UNAVAILABLE, message));
            }
            tokio::time::sleep(POLL).await;
        }
    }
}

fn failed(region: &str, error: Error) -> Failure {
    let failure = Failure::from(error);
    Failure::new(failure.exit, format!("{region}: {}", failure.message))
}

impl Link {
    pub(super) async fn run(self, global: &Global, output: Output) -> Done {
        let (here, there) = &self.open(global).await?;
        self.check(here, there).await?;
        let both = [(here, there), (there, here)];
        for (side, other) in both {
            side.grant(other, false).await?;
        }
        here.probe(there, "URL, --remote-ca and firewalls").await?;
        there.probe(here, "--local-url, --ca and firewalls").await?;
        output.note("versions, clocks and both directions of the network are checked");
        for (side, other) in both {
            side.step(other, Step::Link(other.access.clone())).await.map_err(|failure| {
                Failure::new(
                    failure.exit,
                    failure.message + "; run this again to complete the link",
                )
            })?;
        }
        for (side, other) in both {
            for warning in side.until_up(other).await?.warnings() {
                output.note(format!("warning in {}: {warning}", side.name));
            }
            other.grant(side, true).await?;
            if let [url] = &other.access.routers[..] {
                output.note(format!(
                    "the link depends on {url}; unless that is a load balancer, list more routers"
                ));
            }
            let others = side.profile.links.iter().filter(|of| of.cluster != other.profile.cluster);
            for third in others.filter(|of| other.profile.link_to(of.cluster).is_none()) {
                let (name, third) = (&other.name, &third.name);
                output.note(format!(
                    "link {name} with {third} too: every pair of regions needs a link"
                ));
            }
        }
        if !self.no_wait {
            output.note("the link is up; waiting for the first sync, which continues after Ctrl-C");
            for (side, other) in both {
                wait_for_sync(&side.client, &other.name, output).await?;
            }
        }
        let (name, local) = (&there.name, &here.name);
        if output.is_json() {
            output.document(
                &json!({"linked": name, "local_name": local, "in_sync": !self.no_wait}),
            )?;
        } else {
            let state = if self.no_wait { "" } else { " and in sync" };
            output.line(format!("{local} and {name} are linked{state}"))?;
        }
        Ok(exit::OK)
    }

    async fn open(&self, global: &Global) -> Result<(Side, Side), Failure> {
        let or = |own: &[String], default: &[String]| {
            if own.is_empty() { default.to_vec() } else { own.to_vec() }
        };
        let key =
            self.remote_api_key_file.as_deref().map(|file| key_of("--remote-api-key-file", file));
        let remote = Global {
            endpoints: or(&self.remote_endpoint, &self.urls),
            api_key: key.transpose()?,
            ca: self.remote_ca.clone().or_else(|| global.ca.clone()),
            ..global.clone()
        };
        if remote.ca.is_none() && self.urls.iter().any(|url| url.starts_with("https://")) {
            return Err(Failure::new(
                exit::USAGE,
                "https:// needs the CA of that region: add --remote-ca",
            ));
        }
        if remote.ca.is_some()
            && !self.urls.iter().chain(&self.local_url).all(|url| url.contains("://"))
        {
            return Err(Failure::new(exit::USAGE, "begin each URL with https:// or http://"));
        }
        let mut here =
            Side::open("this region", global, &or(&self.local_url, &global.endpoints)).await?;
        let there = Side::open(&self.name, &remote, &self.urls).await.map_err(|mut failure| {
            if failure.exit != exit::CONFLICT {
                failure.message +=
                    " (the other region uses URL, --remote-ca and --remote-api-key-file)";
            }
            failure
        })?;
        let id = here.profile.cluster;
        let known = there.profile.link_to(id).map(|link| link.name.clone());
        let unnamed = || format!("region-{:.8}", id.to_string());
        here.name = self.local_name.clone().or(known).unwrap_or_else(unnamed);
        Ok((here, there))
    }

    async fn check(&self, here: &Side, there: &Side) -> Result<(), Failure> {
        let (mine, theirs, name) = (&here.profile, &there.profile, &there.name);
        let refuse = |message: String| Err(Failure::new(exit::CONFLICT, message));
        if mine.cluster == theirs.cluster {
            return Err(Failure::new(exit::USAGE, "URL leads to this cluster, not to another one"));
        }
        let after = here.client.cluster().region_profile().await?.time_ms;
        let skew = clock_skew_ms((mine.time_ms, after), theirs.time_ms).unsigned_abs();
        if skew > REGION_CLOCK_SKEW_MS_MAX {
            return refuse(format!(
                "the clocks of the regions differ by {}; run NTP in both",
                time(skew)
            ));
        }
        if mine.default_n != theirs.default_n && mine.link_to(theirs.cluster).is_none() {
            let (mine, theirs) = (mine.default_n, theirs.default_n);
            return refuse(format!(
                "buckets have n={mine} by default here and n={theirs} in {name}; bootstrap both clusters with the same n"
            ));
        }
        let is_merge = mine.needs_confirmation(theirs) || theirs.needs_confirmation(mine);
        if !is_merge || self.merge_data {
            return Ok(());
        }
        match tokio::try_join!(here.holds_data(), there.holds_data())? {
            (Some(false), _) | (_, Some(false)) => return Ok(()),
            (Some(true), Some(true)) => {}
            _ => {
                let message = "it is unknown whether both clusters hold data, as hosts are down or \
                               still counting; see `atoll bucket list` in both, and try again";
                return Err(Failure::new(exit::UNAVAILABLE, message));
            }
        }
        let risk = "both clusters hold data, and a link merges it permanently: counters that \
                    exist in both add up, even if one is an import of the other";
        if !can_ask() || !is_agreed(&format!("{risk}. Link them?"))? {
            return refuse(format!("{risk}; link an empty cluster, or confirm with --merge-data"));
        }
        Ok(())
    }
}
