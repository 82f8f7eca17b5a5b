//! `atoll set-aside`: a host whose node was removed from the ring begins as a new one.
//!
//! A removed node never comes back under its id, and its directories are bound to that id. A host
//! may come back with these directories: for example a pod that was removed by a scale-down and
//! later recreated, on its old volume. This command moves them out of the way before any process of
//! the host runs.
//!
//! Invariants: nothing is deleted. The agent's directory is moved last. Until then the next run
//! still finds the node removed, and continues.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use clap::Args;
use dynamo_core::id::NodeId;
use serde_json::json;
use service_kit::disk::datadir::create_private_dir;
use service_kit::disk::synced_file::is_in_use;

use crate::exit;
use crate::output::{Done, Failure, Output};

/// The directories of a host that belong to its node, the agent's last. The router's has no data of
/// the node.
const OF_THE_NODE: [&str; 3] = ["storage", "worker", "membership"];

/// Lets a host begin as a new node if its node was removed from the cluster. Moves the directories
/// `storage`, `worker` and `membership` aside. No process of the host may run.
#[derive(Debug, Args)]
pub struct SetAside {
    /// The directory that contains `storage`, `worker` and `membership`. Stop the host first.
    pub data: PathBuf,
    /// Move the data even if the host has not learned of its removal, because it was down.
    #[arg(long)]
    pub force: bool,
}

impl SetAside {
    /// The node whose data must move, or the reason why nothing does.
    fn node(&self) -> Result<NodeId, String> {
        let agent = self.data.join("membership");
        match membership_svc::stored_node(&agent).map_err(|error| error.to_string())? {
            Some(node) if node.is_removed || self.force => Ok(node.id),
            Some(node) => Err(format!(
                "node {} has no record of a removal; if it was removed while it was down, add --force",
                node.id
            )),
            None => Err(format!("{} is missing or empty", agent.display())),
        }
    }

    pub(crate) fn run(self, output: Output) -> Done {
        let node = match self.node().map_err(|reason| format!("nothing was moved: {reason}")) {
            Ok(node) => node,
            Err(reason) if self.force => return Err(Failure::new(exit::FAILURE, reason)),
            // The chart runs this before every start, and the agent reports a damaged state itself.
            Err(reason) => {
                if output.is_json() {
                    let none = json!({ "removed": null, "set_aside": null, "reason": reason });
                    output.document(&none)?;
                }
                output.note(reason);
                return Ok(exit::OK);
            }
        };
        let aside = self.data.join(format!("removed-{node}"));
        let moved = set_aside(&self.data, &aside).map_err(|error| {
            Failure::new(exit::FAILURE, format!("cannot move to {}: {error}", aside.display()))
        })?;
        if output.is_json() {
            output.document(&json!({ "removed": node, "set_aside": aside, "moved": moved }))?;
        } else {
            let (moved, aside) = (moved.join(", "), aside.display());
            output.line(format!("moved {moved} to {aside}: this host starts as a new node"))?;
        }
        Ok(exit::OK)
    }
}

/// The entries of `dir`; none if it does not exist.
fn entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    match std::fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

/// Fails if a process has a database in `dir` open: it would go on writing to the moved file. Also
/// fails for a link: the new node would silently use another disk.
fn check_movable(dir: &Path) -> io::Result<()> {
    if dir.is_symlink() {
        return Err(io::Error::other(format!(
            "{} is a symbolic link: empty storage, worker and membership by hand",
            dir.display()
        )));
    }
    for path in entries(dir)?.iter().filter(|path| path.extension() == Some("redb".as_ref())) {
        if is_in_use(path)? {
            let reason = format!("{} is in use: stop the host first", path.display());
            return Err(io::Error::other(reason));
        }
    }
    Ok(())
}

/// Returns the names of the directories that it moved.
fn set_aside(data: &Path, aside: &Path) -> io::Result<Vec<&'static str>> {
    OF_THE_NODE.iter().try_for_each(|name| check_movable(&data.join(name)))?;
    create_private_dir(aside)?;
    let mut moved = Vec::new();
    for name in OF_THE_NODE {
        // After an interrupted run, the container's mount has made an empty directory.
        if entries(&data.join(name))?.is_empty() {
            continue;
        }
        // The name is taken if the node's data was set aside before, and then copied back.
        let (mut target, mut copy) = (aside.join(name), 1);
        while target.try_exists()? {
            copy += 1;
            target = aside.join(format!("{name}-{copy}"));
        }
        std::fs::rename(data.join(name), target)?;
        File::open(aside)?.sync_all()?;
        File::open(data)?.sync_all()?;
        moved.push(name);
    }
    Ok(moved)
}

#[cfg(test)]
mod tests {
    use storage_node::config::StoreSettings;
    use storage_node::store::open_records;

    use super::*;

    #[test]
    fn a_symbolic_link_is_refused_before_anything_moves() {
        let data = tempfile::tempdir().unwrap();
        let aside = data.path().join("removed-1");
        std::os::unix::fs::symlink("unmounted", data.path().join("worker")).unwrap();
        let error = set_aside(data.path(), &aside).unwrap_err();
        assert!(error.to_string().contains("symbolic link") && !aside.exists(), "{error}");
    }

    #[test]
    fn an_open_database_stays_and_a_second_copy_moves_beside_the_first() {
        let data = tempfile::tempdir().unwrap();
        let (aside, storage) = (data.path().join("removed-1"), data.path().join("storage"));
        for moved in ["storage/records.redb", "storage-2/records.redb"] {
            create_private_dir(&storage).unwrap();
            let database =
                open_records(&StoreSettings::default(), &storage, None, &|_| Ok(())).unwrap();
            let error = set_aside(data.path(), &aside).unwrap_err();
            assert!(error.to_string().contains("is in use") && storage.exists(), "{error}");
            drop(database);
            assert_eq!(set_aside(data.path(), &aside).unwrap(), ["storage"]);
            assert!(aside.join(moved).exists() && !storage.exists());
        }
    }

    #[test]
    fn an_interrupted_move_goes_on_and_loses_nothing() {
        let data = tempfile::tempdir().unwrap();
        let aside = data.path().join("removed-1");
        for name in ["storage", "worker", "membership", "router"] {
            create_private_dir(&data.path().join(name)).unwrap();
            std::fs::write(data.path().join(name).join("file"), name).unwrap();
        }
        // One directory was moved before the interruption. The mount made an empty one in its
        // place.
        create_private_dir(&aside).unwrap();
        std::fs::rename(data.path().join("storage"), aside.join("storage")).unwrap();
        create_private_dir(&data.path().join("storage")).unwrap();
        set_aside(data.path(), &aside).unwrap();
        set_aside(data.path(), &aside).unwrap();
        for name in OF_THE_NODE {
            assert_eq!(std::fs::read_to_string(aside.join(name).join("file")).unwrap(), name);
            assert!(!data.path().join(name).join("file").exists(), "{name}");
        }
        assert!(data.path().join("router/file").exists(), "the router's audit log stays");
    }
}
