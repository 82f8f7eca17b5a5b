//! Checks for settings that several services share. Each refusal names the setting.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::Path;

use dynamo_core::membership::cluster_view;

use super::Invalid;

/// Checks that a number is within its bounds.
///
/// Fails if `value` is outside of `range`; the refusal states the range.
pub fn within<T: PartialOrd + Display>(
    key: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<(), Invalid> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(Invalid::new(key, format!("must be {} to {}", range.start(), range.end())))
}

/// Checks the address of another process, `host:port`. A name is resolved when a connection is
/// made, so a name that does not resolve yet is valid.
///
/// Fails if it is no host name or IP address with a port.
pub fn host_port(key: &str, address: &str) -> Result<(), Invalid> {
    cluster_view::check_address(address).map_err(|_| Invalid::new(key, "expected host:port"))
}

/// Checks a directory that a process owns; it need not exist yet.
///
/// Fails if it is empty, which would mean the current directory.
pub fn directory(key: &str, path: &Path) -> Result<(), Invalid> {
    if path.as_os_str().is_empty() {
        return Err(Invalid::new(key, "must name a directory"));
    }
    Ok(())
}
