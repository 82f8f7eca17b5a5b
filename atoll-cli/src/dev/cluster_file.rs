//! `cluster.json`: the description of the cluster in a data directory. A directory with this file
//! belongs to `atoll dev`, which may delete it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use service_kit::disk::datadir::{create_private_dir, write_atomic};
use service_kit::http::origins::Origins;

use crate::dev::args::{ANY_PORT, ClusterArgs, HOSTS_MAX, PORTS_PER_HOST};
use crate::dev::ports::{self, Reservation};
use crate::dev::regions::OtherRegion;
use crate::dev::security;
use crate::exit;
use crate::output::Failure;

/// Name of the description's file.
const FILE: &str = "cluster.json";

/// Name of the file that the supervisor locks.
const LOCK: &str = "dev.lock";

/// Text that identifies the file.
const MARKER: &str = "atoll development cluster";

/// The format that this build reads and writes.
const FORMAT: u32 = 1;

/// Hosts of a new cluster.
const HOSTS_DEFAULT: u16 = 3;

/// Port of the first router of a new cluster.
const BASE_PORT_DEFAULT: u16 = 7700;

/// Partitions of a development ring: enough to balance, and few enough to look at.
const PARTITIONS: u32 = 64;

/// Replicas of an object if there are enough hosts.
const SPACING_MAX: u16 = 3;

/// A development cluster as its directory describes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterFile {
    /// Always [`MARKER`].
    pub kind: String,
    /// Always [`FORMAT`].
    pub format: u32,
    /// The cluster's secret, 64 hexadecimal digits.
    pub secret: String,
    /// Number of hosts.
    pub hosts: u16,
    /// Number of hosts that found the cluster: the first ones.
    pub founders: u16,
    /// Port of the first host's router.
    pub base_port: u16,
    /// Partitions of the ring.
    pub partitions: u32,
    /// Replicas that the ring is laid out for.
    pub spacing: u16,
    /// True if clients and hosts are authenticated.
    #[serde(default)]
    pub secure: bool,
    /// Origins of web pages that may use the routers. They are not stored.
    #[serde(skip)]
    pub origins: Vec<String>,
    /// Further relaxed prefixes of the Redis listeners. They are not stored.
    #[serde(skip)]
    pub relaxed_prefixes: Vec<String>,
    /// The setting `redis.distinct_errors`, if it was given. It is not stored.
    #[serde(skip)]
    pub distinct_errors: Option<bool>,
    /// The region that it is linked with. It is not stored.
    #[serde(skip)]
    pub other_region: Option<OtherRegion>,
}

/// A data directory that only this process may use, until it ends.
#[derive(Debug)]
pub struct DataDir {
    /// The directory, absolute.
    pub path: PathBuf,
    /// The cluster in it.
    pub cluster: ClusterFile,
    /// True if the cluster is new.
    pub is_new: bool,
    lock: fs::File,
    _ports: Option<Reservation>,
}

impl Drop for DataDir {
    /// A child that another thread is starting shares the file until its `exec`, and so would keep the lock.
    fn drop(&mut self) {
        self.lock.unlock().ok();
    }
}

impl DataDir {
    /// Opens the directory that `args` names, for this process alone, and creates missing parts.
    ///
    /// Fails if another process uses the directory, if it does not belong to `atoll dev`, or if its
    /// cluster is not the one that `args` asks for.
    pub(crate) fn open(args: &ClusterArgs) -> Result<Self, Failure> {
        Origins::parse("--allow-origin", &args.allow_origin).map_err(|e| config(e.to_string()))?;
        let shown = args.data.display();
        let broken = |error: io::Error| config(format!("{shown}: {error}"));
        let is_ours = has_cluster(&args.data);
        if !is_ours && !is_empty(&args.data).map_err(broken)? {
            return Err(config(format!(
                "{shown} is not empty and not a development cluster; choose another --data"
            )));
        }
        create_private_dir(&args.data).map_err(broken)?;
        let path = args.data.canonicalize().map_err(broken)?;
        let lock = lock(&path)?;
        if is_ours && args.fresh {
            read(&path)?;
            clear(&path).map_err(broken)?;
        }
        let existing = has_cluster(&path);
        let (stored, ports) = if existing { (read(&path)?, None) } else { create(args)? };
        let cluster = ClusterFile {
            origins: args.allow_origin.clone(),
            relaxed_prefixes: args.relaxed_prefix.clone(),
            distinct_errors: args.distinct_errors,
            ..stored
        };
        let base_port = args.base_port.filter(|port| *port != ANY_PORT);
        for (name, asked, there) in
            [("hosts", args.hosts, cluster.hosts), ("base-port", base_port, cluster.base_port)]
        {
            if let Some(asked) = asked.filter(|asked| *asked != there) {
                return Err(config(format!(
                    "{shown} has a cluster with --{name} {there}, not {asked}; add hosts with \
                     `atoll dev add-host`, or start over with --fresh"
                )));
            }
        }
        if existing && args.secure && !cluster.secure {
            return Err(config(format!(
                "{shown} has a cluster without --secure; use --fresh to start over"
            )));
        }
        let dir = Self { path, cluster, is_new: !existing, lock, _ports: ports };
        if dir.is_new {
            dir.save().map_err(broken)?;
            // Otherwise its keys could be committed to a repository by accident.
            fs::write(dir.path.join(".gitignore"), "*\n").map_err(broken)?;
        }
        if dir.cluster.secure {
            security::ensure(&dir.path)?;
        }
        Ok(dir)
    }

    /// Writes the description of the cluster. Only the owner may read it, because it has the
    /// secret.
    pub fn save(&self) -> io::Result<()> {
        let mut text = serde_json::to_vec_pretty(&self.cluster)?;
        text.push(b'\n');
        write_atomic(&self.path.join(FILE), &text)
    }

    /// Deletes a cluster that has never run, so that the next start may ask for another one.
    pub(crate) fn discard_if_new(&self) {
        if self.is_new {
            // What stays is a cluster without data, which `--fresh` deletes.
            drop(clear(&self.path));
        }
    }

    /// Adds one host to the description and returns its number.
    ///
    /// Fails if there are [`HOSTS_MAX`] hosts already, or the file cannot be written.
    pub(crate) fn add_host(&mut self) -> Result<u16, Failure> {
        if self.cluster.hosts >= HOSTS_MAX {
            return Err(Failure::new(exit::FAILURE, format!("at most {HOSTS_MAX} hosts")));
        }
        self.cluster.hosts += 1;
        self.save()?;
        Ok(self.cluster.hosts)
    }
}

/// True if the directory has a development cluster.
pub(super) fn has_cluster(path: &Path) -> bool {
    path.join(FILE).is_file()
}

fn config(message: String) -> Failure {
    Failure::new(exit::CONFIG, message)
}

fn is_empty(path: &Path) -> io::Result<bool> {
    match fs::read_dir(path) {
        // A start that failed early leaves a lock without a cluster behind.
        Ok(entries) => {
            for entry in entries {
                if entry?.file_name() != LOCK {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(error) => Err(error),
    }
}

fn lock(path: &Path) -> Result<fs::File, Failure> {
    let broken = |error: &dyn std::fmt::Display| config(format!("{}: {error}", path.display()));
    let file = fs::OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path.join(LOCK))
        .map_err(|error| broken(&error))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => {
            let message = format!("an `atoll dev` is running on {} already", path.display());
            Err(Failure::new(exit::FAILURE, message))
        }
        Err(fs::TryLockError::Error(error)) => Err(broken(&error)),
    }
}

pub(super) fn read(path: &Path) -> Result<ClusterFile, Failure> {
    let file = path.join(FILE);
    let invalid = |reason: &dyn std::fmt::Display| config(format!("{}: {reason}", file.display()));
    let text =
        fs::File::open(&file).and_then(crate::text::read_text).map_err(|error| invalid(&error))?;
    let cluster: ClusterFile = serde_json::from_str(&text).map_err(|error| invalid(&error))?;
    if cluster.kind != MARKER {
        return Err(invalid(&"not a development cluster file"));
    }
    if cluster.format != FORMAT {
        return Err(invalid(&format!(
            "format {} is not supported by this version",
            cluster.format
        )));
    }
    let hosts_fit =
        (1..=HOSTS_MAX).contains(&cluster.hosts) && (1..=cluster.hosts).contains(&cluster.founders);
    if !hosts_fit || cluster.base_port.checked_add(PORTS_PER_HOST * cluster.hosts).is_none() {
        return Err(invalid(&"hosts or ports are out of range"));
    }
    Ok(cluster)
}

/// Deletes everything but the lock, which this process holds.
fn clear(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_name() == LOCK || entry.file_name() == FILE {
            continue;
        }
        if entry.file_type()?.is_dir() {
            if has_cluster(&entry.path()) {
                clear(&entry.path())?;
            }
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    // This file is deleted last. If the deletion is interrupted, the directory still counts as
    // ours.
    fs::remove_file(path.join(FILE))
}

fn create(args: &ClusterArgs) -> Result<(ClusterFile, Option<Reservation>), Failure> {
    let mut secret = [0u8; 32];
    getrandom::fill(&mut secret)
        .map_err(|error| Failure::new(exit::FAILURE, format!("no entropy: {error}")))?;
    let hosts = args.hosts.unwrap_or(HOSTS_DEFAULT);
    let mut base_port = args.base_port.unwrap_or(BASE_PORT_DEFAULT);
    let mut reservation = None;
    if base_port == ANY_PORT {
        let reserved = ports::reserve(hosts, args.regions.unwrap_or(1).into())?;
        base_port = reserved.base_port;
        reservation = Some(reserved);
    }
    let cluster = ClusterFile {
        origins: Vec::new(),
        relaxed_prefixes: Vec::new(),
        distinct_errors: None,
        other_region: None,
        kind: MARKER.to_owned(),
        format: FORMAT,
        secret: service_kit::text::hex(&secret),
        hosts,
        founders: hosts,
        base_port,
        partitions: PARTITIONS,
        spacing: hosts.min(SPACING_MAX),
        secure: args.secure,
    };
    Ok((cluster, reservation))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn args(data: &Path) -> ClusterArgs {
        ClusterArgs {
            allow_origin: Vec::new(),
            relaxed_prefix: Vec::new(),
            distinct_errors: None,
            regions: None,
            round_trip_ms: 0,
            hosts: None,
            base_port: None,
            data: data.to_owned(),
            fresh: false,
            secure: false,
        }
    }

    #[test]
    fn a_new_directory_gets_a_private_description_with_its_own_secret() {
        let root = tempfile::tempdir().unwrap();
        let first = DataDir::open(&args(&root.path().join("a"))).unwrap();
        let second = DataDir::open(&args(&root.path().join("b"))).unwrap();
        assert!(first.is_new);
        assert_eq!((first.cluster.hosts, first.cluster.base_port), (3, 7700));
        assert_eq!(first.cluster.secret.len(), 64);
        assert_ne!(first.cluster.secret, second.cluster.secret);
        let mode = fs::metadata(first.path.join(FILE)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::read_to_string(first.path.join(".gitignore")).unwrap(), "*\n");
    }

    #[test]
    fn reopening_keeps_the_cluster_and_refuses_other_options() {
        let root = tempfile::tempdir().unwrap();
        let five = ClusterArgs { hosts: Some(5), base_port: Some(9000), ..args(root.path()) };
        let mut dir = DataDir::open(&five).unwrap();
        assert_eq!(dir.add_host().unwrap(), 6);
        let before = dir.cluster.clone();
        drop(dir);
        let again = DataDir::open(&args(root.path())).unwrap();
        assert!(!again.is_new);
        assert_eq!(again.cluster, before);
        assert_eq!(again.cluster.founders, 5);
        drop(again);
        for other in [
            ClusterArgs { hosts: Some(5), ..args(root.path()) },
            ClusterArgs { base_port: Some(7700), ..args(root.path()) },
        ] {
            let failure = DataDir::open(&other).unwrap_err();
            assert_eq!(failure.exit, exit::CONFIG);
            assert!(failure.message.contains("--fresh"), "{}", failure.message);
        }
    }

    #[test]
    fn base_port_0_reserves_ports_that_a_restart_keeps() {
        let root = tempfile::tempdir().unwrap();
        let open = |name: &str| {
            let any = ClusterArgs { base_port: Some(0), ..args(&root.path().join(name)) };
            DataDir::open(&any).unwrap()
        };
        let first = open("a");
        let second = open("b");
        let base_port = first.cluster.base_port;
        assert!(base_port.abs_diff(second.cluster.base_port) >= 3 * PORTS_PER_HOST);
        drop(first);
        assert_eq!(open("a").cluster.base_port, base_port);
    }

    #[test]
    fn only_one_process_uses_a_directory() {
        let root = tempfile::tempdir().unwrap();
        let held = DataDir::open(&args(root.path())).unwrap();
        let failure = DataDir::open(&args(root.path())).unwrap_err();
        assert!(failure.message.contains("already"), "{}", failure.message);
        drop(held);
        assert!(DataDir::open(&args(root.path())).is_ok());
    }

    #[test]
    fn fresh_deletes_a_cluster_and_nothing_else() {
        let root = tempfile::tempdir().unwrap();
        let fresh = ClusterArgs { fresh: true, ..args(root.path()) };
        let secret = DataDir::open(&args(root.path())).unwrap().cluster.secret.clone();
        fs::create_dir(root.path().join("host-1")).unwrap();
        fs::write(root.path().join("host-1/data"), "x").unwrap();
        let dir = DataDir::open(&fresh).unwrap();
        assert!(dir.is_new);
        assert_ne!(dir.cluster.secret, secret);
        assert!(!root.path().join("host-1").exists());
        drop(dir);

        let foreign = tempfile::tempdir().unwrap();
        fs::write(foreign.path().join("thesis.tex"), "x").unwrap();
        let fresh = ClusterArgs { fresh: true, ..args(foreign.path()) };
        assert_eq!(DataDir::open(&fresh).unwrap_err().exit, exit::CONFIG);
        fs::write(foreign.path().join(FILE), "{}").unwrap();
        assert_eq!(DataDir::open(&fresh).unwrap_err().exit, exit::CONFIG);
        assert!(foreign.path().join("thesis.tex").exists());
    }
}
