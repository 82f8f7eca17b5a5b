//! The hosts that have been prepared for one cluster.

use std::net::IpAddr;
use std::str::FromStr;

use dynamo_core::membership::member::{check_name, check_zone};
use rustls::pki_types::DnsName;
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

/// Follows the name of a host in that of a bundle with only its certificate.
pub(super) const RENEWAL_SUFFIX: &str = "-certificate";

/// The default replication factor.
pub(super) const REPLICAS: usize = 3;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Host {
    pub(super) name: String,
    /// An IP address or a DNS name.
    pub(super) address: String,
    pub(super) zone: Option<String>,
}

impl Host {
    pub(super) fn with_port(&self, port: u16) -> String {
        let Self { address, .. } = self;
        if address.contains(':') {
            format!("[{address}]:{port}")
        } else {
            format!("{address}:{port}")
        }
    }
}

/// An IP address or DNS name, in the one form in which it can be compared.
pub(super) fn address(text: &str) -> Result<String, String> {
    match text.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => Err(format!("nobody can connect to {ip}")),
        Ok(ip) => Ok(ip.to_string()),
        Err(_) if DnsName::try_from(text).is_ok() => Ok(text.to_ascii_lowercase()),
        Err(_) => Err(format!("'{text}' is neither an IP address nor a DNS name; give no port")),
    }
}

impl FromStr for Host {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, rest) = text.split_once('=').ok_or("expected NAME=ADDRESS[@ZONE]")?;
        let (at, zone) = rest.split_once('@').map_or((rest, None), |(at, zone)| (at, Some(zone)));
        check_name(name).and(check_zone(zone)).map_err(|error| error.to_string())?;
        if name.ends_with(RENEWAL_SUFFIX) {
            return Err(format!("names that end with {RENEWAL_SUFFIX} are those of renewals"));
        }
        Ok(Self { name: name.to_owned(), address: address(at)?, zone: zone.map(str::to_owned) })
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Inventory {
    format: u32,
    /// The names of the hosts that have bootstrapped the cluster.
    founders: Vec<String>,
    pub(super) hosts: Vec<Host>,
    extra_names: Vec<String>,
}

impl Inventory {
    pub(super) fn new(founders: &[Host]) -> Self {
        let founders = founders.iter().map(|host| host.name.clone()).collect();
        Self { format: FORMAT, founders, hosts: Vec::new(), extra_names: Vec::new() }
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let read: Self = serde_json::from_str(text).map_err(|error| error.to_string())?;
        if read.format == FORMAT { Ok(read) } else { Err("was written by a newer release".into()) }
    }

    pub(super) fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("texts and numbers are always JSON") + "\n"
    }

    /// Adds `hosts`. One with a known name replaces its entry.
    pub(super) fn add(&mut self, hosts: &[Host], extra_names: &[String]) -> Result<(), String> {
        for (index, host) in hosts.iter().enumerate() {
            if hosts[..index].iter().any(|other| other.name == host.name) {
                return Err(format!("{} is named twice", host.name));
            }
            match self.hosts.iter_mut().find(|known| known.name == host.name) {
                Some(known) => known.clone_from(host),
                None => self.hosts.push(host.clone()),
            }
        }
        for (index, Host { name, address, .. }) in self.hosts.iter().enumerate() {
            if let Some(other) = self.hosts[..index].iter().find(|it| it.address == *address) {
                return Err(format!("{} and {name} have the same address, {address}", other.name));
            }
        }
        let is_loopback = |host: &&Host| {
            host.address == "localhost"
                || host.address.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        };
        if let Some(host) = self.hosts.iter().find(is_loopback).filter(|_| self.hosts.len() > 1) {
            return Err(format!("other hosts cannot reach {} at {}", host.name, host.address));
        }
        self.extra_names.extend_from_slice(extra_names);
        self.extra_names.sort();
        self.extra_names.dedup();
        Ok(())
    }

    /// The hosts that bootstrap the cluster if all disks are empty. The oldest others take the places
    /// of founders that were deleted from the file.
    pub(super) fn founders(&self) -> Vec<&str> {
        let mut names = Vec::from_iter(self.hosts.iter().map(|host| host.name.as_str()));
        names.sort_by_key(|name| {
            self.founders.iter().position(|it| it == name).unwrap_or(usize::MAX)
        });
        names.truncate(self.founders.len());
        names
    }

    /// The names in the certificate of `host`. Hosts ask each other for the first.
    pub(super) fn names_of<'a>(&'a self, host: &'a Host) -> Vec<&'a str> {
        let mut names = vec!["atoll", "localhost", "127.0.0.1", &host.address];
        names.extend(DnsName::try_from(host.name.as_str()).is_ok().then_some(host.name.as_str()));
        names.extend(self.extra_names.iter().map(String::as_str));
        names
    }

    /// The warnings about new bundles for the `prepared` hosts.
    pub(super) fn warnings(&self, prepared: &[Host]) -> Vec<String> {
        let unset = self.hosts.iter().filter(|host| host.zone.is_none());
        let unset: Vec<&str> = unset.map(|host| host.name.as_str()).collect();
        let zones = (self.hosts.len() > 1 && !unset.is_empty()).then(|| {
            format!(
                "no zone is set for {}, so replicas may share a rack; use NAME=ADDRESS@ZONE",
                unset.join(", ")
            )
        });
        let mut others = self.founders();
        let copies = others.len();
        others.retain(|name| prepared.iter().all(|host| host.name != *name));
        let awaited = (prepared.len() > 1 && (1..copies).contains(&others.len())).then(|| {
            format!(
                "if you are rebuilding the cluster on empty disks, it also needs {}, unless you \
                 delete retired hosts from cluster.json and run this again",
                others.join(", ")
            )
        });
        let few = (others.is_empty() && copies < REPLICAS).then(|| {
            format!(
                "this cluster will keep {copies} of the usual {REPLICAS} copies of each key; start \
                 with three hosts to survive the loss of one"
            )
        });
        zones.into_iter().chain(awaited).chain(few).collect()
    }
}
