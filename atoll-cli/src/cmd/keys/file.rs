//! `atoll keys --file`. The file is always replaced atomically, and routers reload it.

use std::fs::OpenOptions;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;

use atoll_client::Grant;
use dynamo_core::operators::api_keys::create;
use dynamo_core::time::WallMs;
use serde_json::json;
use service_kit::auth::api_key::{KeyDigest, mint};
use service_kit::auth::key_file::{KeyEntry, KeyFile, KeyVersion, Timestamp};
use service_kit::disk::datadir::rewrite_atomic;
use service_kit::limits::API_KEY_VERSIONS_MAX;
use service_kit::rng::OsEntropy;
use service_kit::time::Clock;

use super::{Keys, New, Revoke, print_list, print_new, print_revoked, unlimited_scopes};
use crate::exit;
use crate::output::{Done, Failure, Output};

impl Keys {
    pub(crate) fn run_on_file(self, path: &Path, output: Output) -> Done {
        let now = Clock::system().wall();
        match self {
            Self::New(args) => args.run(path, now, output),
            Self::List(_) => list(&read(path)?, now, output),
            Self::Revoke(args) => args.run(path, now, output),
        }
    }
}

impl New {
    fn run(self, path: &Path, now: WallMs, output: Output) -> Done {
        let text = mint(&self.id, &mut OsEntropy);
        let is_new_file = !path.exists();
        let (version, grant) = change(path, |file| self.add_to(file, KeyDigest::of(&text), now))?;
        if is_new_file && !output.is_json() {
            let path = path.display();
            output.note(format!("created {path}; only routers that read this file know the key"));
        }
        print_new(&self.id, version, &grant, &text, output)
    }

    /// Adds a version to its key, and returns its number and its permissions.
    fn add_to(
        &self,
        file: &mut KeyFile,
        sha256: KeyDigest,
        now: WallMs,
    ) -> Result<(u32, Grant), Failure> {
        let entry = file.keys.iter_mut().find(|entry| entry.id == self.id);
        let changed = !self.scopes.is_empty()
            || !self.buckets.is_empty()
            || self.requests_per_s.is_some()
            || self.requests_at_once.is_some();
        if entry.is_some() && changed {
            return Err(usage(format!(
                "key '{}' exists: a new version in a file has the same permissions, so omit these \
                 options",
                self.id
            )));
        }
        let known: Vec<_> = entry.iter().flat_map(|entry| entry.listed(now)).collect();
        let (number, grant) = create(&known, self.id.as_str(), self.request(now), now)
            .map_err(|refusal| usage(refusal.to_string()))?;
        let version = KeyVersion {
            version: number,
            sha256,
            created_at: Timestamp(now),
            expires_at: grant.expires_at_ms.map(Timestamp),
            revoked_at: None,
        };
        if let Some(entry) = entry {
            make_room(entry, now)?;
            entry.versions.push(version);
        } else {
            let entry = KeyEntry::of_grant(self.id.clone(), &grant).map_err(usage)?;
            file.keys.push(KeyEntry { versions: vec![version], ..entry });
        }
        Ok((number, grant))
    }
}

/// Forgets the oldest version that is no longer valid, if the key has as many versions as allowed.
fn make_room(entry: &mut KeyEntry, now: WallMs) -> Result<(), Failure> {
    if entry.versions.len() < API_KEY_VERSIONS_MAX {
        return Ok(());
    }
    let Some(old) = entry.versions.iter().position(|version| !version.is_active(now)) else {
        return Err(usage(format!(
            "key '{}' has {API_KEY_VERSIONS_MAX} valid versions: revoke one first",
            entry.id
        )));
    };
    entry.versions.remove(old);
    Ok(())
}

impl Revoke {
    fn run(self, path: &Path, now: WallMs, output: Output) -> Done {
        let revoked = change(path, |file| self.apply(file, now))?;
        if output.is_json() {
            output.document(&json!({ "id": self.id, "revoked": revoked }))?;
        } else {
            print_revoked(&self.id, &revoked, output)?;
            output.note(
                "this affects only hosts that read this file; omit --file to reach all hosts",
            );
        }
        Ok(exit::OK)
    }

    fn apply(&self, file: &mut KeyFile, now: WallMs) -> Result<Vec<u32>, Failure> {
        let not_there = |what: String| Failure::new(exit::NOT_FOUND, what);
        let entry = file
            .keys
            .iter_mut()
            .find(|entry| entry.id == self.id)
            .ok_or_else(|| not_there(format!("key '{}' does not exist", self.id)))?;
        if let Some(number) = self.version
            && !entry.versions.iter().any(|version| version.version == number)
        {
            return Err(not_there(format!("key '{}' has no version {number}", self.id)));
        }
        let meant = |version: &&mut KeyVersion| {
            version.revoked_at.is_none() && self.version.is_none_or(|n| n == version.version)
        };
        let mut revoked = Vec::new();
        for version in entry.versions.iter_mut().filter(meant) {
            version.revoked_at = Some(Timestamp(now));
            revoked.push(version.version);
        }
        Ok(revoked)
    }
}

fn list(file: &KeyFile, now: WallMs, output: Output) -> Done {
    if !output.is_json() {
        return print_list(
            &Vec::from_iter(file.keys.iter().flat_map(|key| key.listed(now))),
            output,
        );
    }
    let mut document = json!(file);
    for (index, entry) in file.keys.iter().enumerate() {
        let grant = entry.listed(now).next().and_then(|key| key.grant);
        if let Some(scopes) = grant.as_ref().map(unlimited_scopes).filter(|it| !it.is_empty()) {
            document["keys"][index]["cluster_wide_scopes"] = json!(scopes);
        }
    }
    output.document(&document)?;
    Ok(exit::OK)
}

fn usage(message: String) -> Failure {
    Failure::new(exit::USAGE, message)
}

fn read(path: &Path) -> Result<KeyFile, Failure> {
    KeyFile::read(path).map_err(|reason| Failure::new(exit::CONFIG, reason))
}

/// Replaces the file as a whole, and creates it if it is missing. Waits for others that are
/// changing it.
fn change<T>(
    path: &Path,
    edit: impl FnOnce(&mut KeyFile) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let broken = |error: &dyn std::fmt::Display| {
        Failure::new(exit::CONFIG, format!("{}: {error}", path.display()))
    };
    let name = path.file_name().ok_or_else(|| broken(&"must name a file"))?;
    // The lock is beside the file, because the file itself is replaced. It is hidden, so that it is
    // not mistaken for a key file.
    let lock_path = path.with_file_name(format!(".{}.lock", name.to_string_lossy()));
    let lock = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .mode(0o600)
        .open(&lock_path)
        .map_err(|error| broken(&error))?;
    if let Ok(file) = path.metadata() {
        // A lock that root has made would shut the owner out. Others cannot change it, nor need to.
        drop(fchown(&lock, Some(file.uid()), Some(file.gid())));
    }
    lock.lock().map_err(|error| broken(&error))?;
    let mut file = if path.exists() { read(path)? } else { KeyFile::empty() };
    let done = edit(&mut file)?;
    let json = file.to_json().map_err(|error| broken(&error))?;
    rewrite_atomic(path, &json).map_err(|error| broken(&error))?;
    Ok(done)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use service_kit::auth::scope::Scope;

    use super::super::{End, File};
    use super::*;

    const NOW: WallMs = WallMs(1_800_000_000_000);

    fn new(path: &Path, id: &str, scopes: &[Scope]) -> New {
        New {
            id: id.parse().unwrap(),
            file: File { file: Some(path.to_owned()) },
            scopes: scopes.to_vec(),
            buckets: Vec::new(),
            requests_per_s: None,
            requests_at_once: None,
            expires: None,
        }
    }

    fn revoke(path: &Path, id: &str, version: Option<u32>) -> Revoke {
        Revoke {
            id: id.parse().unwrap(),
            file: File { file: Some(path.to_owned()) },
            version,
            force: false,
        }
    }

    fn states(path: &Path) -> Vec<(u32, bool)> {
        let file = KeyFile::read(path).unwrap();
        let versions = file.keys.iter().flat_map(|entry| &entry.versions);
        versions.map(|version| (version.version, version.is_active(NOW))).collect()
    }

    #[test]
    fn a_key_is_made_rotated_and_revoked() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys.json");
        let output = Output::new(true);
        assert_eq!(new(&path, "app", &[]).run(&path, NOW, output).unwrap_err().exit, exit::USAGE);
        assert!(!path.exists(), "nothing is written for a mistake");
        new(&path, "app", &[Scope::Read]).run(&path, NOW, output).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let widened = new(&path, "app", &[Scope::Admin]).run(&path, NOW, output).unwrap_err();
        assert_eq!(widened.exit, exit::USAGE);
        new(&path, "app", &[]).run(&path, NOW, output).unwrap();
        assert_eq!(states(&path), [(1, true), (2, true)]);
        revoke(&path, "app", Some(1)).run(&path, NOW, output).unwrap();
        assert_eq!(states(&path), [(1, false), (2, true)]);
        for missing in [revoke(&path, "app", Some(9)), revoke(&path, "who", None)] {
            assert_eq!(missing.run(&path, NOW, output).unwrap_err().exit, exit::NOT_FOUND);
        }
        revoke(&path, "app", None).run(&path, NOW, output).unwrap();
        assert_eq!(states(&path), [(1, false), (2, false)]);
    }

    #[test]
    fn a_key_gets_no_more_time_or_buckets_than_was_asked_for() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys.json");
        let exit_of =
            |new: New| new.run(&path, NOW, Output::new(true)).unwrap_or_else(|it| it.exit);
        let buckets = vec!["carts".parse().unwrap()];
        assert_eq!(exit_of(New { buckets, ..new(&path, "app", &[Scope::Admin]) }), exit::USAGE);
        let expires = Some(End::After(std::time::Duration::from_secs(60)));
        assert_eq!(exit_of(New { expires, ..new(&path, "app", &[Scope::Read]) }), exit::OK);
        assert_eq!(exit_of(new(&path, "app", &[])), exit::USAGE);
        assert_eq!(exit_of(New { expires: Some(End::Never), ..new(&path, "app", &[]) }), exit::OK);
        let file = KeyFile::read(&path).unwrap();
        let ends: Vec<_> = file.keys[0].versions.iter().map(|it| it.expires_at.is_some()).collect();
        assert_eq!(ends, [true, false]);
    }

    #[test]
    fn old_versions_make_room() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys.json");
        let output = Output::new(true);
        new(&path, "app", &[Scope::Read]).run(&path, NOW, output).unwrap();
        for _ in 1..API_KEY_VERSIONS_MAX {
            new(&path, "app", &[]).run(&path, NOW, output).unwrap();
        }
        assert_eq!(new(&path, "app", &[]).run(&path, NOW, output).unwrap_err().exit, exit::USAGE);
        revoke(&path, "app", Some(3)).run(&path, NOW, output).unwrap();
        new(&path, "app", &[]).run(&path, NOW, output).unwrap();
        let numbers: Vec<u32> = states(&path).into_iter().map(|(number, _)| number).collect();
        assert_eq!(numbers, [1, 2, 4, 5, 6, 7, 8, 9]);
    }
}
