//! Turns the commands for API keys into [facts](crate::membership::api_keys). They see the keys of
//! the cluster and those of key files as one list.

use std::collections::BTreeMap;

use super::messages::api_keys::{ApiKey, ApiKeySource, ApiKeyStatus, NewApiKey};
use crate::membership::api_keys::{Grant, KeyFact, KeyFacts, KeyState};
use crate::time::WallMs;

const ADMIN: &str = "admin";

/// The scopes that bucket patterns do not limit.
const CLUSTER_WIDE: [&str; 2] = [ADMIN, "replicate"];

const ALL_BUCKETS: &str = "*";

/// Why a command is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyCommandError {
    #[error("a new key needs scopes (--scope)")]
    NoScopes,
    #[error(
        "the latest version is revoked, so give its permissions again: --scope, --bucket and any limits"
    )]
    NothingToKeep,
    #[error("the expiry is in the past")]
    Expired,
    #[error(
        "the latest version has an expiry, so give this one its own: --expires 90d or --expires \
         never (in a request, expires_at_ms or never_expires)"
    )]
    NoExpiry,
    #[error("expires_at_ms contradicts never_expires")]
    TwoExpiries,
    #[error(
        "the scopes admin and replicate reach all buckets, so such a key cannot be limited to some: \
         make two keys, or pass --bucket '*'"
    )]
    NotLimited,
    #[error("there is no such key or version; see `atoll keys list`")]
    Unknown,
    #[error(
        "this is the last valid admin key: create another one first, or use --force, after which \
         only a key file can add one"
    )]
    LastAdmin,
}

/// The keys of the `cluster` and of `files`. A key is valid if any host accepts it.
pub fn list(
    cluster: &KeyFacts,
    files: impl IntoIterator<Item = ApiKey>,
    now: WallMs,
) -> Vec<ApiKey> {
    let mut all = BTreeMap::new();
    for key in files {
        if key.status == ApiKeyStatus::Valid || !all.contains_key(&key.sha256) {
            all.insert(key.sha256.clone(), key);
        }
    }
    for (digest, KeyFact { state, id, version }) in &cluster.0 {
        let (status, grant) = match state {
            KeyState::Revoked(_) => (ApiKeyStatus::Revoked, None),
            KeyState::Created(of) if of.has_expired(now) => {
                (ApiKeyStatus::Expired, Some(of.clone()))
            }
            KeyState::Created(of) => (ApiKeyStatus::Valid, Some(of.clone())),
        };
        let (id, sha256, source) = (id.clone(), digest.clone(), ApiKeySource::Cluster);
        all.insert(digest.clone(), ApiKey { id, version: *version, sha256, status, source, grant });
    }
    let mut keys: Vec<ApiKey> = all.into_values().collect();
    keys.sort_by(|a, b| (&a.id, a.version).cmp(&(&b.id, b.version)));
    keys
}

/// The number and the grant of the next version of the key `id`. It never gets more time or more
/// buckets than `new`, or else the latest version, states.
pub fn create(
    keys: &[ApiKey],
    id: &str,
    new: NewApiKey,
    now: WallMs,
) -> Result<(u32, Grant), KeyCommandError> {
    let versions = || keys.iter().filter(|key| key.id == id);
    let latest = versions().max_by_key(|key| key.version);
    // Not from an earlier version, which may have been wider.
    let before = latest.and_then(|key| key.grant.as_ref());
    if latest.is_some() && before.is_none() && (new.scopes.is_empty() || new.buckets.is_empty()) {
        return Err(KeyCommandError::NothingToKeep);
    }
    // An earlier release may have made a key that only looks limited. It can still be rotated.
    let is_rotation = new.scopes.is_empty() && new.buckets.is_empty();
    let given = |list: Vec<String>| Some(list).filter(|list| !list.is_empty());
    let scopes = given(new.scopes).or_else(|| Some(before?.scopes.clone()));
    let buckets = given(new.buckets).or_else(|| given(before?.buckets.clone()));
    let grant = Grant {
        scopes: scopes.ok_or(KeyCommandError::NoScopes)?,
        buckets: buckets.unwrap_or_else(|| vec![ALL_BUCKETS.to_owned()]),
        requests_per_s: new.requests_per_s.or_else(|| before?.requests_per_s),
        requests_at_once: new.requests_at_once.or_else(|| before?.requests_at_once),
        created_at_ms: now,
        expires_at_ms: new.expires_at_ms,
    };
    if grant.has_expired(now) {
        return Err(KeyCommandError::Expired);
    }
    let had_expiry = before.is_some_and(|before| before.expires_at_ms.is_some());
    match (new.expires_at_ms, new.never_expires) {
        (Some(_), true) => return Err(KeyCommandError::TwoExpiries),
        (None, false) if had_expiry => return Err(KeyCommandError::NoExpiry),
        _ => {}
    }
    let is_cluster_wide = grant.scopes.iter().any(|scope| CLUSTER_WIDE.contains(&scope.as_str()));
    if is_cluster_wide && !is_rotation && !grant.buckets.iter().any(|it| it == ALL_BUCKETS) {
        return Err(KeyCommandError::NotLimited);
    }
    Ok((latest.map_or(1, |key| key.version.saturating_add(1)), grant))
}

/// The revocations of one `version` of the key `id`, or of all.
pub fn revoke(
    keys: &[ApiKey],
    id: &str,
    version: Option<u32>,
    is_forced: bool,
    now: WallMs,
) -> Result<KeyFacts, KeyCommandError> {
    let is_meant = |key: &&ApiKey| key.id == id && version.is_none_or(|n| n == key.version);
    let (meant, others): (Vec<_>, Vec<_>) = keys.iter().partition(is_meant);
    let has_admin = |keys: &[&ApiKey]| {
        let valid = keys.iter().filter(|key| key.status == ApiKeyStatus::Valid);
        valid.flat_map(|key| &key.grant).any(|grant| grant.scopes.iter().any(|s| s == ADMIN))
    };
    if meant.is_empty() {
        return Err(KeyCommandError::Unknown);
    }
    if !is_forced && has_admin(&meant) && !has_admin(&others) {
        return Err(KeyCommandError::LastAdmin);
    }
    let fact = |key: &ApiKey| {
        let (state, id, version) = (KeyState::Revoked(now), key.id.clone(), key.version);
        (key.sha256.clone(), KeyFact { state, id, version })
    };
    Ok(KeyFacts(meant.into_iter().map(fact).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: WallMs = WallMs(100);

    fn scopes(scope: &str) -> NewApiKey {
        NewApiKey { scopes: vec![scope.into()], ..NewApiKey::default() }
    }

    fn of_file(id: &str, scope: &str, status: ApiKeyStatus) -> ApiKey {
        let (version, grant) = create(&[], id, scopes(scope), NOW).unwrap();
        let grant = Grant { buckets: vec!["carts".into()], ..grant };
        let (source, grant) = (ApiKeySource::File, Some(grant));
        ApiKey { id: id.into(), version, sha256: id.into(), status, source, grant }
    }

    #[test]
    fn a_new_version_keeps_what_is_not_given() {
        let keys = [of_file("app", "read", ApiKeyStatus::Valid)];
        let (version, grant) = create(&keys, "app", scopes("write"), NOW).unwrap();
        assert_eq!(
            (version, grant.scopes, grant.buckets),
            (2, vec!["write".into()], vec!["carts".into()])
        );
        assert_eq!(create(&keys, "app", NewApiKey::default(), NOW).unwrap().1.scopes, ["read"]);
        assert_eq!(create(&keys, "new", NewApiKey::default(), NOW), Err(KeyCommandError::NoScopes));
        let past = NewApiKey { expires_at_ms: Some(NOW), ..NewApiKey::default() };
        assert_eq!(create(&keys, "app", past, NOW), Err(KeyCommandError::Expired));
    }

    #[test]
    fn a_rotation_does_not_drop_the_expiry_unasked() {
        let mut key = of_file("app", "read", ApiKeyStatus::Valid);
        key.grant.as_mut().unwrap().expires_at_ms = Some(WallMs(200));
        let end = Some(WallMs(300));
        for (expires_at_ms, never_expires, expected) in [
            (None, false, Err(KeyCommandError::NoExpiry)),
            (end, false, Ok(end)),
            (None, true, Ok(None)),
            (end, true, Err(KeyCommandError::TwoExpiries)),
        ] {
            let new = NewApiKey { expires_at_ms, never_expires, ..NewApiKey::default() };
            let made = create(std::slice::from_ref(&key), "app", new, NOW);
            assert_eq!(made.map(|(_, grant)| grant.expires_at_ms), expected);
        }
    }

    #[test]
    fn a_key_with_a_cluster_wide_scope_cannot_be_limited_to_buckets() {
        let keys = [
            of_file("app", "read", ApiKeyStatus::Valid),
            of_file("old", ADMIN, ApiKeyStatus::Valid),
        ];
        let list = |text: &str| text.split_whitespace().map(str::to_owned).collect();
        for (id, scopes, buckets, is_refused) in [
            ("new", "read admin", "carts", true),
            ("new", "replicate", "carts", true),
            ("new", "read admin", "", false),
            ("app", "read admin", "", true),
            ("app", "read admin", "*", false),
            ("old", "", "", false),
            ("old", "", "orders", true),
        ] {
            let new =
                NewApiKey { scopes: list(scopes), buckets: list(buckets), ..NewApiKey::default() };
            let expected = is_refused.then_some(KeyCommandError::NotLimited);
            assert_eq!(create(&keys, id, new, NOW).err(), expected, "{id}: {scopes} in {buckets}");
        }
    }

    #[test]
    fn a_key_is_valid_until_no_file_has_it_or_the_cluster_revokes_it() {
        let files = [ApiKeyStatus::Revoked, ApiKeyStatus::Valid, ApiKeyStatus::Revoked]
            .map(|status| of_file("app", "read", status));
        let keys = list(&KeyFacts::default(), files.clone(), NOW);
        assert_eq!(keys, [files[1].clone()]);
        let facts = revoke(&keys, "app", None, false, NOW).unwrap();
        let revoked = list(&facts, files, NOW);
        assert_eq!(revoked[0].status, ApiKeyStatus::Revoked);
        let widened = create(&revoked, "app", scopes("read"), NOW);
        assert_eq!(widened, Err(KeyCommandError::NothingToKeep));
        assert_eq!(revoke(&keys, "app", Some(2), false, NOW), Err(KeyCommandError::Unknown));
    }

    #[test]
    fn the_last_valid_admin_key_needs_force() {
        for (other, is_last) in [(ApiKeyStatus::Valid, false), (ApiKeyStatus::Expired, true)] {
            let keys = [of_file("a", ADMIN, ApiKeyStatus::Valid), of_file("b", ADMIN, other)];
            let refusal = revoke(&keys, "a", None, false, NOW).err();
            assert_eq!(refusal, is_last.then_some(KeyCommandError::LastAdmin));
            assert!(revoke(&keys, "a", None, true, NOW).is_ok());
        }
    }
}
