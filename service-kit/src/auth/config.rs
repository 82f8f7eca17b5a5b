//! The `[auth]` table: the authentication mode, and the path of the API keys.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::config::{Invalid, Protection, Validate};

/// The way in which clients authenticate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuthMode {
    /// No authentication: every client that connects may do everything.
    None,
    /// With API keys.
    Keys,
}

/// The settings. By default clients do not authenticate, and only this host may connect.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AuthConfig {
    /// `keys`, or `none` for a network that authenticates its clients itself.
    pub mode: Option<AuthMode>,
    /// The API key file, or a directory of such files.
    pub keys_file: Option<PathBuf>,
}

impl AuthConfig {
    /// The protection of a listener that other hosts can reach.
    pub fn protection(&self) -> Protection {
        Protection { setting: "auth.mode", on: self.mode.map(|mode| mode == AuthMode::Keys) }
    }
}

impl Validate for AuthConfig {
    fn validate(&self) -> Result<(), Invalid> {
        match (self.mode, &self.keys_file) {
            (Some(AuthMode::Keys), None) => {
                Err(Invalid::new("auth.keys_file", "is required if auth.mode is \"keys\""))
            }
            (Some(AuthMode::None) | None, Some(_)) => Err(Invalid::new(
                "auth.mode",
                "must be \"keys\" if auth.keys_file is set; otherwise the keys would protect \
                 nothing",
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keys_file_needs_the_mode_keys() {
        let file = || Some(PathBuf::from("keys.json"));
        let cases = [
            (None, None, None, None),
            (None, file(), Some("auth.mode"), None),
            (Some(AuthMode::None), None, None, Some(false)),
            (Some(AuthMode::None), file(), Some("auth.mode"), Some(false)),
            (Some(AuthMode::Keys), None, Some("auth.keys_file"), Some(true)),
            (Some(AuthMode::Keys), file(), None, Some(true)),
        ];
        for (mode, keys_file, refused, on) in cases {
            let config = AuthConfig { mode, keys_file };
            let key = config.validate().err().map(|invalid| invalid.key);
            assert_eq!(key.as_deref(), refused, "{config:?}");
            assert_eq!(config.protection().on, on, "{config:?}");
        }
    }
}
