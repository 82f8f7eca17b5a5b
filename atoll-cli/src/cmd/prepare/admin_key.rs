//! The key file of new bundles.
//!
//! Invariant: its only admin key is the one in `admin-key`. Rotations and revocations are stored in
//! the cluster, so one that is rebuilt on empty disks knows nothing of them.

use dynamo_core::time::WallMs;
use service_kit::auth::api_key::{KeyDigest, id_of};
use service_kit::auth::key_file::{KeyEntry, KeyFile, KeyVersion, Timestamp};
use service_kit::auth::scope::Scope;

pub(super) fn is_admin(entry: &KeyEntry) -> bool {
    entry.scopes.contains(&Scope::Admin)
}

/// `file` with `key` as its only admin key.
pub(super) fn with_only(mut file: KeyFile, key: &str, now: WallMs) -> Result<KeyFile, String> {
    let (id, sha256) = (id_of(key).ok_or("is not an API key")?, KeyDigest::of(key));
    let known = file.keys.iter().find(|entry| entry.id == id).cloned();
    let mut entry = known.unwrap_or_else(|| KeyEntry {
        id,
        scopes: vec![Scope::Read, Scope::Write, Scope::Delete, Scope::List, Scope::Admin],
        buckets: vec!["*".parse().expect("a star is a pattern")],
        requests_per_s: None,
        requests_at_once: None,
        versions: Vec::new(),
    });
    let last = entry.versions.iter().map(|version| version.version).max().unwrap_or(0);
    entry.versions.retain(|version| version.sha256.matches(&sha256));
    if !is_admin(&entry) || entry.versions.iter().any(|version| !version.is_active(now)) {
        return Err("is revoked, expired or no admin key according to keys.json".to_owned());
    }
    if entry.versions.is_empty() {
        let (version, created_at) = (last.saturating_add(1), Timestamp(now));
        entry.versions.push(KeyVersion {
            version,
            sha256,
            created_at,
            expires_at: None,
            revoked_at: None,
        });
    }
    file.keys.retain(|other| other.id == entry.id || !is_admin(other));
    match file.keys.iter_mut().find(|other| other.id == entry.id) {
        Some(known) => *known = entry,
        None => file.keys.push(entry),
    }
    Ok(file)
}

/// The names of the valid versions that `after` lacks.
pub(super) fn dropped(before: &KeyFile, after: &KeyFile, now: WallMs) -> Vec<String> {
    let names = |file: &KeyFile| {
        let all = file.keys.iter().flat_map(|key| key.versions.iter().map(move |it| (key, it)));
        let valid = all.filter(|(_, it)| it.is_active(now));
        Vec::from_iter(valid.map(|(key, it)| format!("'{}' version {}", key.id, it.version)))
    };
    let kept = names(after);
    names(before).into_iter().filter(|name| !kept.contains(name)).collect()
}
