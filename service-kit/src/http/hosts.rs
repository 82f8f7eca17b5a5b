//! The names under which a listener may be reached. A website can point its own name at the
//! visitor's machine (DNS rebinding). The browser then takes a local port for a part of that site,
//! and lets the page read it. Only `Host` shows this: such a GET has no `Origin`, and the page can
//! set `X-Forwarded-Host` as it likes.
//!
//! Not here: which listeners check the name ([`crate::launch`]).

use std::sync::Arc;

use http::HeaderMap;
use http::header::HOST;

use super::error::{ErrorCode, Problem, escape_echo};
use super::origins::Origins;

/// Top-level domains in which nobody can register a name.
const LOCAL_DOMAINS: [&str; 3] = ["localhost", "internal", "test"];

/// The values of `Host` that a listener serves.
#[derive(Debug, Clone, Default)]
pub enum ServedHosts {
    #[default]
    All,
    /// IP addresses, names that no website can own, and these names.
    LocalAnd(Arc<[String]>),
}

impl ServedHosts {
    /// The local names, and those of `origins`, whose pages may use the API anyway.
    pub fn local_and(origins: &Origins) -> Self {
        let Some(hosts) = origins.hosts() else { return Self::All };
        Self::LocalAnd(hosts.map(|host| name_of(host).to_owned()).collect())
    }

    /// Checks a request that has passed [`super::strict::check`].
    ///
    /// Fails with 403 `foreign_origin`.
    pub(super) fn admit(&self, headers: &HeaderMap) -> Result<(), Problem> {
        let Self::LocalAnd(listed) = self else { return Ok(()) };
        // Browsers always send it.
        let Some(host) = headers.get(HOST) else { return Ok(()) };
        let is_served = |name: &str| {
            is_local(name) || listed.iter().any(|entry| entry.eq_ignore_ascii_case(name))
        };
        if host.to_str().map(name_of).is_ok_and(is_served) {
            return Ok(());
        }
        let detail = format!(
            "this port has no authentication, and is not served as '{}'; use localhost or an IP \
             address, or list the name in a router's allowed_origins (atoll dev --allow-origin); \
             see also the setting runtime.check_host",
            escape_echo(host.as_bytes())
        );
        Err(Problem::new(ErrorCode::ForeignOrigin, detail))
    }
}

/// `host` without its port and its final dot. An IPv6 address keeps its brackets.
fn name_of(host: &str) -> &str {
    let name = match host.rsplit_once(':') {
        Some((name, _)) if !host.ends_with(']') => name,
        _ => host,
    };
    name.strip_suffix('.').unwrap_or(name)
}

fn is_local(name: &str) -> bool {
    let Some((_, last)) = name.rsplit_once('.') else { return true };
    // A browser takes a name that ends in a number for an address, and never looks it up.
    let is_address = name.starts_with('[') || last.parse::<u8>().is_ok();
    is_address || LOCAL_DOMAINS.iter().any(|domain| domain.eq_ignore_ascii_case(last))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_served(origin: &str, host: &str) -> bool {
        let origins = Origins::parse("origins", &[origin.to_owned()]).unwrap();
        let headers = HeaderMap::from_iter([(HOST, host.parse().unwrap())]);
        ServedHosts::local_and(&origins).admit(&headers).is_ok()
    }

    #[test]
    fn only_local_and_listed_names_are_served() {
        let cases = [
            ("localhost", true),
            ("LocalHost.:7700", true),
            ("h1:7700", true),
            ("127.0.0.1:7700", true),
            ("192.0.2.1", true),
            ("[::1]", true),
            ("[::ffff:127.0.0.1]:7700", true),
            ("app.localhost:7700", true),
            ("host.docker.INTERNAL", true),
            ("shop.test", true),
            ("Shop.example:7700", true),
            ("www.shop.example", false),
            ("other.example:7700", false),
            ("other.example.", false),
            ("other.example..", false),
            ("localhost.other.example", false),
            ("127.0.0.1.other.example", false),
            ("other.notinternal", false),
        ];
        for (host, expected) in cases {
            assert_eq!(is_served("http://shop.example:3000", host), expected, "{host}");
            assert!(is_served("*", host), "{host}");
        }
    }
}
