//! Commands, and processes that a test starts itself.

use std::ffi::OsStr;
use std::fs::File;
use std::process::{Child, Command, Stdio};

use rustix::process::Signal;

use super::cluster::signal;
use super::{Cluster, REQUEST_TIMEOUT, Service, eventually, failover_timeout};

/// A command of the `atoll` at `binary`, with [`REQUEST_TIMEOUT`] as its default timeout.
pub fn command(binary: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(binary);
    command.env("ATOLL_TIMEOUT_MS", REQUEST_TIMEOUT.as_millis().to_string());
    command
}

/// A process of a host with other settings than `atoll dev` gives it. Dropping it kills it.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts `service` of host `k`, which must be stopped, with a new log. Its time to drain is
    /// [`failover_timeout`].
    ///
    /// # Panics
    /// If the binary cannot be started.
    pub fn start(cluster: &Cluster, k: u16, service: Service, settings: &[&str]) -> Self {
        let file = cluster.data().join(format!("host-{k}/{}", service.name()));
        let log = File::create(file.with_extension("log")).expect("a log file");
        let drain = format!("runtime.drain_timeout_ms={}", failover_timeout().as_millis());
        let child = Command::new(&cluster.binary)
            .args([service.name(), "--exit-on-stdin-eof", "--set", &drain])
            .args(settings.iter().flat_map(|setting| ["--set", setting]))
            .arg("--config")
            .arg(file.with_extension("toml"))
            .stdin(Stdio::piped())
            .stdout(log.try_clone().expect("a second handle on the log"))
            .stderr(log)
            .spawn();
        Self(child.expect("the atoll binary starts"))
    }

    /// Replaces the router of host 1, and waits until the new one serves. Its Redis commands have
    /// [`REQUEST_TIMEOUT`].
    pub fn replace_router(cluster: &Cluster, settings: &[&str]) -> Self {
        cluster.kill(1, Service::Router);
        let timeout = format!("redis.timeout_ms={}", REQUEST_TIMEOUT.as_millis());
        let router = Self::start(cluster, 1, Service::Router, &[&[&*timeout], settings].concat());
        let url = cluster.url(1, 1) + "/servingz";
        eventually("the router serves", || {
            cluster.http.send("GET", &url, &[], b"").is_ok_and(|answer| answer.status == 200)
        });
        router
    }

    /// Gives the process no CPU time while `work` runs.
    pub fn frozen<T>(&self, work: impl FnOnce() -> T) -> T {
        signal(&self.0, Signal::STOP);
        let result = work();
        signal(&self.0, Signal::CONT);
        result
    }

    /// Sends SIGTERM, and waits for the end.
    ///
    /// # Panics
    /// If the process fails or does not end.
    pub fn stop(mut self) {
        signal(&self.0, Signal::TERM);
        // Do not use `wait`: it closes the standard input, which ends the process at once.
        eventually("the process ends in order", || {
            let ended = self.0.try_wait().expect("a state of our child");
            ended.inspect(|status| assert!(status.success(), "{status}")).is_some()
        });
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}
