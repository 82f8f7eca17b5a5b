//! `ttl_s`, `expiry` and `sliding`, in the query of a write or in a line of a batch.

use std::time::Duration;

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::params::BucketProps;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::delete_wins::SessionHints;
use dynamo_core::versions::record::expiry::{
    AskedExpiry, ExactExpiry, ExpiryRule, allows_zero_ttl,
};
use service_kit::http::error::Problem;

use super::bad_parameter;
use super::headers::parse_expires_at;

/// The three parameters as a client has sent them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GivenExpiry<'a> {
    pub(crate) ttl_s: Option<u64>,
    pub(crate) exact: Option<&'a str>,
    pub(crate) is_sliding: bool,
}

/// The expiry that a write sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteExpiry {
    /// Time to live in seconds; 0 for no expiry. Default: the value of the bucket.
    pub ttl_s: u64,
    /// The expiry of a put, in the place of any time to live.
    exact: Option<ExactExpiry>,
    asked: AskedExpiry,
}

impl GivenExpiry<'_> {
    /// For a put or a change in a bucket with `props`.
    pub(crate) fn for_value(self, props: &BucketProps) -> Result<WriteExpiry, Problem> {
        if self.exact.is_some() && self.ttl_s.is_some() {
            return Err(bad_parameter("expiry", "cannot be combined with ttl_s"));
        }
        let exact = self.exact.map(exact_expiry).transpose()?;
        let asked = AskedExpiry::of(self.ttl_s, exact, props.ttl_s);
        if self.is_sliding && asked == AskedExpiry::Nothing {
            return Err(bad_parameter("sliding", "needs ttl_s or expiry"));
        }
        let asked = if self.is_sliding { AskedExpiry::Sliding } else { asked };
        Ok(WriteExpiry { ttl_s: self.ttl_s.unwrap_or(props.ttl_s), exact, asked })
    }

    /// For a touch, in a cluster at this `version`.
    pub(crate) fn for_touch(
        mut self,
        props: &BucketProps,
        version: ClusterVersion,
    ) -> Result<WriteExpiry, Problem> {
        if self.ttl_s == Some(0) && self.exact.is_none() {
            if !allows_zero_ttl(version) {
                let reason = "must be at least 1; delete the key to end it now, or send \
                              expiry=never to remove its expiry";
                return Err(bad_parameter("ttl_s", reason));
            }
            self = Self { ttl_s: None, exact: Some(ExactExpiry::NEVER), ..self };
        }
        let expiry = self.for_value(props)?;
        match expiry.exact {
            Some(ExactExpiry::Never) => Ok(WriteExpiry { ttl_s: 0, exact: None, ..expiry }),
            Some(ExactExpiry::At(_)) => {
                Err(bad_parameter("expiry", "a touch takes only never; for a time, send ttl_s"))
            }
            None if expiry.ttl_s == 0 => Err(bad_parameter(
                "ttl_s",
                "a touch needs the seconds until the value expires, or expiry=never",
            )),
            None => Ok(expiry),
        }
    }
}

impl WriteExpiry {
    /// The exact expiry, or else the one that the time to live gives.
    pub fn at(self, now: WallMs) -> Option<WallMs> {
        let relative = (self.ttl_s > 0).then(|| now.plus(Duration::from_secs(self.ttl_s)));
        self.exact.map_or(relative, ExactExpiry::time)
    }

    /// What the coordinator needs to know about it.
    pub(crate) fn hints(self) -> SessionHints {
        let expiry = ExpiryRule::of_put(self.exact);
        SessionHints { expiry, asked: Some(self.asked), ..SessionHints::default() }
    }
}

fn exact_expiry(text: &str) -> Result<ExactExpiry, Problem> {
    if text == ExactExpiry::NEVER {
        return Ok(ExactExpiry::Never);
    }
    parse_expires_at(text).map(ExactExpiry::At).map_err(|_| {
        bad_parameter(
            "expiry",
            "expected never, or a time such as 2030-08-01T12:00:00Z; in a query, write + as %2B",
        )
    })
}
