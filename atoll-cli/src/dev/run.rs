//! `atoll dev`: starts a cluster, waits until it responds, and stops it.

use std::time::{Duration, Instant};

use futures_util::future::{FutureExt, join_all, try_join_all};
use serde_json::{Value, json};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, watch};

use crate::dev::action::process_table;
use crate::dev::args::{ANY_PORT, ClusterArgs, Service};
use crate::dev::cluster_file::DataDir;
use crate::dev::control::{self, ControlCall};
use crate::dev::founding::{found, wait_for_link};
use crate::dev::layout::Place;
use crate::dev::ready::{RouterCheck, wait_until_ready};
use crate::dev::regions;
use crate::dev::security::{Access, admin_key_file};
use crate::dev::supervisor::Supervisor;
use crate::exit;
use crate::output::{Done, Failure, Output};

/// Time that the processes of a new cluster have to become ready.
const NEW_TIMEOUT: Duration = Duration::from_secs(60);

/// Time to wait for the processes of an older cluster. It is short, because one of them may be
/// broken or may have left.
const RESTART_TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum requests of other commands that may wait.
const REQUESTS_MAX: usize = 16;

/// The signals that end a cluster.
struct Stop {
    interrupt: Signal,
    terminate: Signal,
}

impl Stop {
    fn listen() -> Result<Self, Failure> {
        let broken = |error| Failure::new(exit::FAILURE, format!("cannot handle signals: {error}"));
        Ok(Self {
            interrupt: signal(SignalKind::interrupt()).map_err(broken)?,
            terminate: signal(SignalKind::terminate()).map_err(broken)?,
        })
    }

    async fn requested(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

pub(super) async fn run(args: ClusterArgs, output: Output) -> Done {
    let mut first = DataDir::open(&args)?;
    let second = regions::second(&mut first, &args).inspect_err(|_| first.discard_if_new())?;
    let link = second.is_some().then(|| watch::Sender::new(false));
    let dirs = std::iter::once(first).chain(second);
    let supervisors: Vec<_> = dirs.map(|dir| Supervisor::new(dir, link.clone(), output)).collect();
    let delay = Duration::from_millis(args.round_trip_ms.into()) / 2;
    if let Err(failure) = take_ports(&supervisors, link.as_ref(), delay).await {
        supervisors.iter().rev().for_each(|supervisor| supervisor.dir().discard_if_new());
        return Err(failure);
    }
    let mut clusters = supervisors.into_iter().map(Cluster::new).collect::<Result<Vec<_>, _>>()?;
    // Listen before the first child starts, so that no signal is missed from then on.
    let mut stop = Stop::listen()?;
    let done = serve(&mut clusters, &mut stop, &args, output).await;
    let hurry = stop.requested().shared();
    join_all(clusters.into_iter().map(|cluster| cluster.supervisor.stop_all(hurry.clone()))).await;
    done
}

/// Checks the ports of the processes, and listens on those of the link.
async fn take_ports(
    supervisors: &[Supervisor],
    link: Option<&watch::Sender<bool>>,
    delay: Duration,
) -> Result<(), Failure> {
    for supervisor in supervisors {
        supervisor.check_ports(&supervisor.places())?;
        if let Some(link) = link {
            regions::serve_link(supervisor.dir(), delay, link.subscribe()).await?;
        }
    }
    Ok(())
}

/// Starts the clusters, says so when all of them are ready, and supervises them until `stop`.
async fn serve(
    clusters: &mut [Cluster],
    stop: &mut Stop,
    args: &ClusterArgs,
    output: Output,
) -> Done {
    let started = Instant::now();
    clusters.iter_mut().try_for_each(|cluster| cluster.supervisor.start_all())?;
    let progress = output.progress(None, "{spinner} starting {elapsed}");
    progress.enable_steady_tick(Duration::from_millis(100));
    let coming_up = async {
        try_join_all(clusters.iter_mut().map(|cluster| cluster.come_up(output))).await?;
        join_all(clusters.iter().map(|cluster| cluster.link_up(output))).await;
        Ok::<_, String>(())
    };
    let came_up = tokio::select! {
        came_up = coming_up => Some(came_up),
        () = stop.requested() => None,
    };
    progress.finish_and_clear();
    let Some(came_up) = came_up else { return Ok(exit::OK) };
    came_up.map_err(|reason| {
        Failure::new(exit::UNAVAILABLE, format!("the cluster did not come up: {reason}"))
    })?;
    if args.base_port == Some(ANY_PORT) && !output.is_json() {
        output.line(&clusters[0].urls()[0])?;
    }
    announce(&clusters[0], clusters.get(1), started.elapsed(), output)?;
    let stopped = stop.requested().shared();
    let working = clusters
        .iter_mut()
        .map(|cluster| cluster.supervisor.work(&mut cluster.requests, stopped.clone()));
    join_all(working).await;
    output.note("stopping (Ctrl-C again to kill)");
    Ok(exit::OK)
}

/// The only cluster, or one of two regions.
struct Cluster {
    supervisor: Supervisor,
    access: Access,
    requests: mpsc::Receiver<ControlCall>,
}

impl Cluster {
    /// Listens for other commands. No process is started yet.
    fn new(supervisor: Supervisor) -> Result<Self, Failure> {
        let dir = supervisor.dir();
        let access = if dir.cluster.secure { Access::to(&dir.path)? } else { Access::default() };
        let (asked, requests) = mpsc::channel(REQUESTS_MAX);
        control::serve(&dir.path, asked)?;
        Ok(Self { supervisor, access, requests })
    }

    async fn come_up(&mut self, output: Output) -> Result<(), String> {
        let (places, dir) = (self.supervisor.places(), self.supervisor.dir());
        let (founders, is_new) = (dir.cluster.founders, dir.is_new);
        let coming_up = found_and_wait(&places, founders, &self.access, is_new, output);
        tokio::pin!(coming_up);
        loop {
            tokio::select! {
                came_up = &mut coming_up => return came_up,
                // A cluster with data survives the loss of a process. The supervisor has reported
                // the loss.
                end = self.supervisor.unexpected_end() => if is_new { return Err(end) },
            }
        }
    }

    /// Waits for the link, if there is one. A delay is only reported: each region serves requests
    /// independently.
    async fn link_up(&self, output: Output) {
        let other = self.supervisor.dir().cluster.other_region.as_ref();
        if let Some((other, router)) = other.zip(self.routers().next())
            && let Err(problem) = wait_for_link(&router, &self.access).await
        {
            output.note(format!("the link to {} is not up yet: {problem}", other.name));
        }
    }

    fn routers(&self) -> impl Iterator<Item = Place> {
        self.supervisor.places().into_iter().filter(|place| place.service == Service::Router)
    }

    /// The URLs of the routers, of which there is at least one.
    fn urls(&self) -> Vec<String> {
        let scheme = self.access.scheme();
        self.routers().map(|place| format!("{scheme}://{}", place.listen)).collect()
    }

    /// The variables that lead `atoll` here. They name all hosts, so that commands still work if one
    /// is stopped.
    fn variables(&self) -> String {
        let mut variables = format!("ATOLL_ENDPOINT={}", self.urls().join(","));
        if let Some(ca) = &self.access.ca_file {
            let key = admin_key_file(&self.supervisor.dir().path);
            variables +=
                &format!(" ATOLL_CA_FILE={} ATOLL_API_KEY_FILE={}", ca.display(), key.display());
        }
        variables
    }

    fn document(&self) -> Value {
        let dir = self.supervisor.dir();
        json!({
            "ready": true,
            "new": dir.is_new,
            "data": dir.path,
            "pid": std::process::id(),
            "processes": self.supervisor.views(),
        })
    }
}

/// Waits until a new cluster is founded and all processes are ready. In an older cluster, a late
/// process is only reported: the others respond without it.
async fn found_and_wait(
    places: &[Place],
    founders: u16,
    access: &Access,
    is_new: bool,
    output: Output,
) -> Result<(), String> {
    found(places, founders, access).await?;
    let timeout = if is_new { NEW_TIMEOUT } else { RESTART_TIMEOUT };
    let check = if is_new { RouterCheck::Serving } else { RouterCheck::Started };
    let ready = wait_until_ready(places, check, access.ca_file.as_deref(), timeout).await;
    match ready {
        Err(late) if !is_new => output.note(format!("not ready yet: {late}")),
        other => return other,
    }
    Ok(())
}

fn announce(
    first: &Cluster,
    second: Option<&Cluster>,
    took: Duration,
    output: Output,
) -> Result<(), Failure> {
    if output.is_json() {
        let mut document = first.document();
        if let Some(second) = second {
            document["second_region"] = second.document();
        }
        output.document(&document)?;
        return Ok(());
    }
    output.table(&process_table(&first.supervisor.views()))?;
    if let Some(second) = second {
        output.line(format!("\n{}:", regions::NAMES[1]))?;
        output.table(&process_table(&second.supervisor.views()))?;
    }
    let (root, access) = (&first.supervisor.dir().path, &first.access);
    output.line(format!(
        "\nready in {}.{} s; data and logs in {}; Ctrl-C stops it. Try:",
        took.as_secs(),
        took.subsec_millis() / 100,
        root.display()
    ))?;
    let router = first.routers().next();
    let endpoint = router.as_ref().map_or("", |place| place.listen.as_str());
    let console = format!("{}://{endpoint}", access.scheme());
    let (endpoint, how) = match &access.ca_file {
        Some(ca) => {
            let (ca, key) = (ca.display(), admin_key_file(root));
            let key = key.display();
            let how = format!(" --cacert {ca} -H \"Authorization: Bearer $(cat {key})\"");
            (console.clone(), how)
        }
        None => (endpoint.to_owned(), String::new()),
    };
    output.line(format!(
        "  curl -X PUT {endpoint}/v1/kv/notes/alice{how} -H 'Content-Type: application/json' -d \
         '{{\"book\":1}}'\n  curl -i {endpoint}/v1/kv/notes/alice{how}"
    ))?;
    let variables = first.variables();
    output
        .line(format!("  atoll status\n  export {variables}   # for `atoll` in another folder"))?;
    output.line(format!("web console: {console}/console"))?;
    let redis = router.as_ref().and_then(|place| place.redis.as_deref()).unwrap_or_default();
    output.line(match &access.ca_file {
        Some(ca) => format!(
            "sessions over the Redis protocol: rediss://:$(cat {})@{redis}/0   # trust the CA {}",
            admin_key_file(root).display(),
            ca.display()
        ),
        None => format!("sessions over the Redis protocol: redis://{redis}/0"),
    })?;
    if let Some(second) = second {
        let (name, variables) = (regions::NAMES[1], second.variables());
        output.line(format!(
            "linked with {name}. Try:\n  atoll region list; atoll dev cut; atoll dev heal\n  export \
             {variables}   # for `atoll` in {name}"
        ))?;
    }
    Ok(())
}
