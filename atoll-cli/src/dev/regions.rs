//! Two development clusters as regions. Each reaches the routers of the other through a proxy that
//! simulates network partitions and latency.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use crate::dev::args::{ClusterArgs, HOSTS_MAX, PORTS_PER_HOST};
use crate::dev::cluster_file::{DataDir, has_cluster};
use crate::dev::security;
use crate::exit;
use crate::output::Failure;

/// The names of the regions. The second is also its folder in the directory of the first.
pub(super) const NAMES: [&str; 2] = ["region-1", "region-2"];

/// Port offset between the two regions.
pub(super) const PORTS_PER_REGION: u16 = HOSTS_MAX * PORTS_PER_HOST;

/// Offset of a region's link port from its first router's port.
const LINK_PORT: u16 = 3;

/// The read buffer size, and the maximum chunks in flight in each direction of a connection.
const PIECE_BYTES: usize = 64 * 1024;
const PIECES_MAX: usize = 64;

/// The other region, as configured for the workers of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OtherRegion {
    pub name: &'static str,
    pub url: String,
    /// The files of its CA and of its key for replication, if it is secure.
    pub credentials: Option<(PathBuf, PathBuf)>,
}

/// Opens the second region of `first`, if `args` ask for one or it exists, and links the two.
pub(super) fn second(first: &mut DataDir, args: &ClusterArgs) -> Result<Option<DataDir>, Failure> {
    let data = first.path.join(NAMES[1]);
    let exists = has_cluster(&data);
    if args.regions != Some(2) && !exists {
        return Ok(None);
    }
    let config = |message: &str| Failure::new(exit::CONFIG, message);
    if args.regions == Some(1) {
        return Err(config("the directory has two regions; use --fresh to start over"));
    }
    let base_port = first.cluster.base_port.checked_add(2 * PORTS_PER_REGION);
    let base_port =
        base_port.ok_or_else(|| config("--base-port leaves no room for two regions"))?;
    let mut second = DataDir::open(&ClusterArgs {
        hosts: (!exists).then_some(first.cluster.founders),
        base_port: Some(base_port - PORTS_PER_REGION),
        secure: first.cluster.secure,
        data,
        ..args.clone()
    })?;
    // So that a context from one region is valid in the other.
    second.cluster.secret.clone_from(&first.cluster.secret);
    second.save()?;
    first.cluster.other_region = Some(described(&second, NAMES[1])?);
    second.cluster.other_region = Some(described(first, NAMES[0])?);
    Ok(Some(second))
}

fn described(dir: &DataDir, name: &'static str) -> Result<OtherRegion, Failure> {
    let credentials = match dir.cluster.secure {
        true => Some((security::ca_file(&dir.path), security::ensure_link_key(&dir.path)?)),
        false => None,
    };
    let scheme = security::scheme(credentials.as_ref().map(|(ca, _)| ca.as_path()));
    Ok(OtherRegion { name, url: format!("{scheme}://{}", address(dir, LINK_PORT)), credentials })
}

fn address(dir: &DataDir, offset: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, dir.cluster.base_port + offset).into()
}

/// Proxies connections round-robin to the routers of `dir`, adding `delay` in each direction. Drops
/// all connections while `is_cut`.
pub(super) async fn serve_link(
    dir: &DataDir,
    delay: Duration,
    is_cut: watch::Receiver<bool>,
) -> Result<(), Failure> {
    let link = address(dir, LINK_PORT);
    let listener = TcpListener::bind(link).await.map_err(|error| {
        let message = format!("{link}, for the link, cannot be used: {error}");
        Failure::new(exit::FAILURE, message + "; choose another --base-port")
    })?;
    let mut routers: Vec<SocketAddr> =
        (0..dir.cluster.hosts).map(|host| address(dir, host * PORTS_PER_HOST)).collect();
    tokio::spawn(async move {
        while let Ok((caller, _)) = listener.accept().await {
            routers.rotate_left(1);
            let (routers, mut is_cut) = (routers.clone(), is_cut.clone());
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    _ = is_cut.wait_for(|is_cut| *is_cut) => {}
                    _ = connect(caller, &routers, delay) => {}
                }
            });
        }
    });
    Ok(())
}

async fn connect(
    mut caller: TcpStream,
    routers: &[SocketAddr],
    delay: Duration,
) -> std::io::Result<()> {
    let mut router = TcpStream::connect(routers).await?;
    caller.set_nodelay(true)?;
    router.set_nodelay(true)?;
    let ((from_caller, to_caller), (from_router, to_router)) = (caller.split(), router.split());
    tokio::try_join!(carry(from_caller, to_router, delay), carry(from_router, to_caller, delay))?;
    Ok(())
}

/// Writes each piece `delay` after it was read.
async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    delay: Duration,
) -> std::io::Result<()> {
    let (sender, mut pieces) = mpsc::channel(PIECES_MAX);
    let read = async move {
        let mut buffer = vec![0; PIECE_BYTES];
        loop {
            let count = from.read(&mut buffer).await?;
            let piece = (Instant::now() + delay, buffer[..count].to_vec());
            if count == 0 || sender.send(piece).await.is_err() {
                return Ok(());
            }
        }
    };
    let write = async move {
        while let Some((due, piece)) = pieces.recv().await {
            sleep_until(due).await;
            to.write_all(&piece).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}
