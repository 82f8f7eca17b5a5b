//! Keeps systemd's watchdog from restarting the process, for as long as its runtime runs tasks.

use sd_notify::NotifyState;

/// Notifications within one `WatchdogSec`, so that a late one does no harm.
const NOTIFICATIONS: u32 = 4;

/// Runs until it is dropped. Returns at once if systemd does not watch this process.
pub(super) async fn run() {
    let Some(timeout) = sd_notify::watchdog_enabled() else { return };
    loop {
        if let Err(error) = sd_notify::notify(&[NotifyState::Watchdog]) {
            tracing::warn!(%error, "systemd's watchdog could not be notified");
        }
        tokio::time::sleep(timeout / NOTIFICATIONS).await;
    }
}
