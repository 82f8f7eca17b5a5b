//! Whether this router can serve clients. Unlike readiness, this depends on other hosts.
//!
//! | module | does |
//! |---|---|
//! | `heartbeat` | pings other hosts, also without traffic |
//! | `monitor` | turns the responses into a status |
//! | `processes` | probes routers and workers on demand |
//! | `lease` | finds out through Kubernetes whether another router can serve |
//! | `region` | finds out whether this region has caught up with the others |
//! | `http` | `/servingz`, and the effects on the client port |
//!
//! Invariant: the status only steers clients. It never fails an HTTP request that has not asked
//! for that, because lower quorums and operator commands may still work.

pub(crate) mod heartbeat;
pub(crate) mod http;
pub(crate) mod lease;
pub(crate) mod monitor;
pub(crate) mod processes;
pub(crate) mod region;

use std::fmt;

/// Why a router cannot serve. The names appear in `/servingz` and in metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The first heartbeats are still under way.
    Starting,
    NoRing,
    NoQuorum,
    Minority,
    /// Storage nodes respond, but reject this router: for example, its release is too old.
    Rejected,
    CertificateExpired,
    /// This host cannot apply a change of the settings, and reaches one that has.
    Outdated,
}

impl Reason {
    const ALL: [Self; 7] = [
        Self::Starting,
        Self::NoRing,
        Self::NoQuorum,
        Self::Minority,
        Self::Rejected,
        Self::CertificateExpired,
        Self::Outdated,
    ];

    fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::NoRing => "no_ring",
            Self::NoQuorum => "no_quorum",
            Self::Minority => "minority",
            Self::Rejected => "rejected",
            Self::CertificateExpired => "certificate_expired",
            Self::Outdated => "outdated",
        }
    }
}

/// A reason with its explanation. Clients see it without authentication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Outage {
    pub(crate) reason: Reason,
    detail: String,
    /// True if some Redis database has quorums nevertheless.
    pub(crate) allows_redis: bool,
}

impl Outage {
    fn starting() -> Self {
        let detail = "waiting for the first responses of the other hosts".to_owned();
        Self { reason: Reason::Starting, detail, allows_redis: true }
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.reason.as_str(), self.detail)
    }
}

/// What a router knows about its ability to serve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Status {
    /// `None` if it can serve.
    pub(crate) outage: Option<Outage>,
    /// True if it can serve, and the latest heartbeats prove it. Only then does it attract the
    /// clients of other routers: it may itself be the one that was just cut off.
    pub(crate) is_confirmed: bool,
    /// True if it cannot serve, and another router is known to.
    pub(crate) is_replaced: bool,
}

impl Default for Status {
    fn default() -> Self {
        Self { outage: Some(Outage::starting()), is_confirmed: false, is_replaced: false }
    }
}
