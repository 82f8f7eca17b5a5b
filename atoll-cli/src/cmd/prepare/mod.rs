//! `atoll prepare`: the secrets, the CA and one bundle per host, in a directory of the operator.
//!
//! Invariants: no bundle has the CA's key. A secret or CA that exists is never replaced, but
//! `keys.json` follows `admin-key`.

mod admin_key;
mod bundle;
mod inventory;

use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use dynamo_core::entropy::Entropy;
use service_kit::auth::api_key::{KeyId, mint};
use service_kit::auth::key_file::KeyFile;
use service_kit::disk::datadir::{create_private_dir, write_atomic};
use service_kit::rng::OsEntropy;
use service_kit::time::Clock;
use service_kit::tls::authority::{Authority, Issued};
use time::Duration;

use self::inventory::{Host, Inventory, RENEWAL_SUFFIX};
use crate::exit;
use crate::output::{Done, Failure, Output, complain};
use crate::text::read_text;

/// The hosts. It is written last, so a directory without it has no cluster.
const INVENTORY_FILE: &str = "cluster.json";

/// The files that all hosts have in `/etc/atoll/secrets`.
const SECRETS: [&str; 4] = ["cluster-secret", "peer-keys", "keys.json", "admin-key"];

/// Replacing a CA involves every client, so it lasts long.
const CA_LIFETIME: Duration = Duration::days(20 * 365);

/// The hosts to prepare.
#[derive(Debug, Args)]
pub struct Prepare {
    /// A host: its name, the IP address or DNS name at which others reach it, and its failure domain.
    #[arg(value_name = "NAME=ADDRESS[@ZONE]", required_unless_present = "renew")]
    hosts: Vec<Host>,
    /// The directory with the cluster's secrets, CA and bundles.
    #[arg(long, value_name = "DIR", default_value = "atoll-cluster")]
    dir: PathBuf,
    /// Issue new certificates for all hosts, as NAME-certificate.tar.
    #[arg(long, conflicts_with = "hosts")]
    renew: bool,
    /// Another name or address for all certificates from now on, such as a load balancer's.
    #[arg(long = "extra-name", value_name = "NAME", value_delimiter = ',', value_parser = inventory::address)]
    extra_names: Vec<String>,
    /// Lifetime of the hosts' certificates.
    #[arg(long, default_value_t = 730, value_parser = clap::value_parser!(u16).range(1..=3650))]
    days: u16,
}

/// The operator's directory.
struct Directory(PathBuf);

impl Directory {
    fn broken(&self, name: &str, error: &dyn std::fmt::Display) -> Failure {
        Failure::new(exit::CONFIG, format!("{}: {error}", self.0.join(name).display()))
    }

    fn read(&self, name: &str) -> Result<String, Failure> {
        std::fs::read_to_string(self.0.join(name)).map_err(|error| self.broken(name, &error))
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<(), Failure> {
        write_atomic(&self.0.join(name), content.as_ref())
            .map_err(|error| self.broken(name, &error))
    }

    fn authority(&self) -> Result<Authority, Failure> {
        let files = Issued { cert_pem: self.read("ca.crt")?, key_pem: self.read("ca.key")? };
        Authority::load(files).map_err(|error| self.broken("ca.key", &error))
    }

    fn create_secrets(&self) -> Result<(), Failure> {
        if self.0.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
            let reason = "is missing, and the directory is not empty: choose another with --dir";
            return Err(self.broken(INVENTORY_FILE, &reason));
        }
        create_private_dir(&self.0).map_err(|error| self.broken("", &error))?;
        let random = |words| (0..words).map(|_| format!("{:016x}", OsEntropy.next_u64()));
        let name = format!("Atoll CA {}", String::from_iter(random(1)));
        let ca =
            Authority::new(&name, CA_LIFETIME).map_err(|error| self.broken("ca.key", &error))?;
        self.write("ca.key", ca.key_pem())?;
        self.write("ca.crt", ca.pem())?;
        std::fs::set_permissions(self.0.join("ca.crt"), Permissions::from_mode(0o644))?;
        self.write("cluster-secret", String::from_iter(random(4)) + "\n")?;
        self.write("peer-keys", String::from_iter(random(4)) + "\n")?;
        let id: KeyId = "admin".parse().expect("it is a valid id");
        self.write("admin-key", mint(&id, &mut OsEntropy) + "\n")
    }

    /// A file that the operator may have saved with an editor.
    fn read_edited(&self, name: &str) -> Result<String, Failure> {
        File::open(self.0.join(name)).and_then(read_text).map_err(|error| self.broken(name, &error))
    }

    /// Makes `admin-key` the only admin key in `keys.json`.
    fn update_key_file(&self, is_new: bool) -> Result<(), Failure> {
        let invalid = |error| self.broken("keys.json", &error);
        let before: KeyFile = match is_new {
            true => KeyFile::empty(),
            false => serde_json::from_str(&self.read_edited("keys.json")?).map_err(invalid)?,
        };
        let advise = |mut failure: Failure| {
            failure.message += "; see \"Replace the admin key\" in the manual";
            failure
        };
        let (key, now) = (self.read_edited("admin-key").map_err(advise)?, Clock::system().wall());
        let file = admin_key::with_only(before.clone(), key.trim(), now)
            .map_err(|why| advise(self.broken("admin-key", &why)))?;
        let json = file.to_json().map_err(invalid)?;
        let dropped = admin_key::dropped(&before, &file, now).join(", ");
        if !dropped.is_empty() {
            complain(format!(
                "warning: removed from keys.json, whose only admin key is now admin-key: {dropped}. \
                 Hosts with older bundles accept them until you revoke them. Destroy those bundles, \
                 and create further admin keys without --file"
            ));
        }
        for entry in file.keys.iter().filter(|entry| !admin_key::is_admin(entry)) {
            if entry.versions.iter().any(|version| version.is_active(now)) {
                let id = &entry.id;
                complain(format!(
                    "warning: keys.json has the key '{id}', which a rebuilt cluster accepts"
                ));
            }
        }
        self.write("keys.json", json)
    }
}

impl Prepare {
    pub(crate) fn run(self, output: Output) -> Done {
        let directory = Directory(self.dir.clone());
        let is_new = !self.dir.join(INVENTORY_FILE).exists();
        if is_new && self.renew {
            let reason = "is missing: name the directory of the first run with --dir";
            return Err(directory.broken(INVENTORY_FILE, &reason));
        }
        if is_new && !output.is_json() {
            output
                .note(format!("Preparing a new cluster, because {} has none. To add hosts to an existing one, name \
                 its directory with --dir.", self.dir.display()));
        }
        let mut inventory = if is_new {
            Inventory::new(&self.hosts)
        } else {
            let text = directory.read_edited(INVENTORY_FILE)?;
            Inventory::parse(&text).map_err(|error| directory.broken(INVENTORY_FILE, &error))?
        };
        inventory
            .add(&self.hosts, &self.extra_names)
            .map_err(|why| Failure::new(exit::USAGE, why))?;
        if is_new {
            directory.create_secrets()?;
        }
        directory.update_key_file(is_new)?;
        let bundles = self.write_bundles(&directory, &inventory)?;
        let home = std::path::absolute(&self.dir)?;
        directory.write("client.env", bundle::operator_settings(&inventory, &home))?;
        directory.write(INVENTORY_FILE, inventory.to_json())?;
        for warning in inventory.warnings(&self.hosts).into_iter().filter(|_| !self.renew) {
            complain(format!("warning: {warning}"));
        }
        if output.is_json() {
            let paths = Vec::from_iter(bundles.iter().map(|(_, path)| path));
            output.document(&serde_json::json!({ "bundles": paths }))?;
        } else {
            self.print_steps(&bundles, is_new, output)?;
        }
        Ok(exit::OK)
    }

    /// Returns the bundles to install.
    fn write_bundles(
        &self,
        directory: &Directory,
        inventory: &Inventory,
    ) -> Result<Vec<(Host, PathBuf)>, Failure> {
        let (ca, mut bundles) = (directory.authority()?, Vec::new());
        let secrets = SECRETS.iter().map(|name| Ok((*name, directory.read(name)?)));
        let secrets = secrets.collect::<Result<Vec<_>, Failure>>()?;
        for host in if self.renew { &inventory.hosts } else { &self.hosts } {
            let mut name = format!("{}.tar", host.name);
            let issued = ca.issue(&inventory.names_of(host), Duration::days(self.days.into()));
            let issued = issued.map_err(|error| directory.broken(&name, &error))?;
            // Also at a renewal, so that a host that is reinstalled gets a valid certificate.
            directory
                .write(&name, bundle::whole(inventory, host, &secrets, &ca.pem(), &issued)?)?;
            if self.renew {
                name = format!("{}{RENEWAL_SUFFIX}.tar", host.name);
                directory.write(&name, bundle::certificate(&issued)?)?;
            }
            bundles.push((host.clone(), self.dir.join(name)));
        }
        Ok(bundles)
    }

    fn print_steps(&self, bundles: &[(Host, PathBuf)], is_new: bool, output: Output) -> Done {
        output.note(if self.renew {
            "Install the certificates. The services reload them without a restart:"
        } else {
            "Install the bundles, and start the hosts:"
        });
        for (Host { address, .. }, path) in bundles {
            output.line(format!("ssh root@{address} tar -C /etc/atoll -x < {}", quoted(path)))?;
        }
        for (Host { address, .. }, _) in bundles.iter().filter(|_| !self.renew) {
            output.line(format!("ssh root@{address} systemctl enable --now atoll"))?;
        }
        if is_new {
            output.line(format!(". {}", quoted(&self.dir.join("client.env"))))?;
            let dir = self.dir.display();
            output.note(format!("Keep {dir} private and backed up: it has the CA's only key."));
        } else if !self.renew {
            output.note("A host that runs already loses its edits of atoll.env, and needs `systemctl restart atoll`.");
        }
        Ok(exit::OK)
    }
}

/// A path as one word of a shell.
fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte));
    if is_plain { text.into_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests;
