//! The log level of this process, which may be changed while it runs. A change ends with the
//! process: the next start uses the settings again.

use std::fmt;
use std::str::FromStr;
use std::sync::OnceLock;

use dynamo_core::operators::messages::log_level::LogLevelDocument;
use tracing_subscriber::filter::{EnvFilter, LevelFilter};
use tracing_subscriber::{Registry, reload};

use crate::limits::LOG_LEVEL_BYTES_MAX;
use crate::text::escape_echo;

/// A level for everything, levels for single modules, or both: `info,storage_node=debug`.
///
/// Stricter than [`EnvFilter`], which takes an unknown word as the name of a module. There a typing
/// error would silence everything else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLevel(String);

/// The text is no valid log level.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "'{0}' is neither a level (off, error, warn, info, debug, trace) nor a part with one \
     (storage_node=debug)"
)]
pub struct InvalidLogLevel(String);

impl LogLevel {
    /// The level as it was written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The filter for this level.
    pub(super) fn filter(&self) -> EnvFilter {
        // Each part was checked, so the lossy parser ignores nothing here.
        EnvFilter::builder().with_default_directive(LevelFilter::OFF.into()).parse_lossy(&self.0)
    }
}

impl FromStr for LogLevel {
    type Err = InvalidLogLevel;

    fn from_str(text: &str) -> Result<Self, InvalidLogLevel> {
        const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
        let refused = |part: &str| InvalidLogLevel(escape_echo(part.as_bytes()));
        if text.len() > LOG_LEVEL_BYTES_MAX {
            return Err(refused(text));
        }
        for part in text.split(',') {
            let (target, level) = part.rsplit_once('=').unwrap_or(("all", part));
            let named = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b':');
            if target.is_empty() || !target.bytes().all(named) || !LEVELS.contains(&level) {
                return Err(refused(part));
            }
        }
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Display for LogLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The log filter of this process, once it is set up.
static LOGS: OnceLock<Logs> = OnceLock::new();

struct Logs {
    handle: reload::Handle<EnvFilter, Registry>,
    configured: String,
    current: parking_lot::Mutex<String>,
}

/// Makes the filter changeable, and keeps a handle for later changes.
pub(super) fn changeable(
    filter: EnvFilter,
    configured: &str,
) -> reload::Layer<EnvFilter, Registry> {
    let (filter, handle) = reload::Layer::new(filter);
    let (configured, current) = (configured.to_owned(), configured.to_owned().into());
    if LOGS.set(Logs { handle, configured, current }).is_err() {
        // A second service in the same process has no logs of its own.
        tracing::debug!("the log level of the first service in this process applies");
    }
    filter
}

/// The level cannot be read or changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LogLevelError {
    #[error("this process does not control its log level")]
    NotControlled,
    #[error("the log level could not be changed")]
    NotChanged,
}

fn logs() -> Result<&'static Logs, LogLevelError> {
    LOGS.get().ok_or(LogLevelError::NotControlled)
}

/// The current level.
///
/// Fails if other code set up the logs of this process.
pub fn log_level<E: From<LogLevelError>>() -> Result<LogLevelDocument, E> {
    let logs = logs()?;
    let level = logs.current.lock().clone();
    Ok(LogLevelDocument { level, configured: logs.configured.clone() })
}

/// Changes the level. `None` restores the level of the settings.
///
/// Fails if other code set up the logs of this process.
pub fn set_log_level(level: Option<&LogLevel>) -> Result<LogLevelDocument, LogLevelError> {
    let logs = logs()?;
    let mut current = logs.current.lock();
    let (text, filter) = match level {
        Some(level) => (level.as_str().to_owned(), level.filter()),
        None => (logs.configured.clone(), EnvFilter::new(&logs.configured)),
    };
    logs.handle.reload(filter).map_err(|error| {
        tracing::error!(%error, "the log level could not be changed");
        LogLevelError::NotChanged
    })?;
    tracing::warn!(from = %*current, to = %text, "the log level was changed");
    current.clone_from(&text);
    drop(current);
    log_level()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_levels_are_accepted() {
        let long = format!("info,{}=debug", "x".repeat(LOG_LEVEL_BYTES_MAX));
        let cases = [
            ("info", true),
            ("off", true),
            ("info,storage_node=debug", true),
            ("storage_node::store=trace,warn", true),
            ("", false),
            ("debgu", false),
            ("INFO", false),
            ("info,", false),
            ("=debug", false),
            ("storage_node", false),
            ("storage_node=", false),
            ("storage_node=loud", false),
            ("a=b=info", false),
            ("[span{field=1}]=debug", false),
            ("info\n", false),
            (long.as_str(), false),
        ];
        for (text, good) in cases {
            assert_eq!(text.parse::<LogLevel>().is_ok(), good, "{text}");
        }
        let filter = "info,a::b=debug".parse::<LogLevel>().unwrap().filter();
        assert_eq!(filter.to_string(), "a::b=debug,info");
    }
}
