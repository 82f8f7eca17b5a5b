//! Settings of a process: defaults < TOML file < `ATOLL_*` environment < flags. Unknown or invalid
//! settings are refused with one line that names the key and its source, and exit code
//! [`EXIT_CONFIG`]. A mistyped setting must not silently become the default.

pub mod checks;
mod layers;
mod secret;

pub use layers::{ConfigError, Override, Sources, load, print_effective};
pub use secret::Secret;
pub(crate) use secret::read_private;

/// Exit code of a process whose settings are refused (`EX_CONFIG` of sysexits.h).
pub const EXIT_CONFIG: u8 = 78;

/// A setting that has the right type and a wrong value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct Invalid {
    /// Dotted path of the setting.
    pub key: String,
    /// The problem, without the value if that is a secret.
    pub reason: String,
}

impl Invalid {
    /// The setting at `key` is wrong because of `reason`.
    pub fn new(key: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { key: key.into(), reason: reason.into() }
    }

    /// The same refusal, with the wrong value. That must be no secret.
    pub fn with_value(self, value: impl std::fmt::Debug) -> Self {
        Self { reason: format!("{}; it is {value:?}", self.reason), ..self }
    }
}

/// Settings that check which of their values are valid together.
pub trait Validate {
    /// Checks ranges and combinations.
    fn validate(&self) -> Result<(), Invalid>;
}

/// Tells whether callers are authenticated, and names the setting that decides it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Protection {
    /// The setting.
    pub setting: &'static str,
    /// True if they are; `None` if it is not set, and only this host may connect.
    pub on: Option<bool>,
}

#[cfg(test)]
mod tests;
