//! One stop signal for everything in a process. SIGTERM and SIGINT ask for an orderly stop, and a
//! second one ends the process at once. SIGHUP, which log rotation sends, stops nothing.

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Exit code of a process that was asked twice to stop.
const EXIT_INTERRUPTED: i32 = 130;

/// The request to stop. Clones share it; it cannot be withdrawn.
#[derive(Debug, Clone, Default)]
pub struct Shutdown {
    token: CancellationToken,
}

impl Shutdown {
    /// A new signal, not requested yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Asks everything that holds a clone to stop.
    pub fn request(&self) {
        self.token.cancel();
    }

    /// True once a stop was requested.
    pub fn is_requested(&self) -> bool {
        self.token.is_cancelled()
    }

    /// Returns once a stop is requested; immediately if it already was.
    pub async fn requested(&self) {
        self.token.cancelled().await;
    }

    /// A signal for a part of the process: the part can be stopped alone, and stops with the whole.
    pub fn child(&self) -> Self {
        Self { token: self.token.child_token() }
    }

    /// Waits for `future`; `None` if a stop is requested first.
    pub async fn unless_requested<F: Future>(&self, future: F) -> Option<F::Output> {
        self.token.run_until_cancelled(future).await
    }

    /// Handles SIGTERM, SIGINT and SIGHUP from now on. Must be called inside the runtime, once.
    ///
    /// Fails if the operating system refuses the handlers.
    pub fn listen_to_signals(&self) -> std::io::Result<()> {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let shutdown = self.clone();
        tokio::spawn(async move {
            loop {
                let name = tokio::select! {
                    _ = terminate.recv() => "SIGTERM",
                    _ = interrupt.recv() => "SIGINT",
                    _ = hangup.recv() => {
                        tracing::info!(
                            "SIGHUP only reopens a router's audit log: changed keys and \
                             certificates are loaded automatically"
                        );
                        continue;
                    }
                };
                if shutdown.is_requested() {
                    tracing::warn!(signal = name, "second signal, stopping at once");
                    std::process::exit(EXIT_INTERRUPTED);
                }
                tracing::info!(signal = name, "stopping");
                shutdown.request();
            }
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rustix::process::{Signal, getpid, kill_process};

    use super::*;

    /// Regression: log rotation ended the processes of a host.
    #[tokio::test]
    async fn hangup_is_ignored_and_terminate_stops() {
        let shutdown = Shutdown::new();
        shutdown.listen_to_signals().unwrap();
        kill_process(getpid(), Signal::HUP).unwrap();
        let later = std::time::Duration::from_millis(200);
        assert!(tokio::time::timeout(later, shutdown.requested()).await.is_err());
        kill_process(getpid(), Signal::TERM).unwrap();
        shutdown.requested().await;
    }

    #[tokio::test]
    async fn a_request_reaches_clones_and_children_but_not_the_parent() {
        let whole = Shutdown::new();
        let part = whole.child();
        let other = whole.child();
        part.request();
        part.requested().await;
        assert!(!whole.is_requested());
        assert_eq!(other.unless_requested(async { 7 }).await, Some(7));
        whole.clone().request();
        assert!(other.is_requested());
        assert_eq!(other.unless_requested(std::future::pending::<()>()).await, None);
    }
}
