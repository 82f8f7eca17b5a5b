//! The files of one host, as an archive for `/etc/atoll`.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

use service_kit::time::Clock;
use service_kit::tls::authority::Issued;
use tar::{Builder, EntryType, Header};

use super::inventory::{Host, Inventory, REPLICAS};
use super::quoted;

/// The user and group of the services. tar finds their numbers on the host.
const OWNER: &str = "atoll";

/// Hosts that each one has as seeds. One that responds is enough.
const SEEDS_MAX: usize = 16;

/// What [`crate::connection`] reads on a host.
const CLIENT_SETTINGS: &str = "\
# Commands on this host use these unless they are given an endpoint. The key needs sudo.
ATOLL_ENDPOINT=https://127.0.0.1:7700
ATOLL_CA_FILE=/etc/atoll/ca.crt
ATOLL_API_KEY_FILE=/etc/atoll/secrets/admin-key
";

struct Archive(Builder<Vec<u8>>);

impl Archive {
    fn new() -> io::Result<Self> {
        let mut archive = Self(Builder::new(Vec::new()));
        archive.add("secrets/", "", OWNER, 0o700)?;
        Ok(archive)
    }

    fn add(&mut self, path: &str, content: &str, owner: &str, mode: u32) -> io::Result<()> {
        let mut header = Header::new_ustar();
        header.set_entry_type(if path.ends_with('/') {
            EntryType::Directory
        } else {
            EntryType::Regular
        });
        header.set_size(content.len() as u64);
        header.set_mode(mode);
        header.set_uid(0);
        header.set_gid(0);
        header.set_username(owner)?;
        header.set_groupname(owner)?;
        header.set_mtime(Clock::system().wall().0 / 1000);
        self.0.append_data(&mut header, path, content.as_bytes())
    }

    fn add_secret(&mut self, name: &str, content: &str) -> io::Result<()> {
        self.add(&format!("secrets/{name}"), content, OWNER, 0o600)
    }

    fn finish_with(mut self, issued: &Issued) -> io::Result<Vec<u8>> {
        self.add_secret("tls.crt", &issued.cert_pem)?;
        self.add_secret("tls.key", &issued.key_pem)?;
        self.0.into_inner()
    }
}

/// Only the certificate, because the settings and secrets of a host may have changed.
pub(super) fn certificate(issued: &Issued) -> io::Result<Vec<u8>> {
    Archive::new()?.finish_with(issued)
}

pub(super) fn whole(
    inventory: &Inventory,
    host: &Host,
    secrets: &[(&str, String)],
    ca: &str,
    issued: &Issued,
) -> io::Result<Vec<u8>> {
    let mut archive = Archive::new()?;
    archive.add("atoll.env", &settings(inventory, host), "root", 0o644)?;
    archive.add("client.env", CLIENT_SETTINGS, "root", 0o644)?;
    archive.add("ca.crt", ca, "root", 0o644)?;
    for (name, content) in secrets {
        archive.add_secret(name, content)?;
    }
    archive.finish_with(issued)
}

fn settings(inventory: &Inventory, host: &Host) -> String {
    let Host { name, address, zone } = host;
    let zone = zone.as_deref().unwrap_or_default();
    // A name may have addresses of either version.
    let is_ipv4 = inventory.hosts.iter().all(|host| host.address.parse::<Ipv4Addr>().is_ok());
    let listen = if is_ipv4 { "0.0.0.0" } else { "[::]" };
    let seeds = inventory.hosts.iter().rev().take(SEEDS_MAX).rev().map(|seed| seed.with_port(7720));
    let seeds = Vec::from_iter(seeds).join(",");
    let mut join = "--set join.auto=true --set join.check_address=true".to_owned();
    let founders = inventory.founders();
    if founders.contains(&name.as_str()) {
        join += &format!(" --set join.founders={}", founders.join(","));
        if founders.len() < REPLICAS {
            join += &format!(" --set founding.spacing={}", founders.len());
        }
    }
    format!(
        r#"# The settings of this host, from `atoll prepare`. After a change: systemctl restart atoll
# They are explained in /usr/share/doc/atoll/install.md. Comments must have lines of their own.

NAME={name}
ADDRESS={address}
ZONE={zone}
SEEDS={seeds}
LISTEN={listen}

# Metrics and health need no key. Open them for Prometheus and load balancers with {listen}.
METRICS_LISTEN=127.0.0.1

ATOLL_PEER_AUTH__MODE=hmac
ATOLL_PEER_AUTH__KEYS_FILE=/etc/atoll/secrets/peer-keys
CLIENT_AUTH="--set auth.mode=keys --set auth.keys_file=/etc/atoll/secrets/keys.json"
AUDIT="--set audit_file=/var/lib/atoll/router/audit.log"
ATOLL_TLS__CERT_FILE=/etc/atoll/secrets/tls.crt
ATOLL_TLS__KEY_FILE=/etc/atoll/secrets/tls.key
ATOLL_TLS__CA_FILE=/etc/atoll/ca.crt

MEMBERSHIP_OPTIONS="{join}"
#ROUTER_OPTIONS=
#STORAGE_NODE_OPTIONS=
#WORKER_OPTIONS=
"#
    )
}

/// The variables for commands on the operator's machine, for a shell. `home` is the directory.
pub(super) fn operator_settings(inventory: &Inventory, home: &Path) -> String {
    let urls =
        inventory.hosts.iter().take(SEEDS_MAX).map(|it| format!("https://{}", it.with_port(7700)));
    let (urls, name) = (Vec::from_iter(urls).join(","), home.file_name().unwrap_or_default());
    let (name, home) = (quoted(Path::new(name)), quoted(home));
    format!(
        r#"# This directory can be moved. Shells other than bash and zsh then find it only from its parent.
atoll_dir=${{BASH_SOURCE:-${{ZSH_VERSION:+$0}}}}
if [ -f "$atoll_dir" ] && [ -f "$(dirname -- "$atoll_dir")/ca.crt" ]; then
    atoll_dir=$(CDPATH= cd -- "$(dirname -- "$atoll_dir")" > /dev/null && pwd)
elif [ -d {home} ]; then
    atoll_dir={home}
else
    atoll_dir=$PWD/{name}
fi
export ATOLL_ENDPOINT='{urls}'
export ATOLL_CA_FILE="$atoll_dir/ca.crt"
export ATOLL_API_KEY="$(cat "$atoll_dir/admin-key")"
unset atoll_dir
"#
    )
}
