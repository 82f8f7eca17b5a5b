//! The client that commands use.

use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use atoll_client::Client;

use crate::dev::here::{self, Here};
use crate::exit;
use crate::global::Global;
use crate::output::Failure;
use crate::text::read_text;

/// The router of this host, on its default port.
const ENDPOINT_DEFAULT: &str = "http://127.0.0.1:7700";

/// The defaults on a host that `atoll prepare` has set up.
const HOST_SETTINGS: &str = "/etc/atoll/client.env";

/// Maximum bytes of a file with an API key. A key has less than a hundred.
const KEY_FILE_BYTES_MAX: u64 = 4096;

/// The options, with the key from `--api-key-file` as the API key.
///
/// Fails if the file cannot be read, or has no key.
pub(crate) fn with_key(global: Global) -> Result<Global, Failure> {
    let Some(file) = &global.api_key_file else { return Ok(global) };
    Ok(Global { api_key: Some(key_of("--api-key-file", file)?), ..global })
}

/// The options, with the system's bundle as the CA file if `--system-ca` asks for that.
pub(crate) fn with_system_ca(global: Global) -> Result<Global, Failure> {
    if !global.system_ca || global.ca.is_some() {
        return Ok(global);
    }
    let missing =
        "--system-ca: no bundle of CAs was found: install ca-certificates, or set SSL_CERT_FILE";
    let file =
        openssl_probe::probe().cert_file.ok_or_else(|| Failure::new(exit::CONFIG, missing))?;
    Ok(Global { ca: Some(file), ..global })
}

/// The API key in the `file` that `option` names.
pub(crate) fn key_of(option: &str, file: &Path) -> Result<String, Failure> {
    let refused =
        |reason: &str| Failure::new(exit::USAGE, format!("{option}: {}: {reason}", file.display()));
    let text = read_key(file).map_err(|error| refused(&error.to_string()))?;
    match text.trim() {
        "" => Err(refused("is empty")),
        key => Ok(key.to_owned()),
    }
}

/// The options with endpoints. Fills in the defaults if none is named.
pub(crate) fn with_endpoints(global: &Global) -> Global {
    let mut global = global.clone();
    if !global.endpoints.is_empty() {
        return global;
    }
    let Some(here) = here::running().or_else(of_host) else {
        global.endpoints = vec![ENDPOINT_DEFAULT.to_owned()];
        return global;
    };
    global.endpoints = here.endpoints;
    global.api_key = global.api_key.or(here.api_key);
    global.ca = global.ca.or(here.ca);
    global
}

/// The router of this host, with its admin key if the user may read that.
fn of_host() -> Option<Here> {
    let text = std::fs::File::open(HOST_SETTINGS).and_then(read_text).ok()?;
    let value = |name| variable(&text, name);
    Some(Here {
        endpoints: value("ATOLL_ENDPOINT")?.split(',').map(str::to_owned).collect(),
        api_key: value("ATOLL_API_KEY_FILE").and_then(|file| key_of("", Path::new(file)).ok()),
        ca: value("ATOLL_CA_FILE").map(Into::into),
    })
}

/// The last value that a file of shell variables gives to `name`, without its quotes.
fn variable<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = text.lines().rev().map(|line| line.trim().trim_start_matches("export "));
    let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix('='))?;
    let within = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    Some(within('"').or_else(|| within('\'')).unwrap_or(value))
}

fn read_key(file: &Path) -> io::Result<String> {
    let source: Box<dyn Read> = match file.to_str() {
        Some("-") => Box::new(io::stdin()),
        _ => Box::new(std::fs::File::open(file)?),
    };
    read_text(source.take(KEY_FILE_BYTES_MAX))
}

/// A client of the endpoints on the command line. Must be called within the runtime.
///
/// Fails if an endpoint is not a URL or the timeout is out of range.
pub(crate) fn client(global: &Global) -> Result<Client, Failure> {
    let mut builder = Client::builder()
        .endpoints(&global.endpoints)
        .start_at_first_endpoint()
        .mode(global.mode.into())
        .timeout(Duration::from_millis(global.timeout_ms));
    if let Some(key) = &global.api_key {
        builder = builder.api_key(key);
    }
    if let Some(file) = &global.ca {
        let pem = std::fs::File::open(file).and_then(read_text).map_err(|error| {
            Failure::new(exit::USAGE, format!("--ca: {}: {error}", file.display()))
        })?;
        builder = builder.ca_pem(pem);
    } else if global.endpoints.iter().any(|endpoint| endpoint.starts_with("https://")) {
        let reason = "https:// requires the routers' CA certificate: specify it with --ca, or use --system-ca";
        return Err(atoll_client::Error::Config(reason.to_owned()).into());
    }
    Ok(builder.build()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_may_be_quoted_and_exported() {
        for text in ["A=x", "A='x'\r\n", "export A=\"x\"", "A=old\nA=x\n#A=y\nAB=z"] {
            assert_eq!(variable(text, "A"), Some("x"), "{text}");
        }
    }
}
