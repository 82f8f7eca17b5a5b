//! Addresses of the seeds (paper section 4.8.2): a fixed list, and a DNS name whose addresses
//! change as hosts come and go. The name is looked up regularly. It may be missing: before the
//! first pods are up it does not exist.

use std::time::Duration;

use dynamo_core::membership::auto_join::SeedResponse;
use dynamo_core::membership::member::MemberStatus;
use dynamo_core::time::Mono;
use service_kit::peer::PeerClient;
use service_kit::time::Clock;

use crate::agent::Agent;
use crate::config::Config;
use crate::peers;

/// Time between two checks of the seeds by a host that has not joined. Most have before the first.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Time between two look-ups of the DNS name.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);

/// Time limit of one look-up. A slow name server must not hold up gossip.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Largest number of addresses taken from one look-up.
const LOOKUP_ADDRESSES_MAX: usize = 64;

/// The seeds of an agent.
#[derive(Debug)]
pub struct Seeds {
    listed: Vec<String>,
    name: Option<String>,
    found: Vec<String>,
    looked_up_at: Option<Mono>,
    failing: bool,
}

impl Seeds {
    /// The listed seeds, and the addresses of `name` (`host:port`) unless it is empty.
    pub fn new(listed: Vec<String>, name: &str) -> Self {
        let name = Some(name.to_owned()).filter(|name| !name.is_empty());
        Self { listed, name, found: Vec::new(), looked_up_at: None, failing: false }
    }

    /// The present addresses. If a look-up fails, the addresses of the last one stay.
    pub async fn addresses(&mut self, clock: &Clock) -> Vec<String> {
        if let Some(name) = self.name.clone() {
            let now = clock.mono();
            let due = self.looked_up_at.is_none_or(|at| now.since(at) >= LOOKUP_INTERVAL);
            if due {
                self.looked_up_at = Some(now);
                self.refresh(&name).await;
            }
        }
        self.listed.iter().chain(&self.found).cloned().collect()
    }

    async fn refresh(&mut self, name: &str) {
        let failed = look_up(name).await.map(|found| self.found = found).err();
        // One line at the start and one at the end of an outage, not one per look-up.
        match (&failed, self.failing) {
            (Some(error), false) => tracing::warn!(name, error, "seed DNS lookup failed"),
            (None, true) => tracing::info!(name, "seed DNS lookup recovered"),
            _ => {}
        }
        self.failing = failed.is_some();
    }
}

/// The current addresses of `name` (`host:port`), or the reason why there are none.
pub(crate) async fn look_up(name: &str) -> Result<Vec<String>, String> {
    let looked_up = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(name)).await;
    let addresses = looked_up.map_err(|_| "timeout")?.map_err(|error| error.to_string())?;
    Ok(addresses.take(LOOKUP_ADDRESSES_MAX).map(|address| address.to_string()).collect())
}

/// While this host cannot join, logs the state of each seed whenever that or the reason changes.
pub(crate) async fn report(agent: &Agent, client: &PeerClient, config: &Config) {
    let describe = |SeedResponse { address, has_cluster, .. }| match has_cluster {
        Ok(true) => format!("{address}: has a cluster"),
        Ok(false) => format!("{address}: has no cluster"),
        Err(error) => format!("{address}: {error}"),
    };
    let mut logged = None;
    while agent.node().status == MemberStatus::Candidate {
        tokio::time::sleep(REPORT_INTERVAL).await;
        let node = agent.node();
        if node.cluster.is_some() && node.join_obstacle.is_none() {
            continue;
        }
        let responses = peers::seeds(client, &config.seeds, &config.seed_dns).await;
        // Without `join.auto`, a host that reaches its seeds only waits for the operator.
        if !config.join.auto && responses.iter().all(|seed| seed.has_cluster.is_ok()) {
            continue;
        }
        let seeds = Vec::from_iter(responses.into_iter().map(describe)).join("; ");
        let state = Some((seeds.clone(), node.join_obstacle.clone()));
        if logged != state {
            tracing::warn!(
                seeds,
                reason = node.join_obstacle,
                "this host has not joined a cluster"
            );
            logged = state;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_name_adds_its_addresses_and_a_bad_one_adds_none() {
        let clock = Clock::system();
        let mut seeds = Seeds::new(vec!["a:1".into()], "127.0.0.1:7720");
        assert_eq!(seeds.addresses(&clock).await, ["a:1", "127.0.0.1:7720"]);
        let mut seeds = Seeds::new(vec!["a:1".into()], "no-such-name.invalid:1");
        assert_eq!(seeds.addresses(&clock).await, ["a:1"]);
    }
}
