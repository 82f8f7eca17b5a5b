//! The IP addresses of peers.
//!
//! Hosts send each other their current addresses ([`Names::found`]), because a name service may
//! keep the old address of a restarted host for a while. A name is looked up only if no address is
//! known, or if nobody answers there.
//!
//! A cluster must keep working without the name service. If there is no response in time, the
//! addresses of the last response are used. The next process can use them too (see [`mod@file`]).
//! "No such name" is also a response.
//!
//! Invariant: at most one look-up of a name runs at a time. It blocks a thread for as long as the
//! system's resolver waits.
//!
//! Not here: the names of seeds, whose peers are not known yet.

mod file;

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use dns_lookup::{LookupError, LookupErrorKind};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::file::NamesFile;
use crate::limits::{PEER_ADDRESSES_MAX, PEER_LOOKUP_WAIT};
use crate::metrics::PeerMetrics;

/// Looks up the addresses of a host; blocks.
type Resolver = Arc<dyn Fn(&str) -> Result<Vec<IpAddr>, LookupError> + Send + Sync>;

/// The result of a look-up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The name has addresses.
    Found,
    /// The name has no addresses.
    Absent,
    /// There was no response.
    Unanswered,
}

impl Outcome {
    /// The outcome's name in metrics.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Found => "found",
            Self::Absent => "absent",
            Self::Unanswered => "unanswered",
        }
    }

    fn of(answer: &Result<Vec<IpAddr>, LookupError>) -> Self {
        match answer.as_ref().map_err(LookupError::kind) {
            Ok(_) => Self::Found,
            Err(LookupErrorKind::NoName | LookupErrorKind::NoData) => Self::Absent,
            Err(_) => Self::Unanswered,
        }
    }
}

/// The known facts about a name.
#[derive(Debug, Default)]
struct Name {
    /// True while a look-up runs.
    asking: bool,
    /// True if the last response did not come, or came late. Then the next one is not waited for.
    late: bool,
    /// The result of the last look-up.
    outcome: Option<Outcome>,
    /// The last address at which the host responded.
    found: Option<IpAddr>,
    /// Addresses of the last response.
    addresses: Vec<IpAddr>,
    /// The error of the last look-up without addresses.
    error: String,
}

impl Name {
    /// Time to wait for a response before the last addresses are used.
    fn lookup_wait(&self) -> Duration {
        match (self.addresses.is_empty(), self.late) {
            (true, _) => Duration::MAX,
            (false, true) => Duration::ZERO,
            (false, false) => PEER_LOOKUP_WAIT,
        }
    }

    /// The addresses to store for the next process, the best one first.
    fn kept(&self) -> Vec<IpAddr> {
        let others = self.addresses.iter().copied().filter(|ip| Some(*ip) != self.found);
        self.found.into_iter().chain(others).collect()
    }

    fn learn(&mut self, host: &str, answer: Result<Vec<IpAddr>, LookupError>) -> Outcome {
        let outcome = Outcome::of(&answer);
        let before = self.outcome.replace(outcome);
        self.asking = false;
        self.late = outcome == Outcome::Unanswered;
        match answer {
            Ok(addresses) => self.addresses = addresses,
            Err(error) => {
                self.error = io::Error::from(error).to_string();
                if outcome == Outcome::Absent {
                    self.addresses.clear();
                }
            }
        }
        // Log one line when an outage begins and one when it ends, not one per look-up.
        match (before == Some(Outcome::Unanswered), self.late) {
            (false, true) => {
                let (error, last) = (&self.error, &self.addresses);
                tracing::warn!(host, error, ?last, "the name of a peer cannot be looked up");
            }
            (true, false) => tracing::info!(host, "the name of a peer can be looked up again"),
            _ => {}
        }
        outcome
    }
}

/// The names of peers, and their addresses.
pub(super) struct Names {
    resolver: Resolver,
    metrics: PeerMetrics,
    file: Option<Arc<NamesFile>>,
    names: Mutex<HashMap<String, Arc<watch::Sender<Name>>>>,
}

impl Names {
    /// Names that the system's resolver looks up.
    pub(super) fn new(metrics: PeerMetrics) -> Self {
        Self::resolved_by(
            Arc::new(|host| dns_lookup::lookup_host(host).map(Iterator::collect)),
            metrics,
        )
    }

    fn resolved_by(resolver: Resolver, metrics: PeerMetrics) -> Self {
        Self { resolver, metrics, file: None, names: Mutex::default() }
    }

    /// Loads the addresses that the last process stored in `data_dir`, and stores new ones there.
    pub(super) fn kept_in(self, data_dir: &Path) -> Self {
        let (file, known) = NamesFile::open(data_dir);
        let names = known.into_iter().map(|(host, addresses)| {
            let found = addresses.first().copied();
            (host, Arc::new(watch::Sender::new(Name { found, addresses, ..Name::default() })))
        });
        Self { file: Some(Arc::new(file)), names: Mutex::new(names.collect()), ..self }
    }

    /// The last address at which the host in `address` (`host:port`) answered.
    pub(super) fn known(&self, address: &str) -> Option<SocketAddr> {
        let (host, port) = address.rsplit_once(':')?;
        let ip = self.names.lock().get(host)?.borrow().found?;
        Some(SocketAddr::new(ip, port.parse().ok()?))
    }

    /// Notes that `host` answered at `ip`.
    pub(super) fn found(&self, host: &str, ip: IpAddr) {
        let name = self.name(host);
        let news = name.send_if_modified(|name| name.found.replace(ip) != Some(ip));
        if news {
            keep(self.file.clone(), host.to_owned(), name);
        }
    }

    /// Forgets the last address of the host in `address` (`host:port`), because it is not there any
    /// more.
    pub(super) fn mark_stale(&self, address: &str) {
        let Some((host, _)) = address.rsplit_once(':') else { return };
        if let Some(name) = self.names.lock().get(host) {
            name.send_modify(|name| name.found = None);
        }
    }

    /// The current or last known addresses of `address` (`host:port`). The caller limits the time.
    ///
    /// Fails if it is no address, there is no such name, or no look-up has ever been answered.
    pub(super) async fn resolve(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = address.parse() {
            return Ok(vec![address]);
        }
        let invalid = || io::Error::new(io::ErrorKind::InvalidInput, "not of the form host:port");
        let (host, port) = address.rsplit_once(':').ok_or_else(invalid)?;
        let port = port.parse().map_err(|_| invalid())?;
        let name = self.name(host);
        self.look_up(host, &name);
        let lookup_wait = name.borrow().lookup_wait();
        let mut answered = name.subscribe();
        if tokio::time::timeout(lookup_wait, answered.wait_for(|name| !name.asking)).await.is_err()
        {
            name.send_if_modified(|name| {
                name.late |= name.asking;
                false
            });
        }
        let name = name.borrow();
        if name.addresses.is_empty() {
            return Err(io::Error::other(name.error.clone()));
        }
        Ok(name.addresses.iter().map(|ip| SocketAddr::new(*ip, port)).collect())
    }

    fn name(&self, host: &str) -> Arc<watch::Sender<Name>> {
        let mut names = self.names.lock();
        if names.len() >= PEER_ADDRESSES_MAX && !names.contains_key(host) {
            names.retain(|_, name| name.borrow().asking);
        }
        Arc::clone(names.entry(host.to_owned()).or_default())
    }

    /// Starts a look-up, unless one runs. It continues even if nobody waits for it any more.
    fn look_up(&self, host: &str, name: &Arc<watch::Sender<Name>>) {
        let mut starts = false;
        name.send_if_modified(|name| {
            starts = !name.asking;
            name.asking = true;
            false
        });
        if !starts {
            return;
        }
        let (host, name) = (host.to_owned(), Arc::clone(name));
        let (resolver, metrics) = (Arc::clone(&self.resolver), self.metrics.clone());
        let file = self.file.clone();
        tokio::spawn(async move {
            let asked = host.clone();
            let answer = tokio::task::spawn_blocking(move || resolver(&asked)).await;
            let answer = answer.unwrap_or_else(|ended| Err(io::Error::other(ended).into()));
            name.send_modify(|name| metrics.lookups(name.learn(&host, answer)).inc());
            keep(file, host, name);
        });
    }
}

/// Stores the addresses of `host` for the next process, in the background.
fn keep(file: Option<Arc<NamesFile>>, host: String, name: Arc<watch::Sender<Name>>) {
    let Some(file) = file else { return };
    tokio::task::spawn_blocking(move || file.note(&host, || name.borrow().kept()));
}

#[cfg(test)]
mod tests;
