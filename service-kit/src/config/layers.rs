//! The sources of settings. The `config` crate lays each one over the earlier ones.
//!
//! The result is checked after every layer, so that a refusal names its source. `toml` checks the
//! types, because `config` converts between them: it would take `off` for 0, and 1.5 for 2.

use std::fmt;
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use config::builder::DefaultState;
use config::{Config, ConfigBuilder, File, FileFormat};
use serde::Serialize;
use serde::de::DeserializeOwned;
use toml::{Table, Value};

use super::secret::REDACTED;
use super::{Invalid, Validate};

/// Prefix of the environment variables that are settings.
const ENV_PREFIX: &str = "ATOLL_";

/// Variables with the prefix that are no settings. The configuration file and the log filter apply
/// before there are settings. The others belong to the command line, which runs services too.
const ENV_ALLOWED: [&str; 8] = [
    "ATOLL_API_KEY",
    "ATOLL_API_KEY_FILE",
    "ATOLL_BACKUP_KEY_FILE",
    "ATOLL_CA_FILE",
    "ATOLL_CONFIG",
    "ATOLL_ENDPOINT",
    "ATOLL_LOG",
    "ATOLL_TIMEOUT_MS",
];

/// Settings that are addresses, or tables or lists of them.
const ADDRESSES: [&str; 7] =
    ["listen", "metrics_listen", "membership", "storage", "seeds", "advertise", "redis.listen"];

/// Settings that are refused: one line, naming the key and its source.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read, or is not TOML.
    #[error("configuration file {}: {reason}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The problem.
        reason: String,
    },
    /// A key is unknown, or its value does not fit.
    #[error("{} (from {source_name}): {}", invalid.key, invalid.reason)]
    Key {
        /// The key and its problem.
        invalid: Invalid,
        /// File, variable or flag.
        source_name: String,
    },
    /// The settings as a whole make no sense.
    #[error("{0}")]
    Invalid(#[from] Invalid),
    /// The defaults are no TOML table, which is a bug.
    #[error("the defaults cannot be represented: {0}")]
    Defaults(String),
}

/// One setting from a flag or an environment variable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Override {
    key: String,
    value: String,
    source: String,
}

impl Override {
    /// Sets `key` (a dotted path) to `value`. The source is the flag named like the key.
    pub fn new(key: impl Into<String>, value: impl Into<String>) -> Self {
        let key = key.into();
        let source = format!("flag --{}", key.replace(['_', '.'], "-"));
        Self { key, value: value.into(), source }
    }

    /// Parses the `key=value` of `--set`.
    ///
    /// Fails if there is no `=`.
    pub fn parse_set(text: &str) -> Result<Self, Invalid> {
        let (key, value) =
            text.split_once('=').ok_or_else(|| Invalid::new("--set", "expected key=value"))?;
        Ok(Self { key: key.into(), value: value.into(), source: "flag --set".into() })
    }

    /// The setting of an environment variable; `None` if it is not one of ours.
    fn of_variable(name: &str, value: &str) -> Option<Self> {
        let key = name.strip_prefix(ENV_PREFIX)?.to_ascii_lowercase().replace("__", ".");
        let source = format!("environment variable {name}");
        let is_setting = !ENV_ALLOWED.contains(&name) && !is_service_link(name, value);
        is_setting.then(|| Self { key, value: value.into(), source })
    }

    /// Lays the value over `below`, with the type that its setting has in `T`.
    fn lay_over<T: DeserializeOwned>(&self, below: &Config) -> Result<Config, ConfigError> {
        let refused = |reason: String| ConfigError::Key {
            invalid: Invalid::new(&self.key, reason),
            source_name: self.source.clone(),
        };
        if below.get_table(&self.key).is_ok() || self.key.contains('[') {
            return Err(refused("expected one setting, not a table or a part of a list".into()));
        }
        let mut reason = String::new();
        for value in readings(&self.value) {
            let layers = Config::builder().add_source(below.clone()).set_override(&self.key, value);
            let layers = layers.and_then(ConfigBuilder::<DefaultState>::build);
            let layers = layers.map_err(|_| refused("not the name of a setting".into()))?;
            match typed::<T>(&layers) {
                Ok(_) => return Ok(layers),
                Err(invalid) => reason = invalid.reason,
            }
        }
        Err(refused(reason))
    }
}

/// The sources of settings besides the defaults.
#[derive(Debug, Clone, Default)]
pub struct Sources {
    /// The TOML file.
    pub file: Option<PathBuf>,
    /// The environment of the process. Variables without the prefix `ATOLL_` are ignored.
    pub env: Vec<(String, String)>,
    /// Flags; the last one wins.
    pub flags: Vec<Override>,
}

/// The settings that result from defaults and `sources`.
pub fn load<T>(sources: &Sources) -> Result<T, ConfigError>
where
    T: Serialize + DeserializeOwned + Default + Validate,
{
    let defaults = print_effective(&T::default())?;
    let mut layers = lay_toml(Config::default(), &defaults).map_err(ConfigError::Defaults)?;
    if let Some(path) = &sources.file {
        layers = lay_file::<T>(layers, path)?;
    }
    let env = sources.env.iter().filter_map(|(name, value)| Override::of_variable(name, value));
    for setting in env.chain(sources.flags.iter().cloned()) {
        layers = setting.lay_over::<T>(&layers)?;
    }
    let settings: T = typed(&layers)?;
    settings.validate().map_err(|invalid| with_value(invalid, &settings))?;
    Ok(settings)
}

fn lay_file<T: DeserializeOwned>(below: Config, path: &Path) -> Result<Config, ConfigError> {
    let unusable = |reason: String| ConfigError::File { path: path.to_owned(), reason };
    let text = std::fs::read_to_string(path).map_err(|error| unusable(error.to_string()))?;
    let layers = lay_toml(below, &text).map_err(unusable)?;
    let source_name = format!("file {}", path.display());
    typed::<T>(&layers).map_err(|invalid| ConfigError::Key { invalid, source_name })?;
    Ok(layers)
}

/// The error has the number of the wrong line, but not its text, which may contain a secret.
fn lay_toml(below: Config, text: &str) -> Result<Config, String> {
    text.parse::<Table>().map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        let line = text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1;
        format!("line {line}: {}", one_line(error.message()))
    })?;
    let file = File::from_str(text, FileFormat::Toml);
    Config::builder().add_source(below).add_source(file).build().map_err(one_line)
}

/// What the text of a variable or flag can mean. Its setting takes the first value that fits, so
/// the name `007` remains text. If none fits, the last one gives the reason.
fn readings(text: &str) -> impl Iterator<Item = config::Value> {
    let list: Vec<&str> = text.split(',').map(str::trim).filter(|it| !it.is_empty()).collect();
    let integer = text.parse::<i64>().ok().map(Into::into);
    let float = text.parse::<f64>().ok().filter(|it| it.is_finite()).map(Into::into);
    let boolean = text.parse::<bool>().ok().map(Into::into);
    [list.into(), text.into()].into_iter().chain(integer.or(float).or(boolean))
}

/// The settings in `layers`, or the key that does not fit.
fn typed<T: DeserializeOwned>(layers: &Config) -> Result<T, Invalid> {
    let table = layers.clone().try_deserialize::<Value>();
    let mut table = table.map_err(|error| Invalid::new("settings", one_line(error)))?;
    for key in ADDRESSES {
        let address = key.split('.').try_fold(&mut table, |table, name| table.get_mut(name));
        address.into_iter().for_each(add_brackets);
    }
    serde_path_to_error::deserialize(table)
        .map_err(|error| Invalid::new(error.path().to_string(), plainly(error.inner().message())))
}

/// The `message` of serde, with the expected type in the words of the manual.
fn plainly(message: &str) -> String {
    let message = one_line(message);
    let Some((found, expected)) = message.rsplit_once(", expected ") else { return message };
    let expected = match expected {
        "u8" | "u16" | "u32" | "u64" | "usize" | "i64" => "an integer in the setting's range",
        "f64" => "a number",
        "a boolean" => "true or false",
        _ if expected.starts_with("struct ") => "a table",
        _ => expected,
    };
    format!("{found}, expected {expected}")
}

/// Adds the value of the refused setting, unless it is a secret.
fn with_value(invalid: Invalid, settings: &impl Serialize) -> Invalid {
    let Ok(shown) = Value::try_from(settings) else { return invalid };
    match invalid.key.split('.').try_fold(&shown, |table, name| table.get(name)) {
        None | Some(Value::Table(_)) => invalid,
        Some(Value::String(text)) if text.is_empty() || text == REDACTED => invalid,
        Some(Value::String(text)) => invalid.with_value(text),
        Some(value) => invalid.with_value(format_args!("{}", one_line(value))),
    }
}

/// Turns `fd00::1:7700` into `[fd00::1]:7700`: units and scripts append ports to any address. A
/// last group below 1024 is taken for a part of an address that lacks its port, and stays refused.
fn add_brackets(value: &mut Value) {
    match value {
        Value::String(address) => {
            if let Some((host, port)) = address.rsplit_once(':')
                && host.parse::<Ipv6Addr>().is_ok()
                && port.parse::<u16>().is_ok_and(|port| port >= 1024)
            {
                *address = format!("[{host}]:{port}");
            }
        }
        Value::Array(items) => items.iter_mut().for_each(add_brackets),
        Value::Table(table) => table.iter_mut().for_each(|(_, value)| add_brackets(value)),
        _ => {}
    }
}

/// The settings as a TOML document; secrets are redacted by their type.
///
/// Fails if they cannot be represented, which is a bug.
pub fn print_effective<T: Serialize>(settings: &T) -> Result<String, ConfigError> {
    toml::to_string_pretty(settings).map_err(|e| ConfigError::Defaults(e.to_string()))
}

/// True for a variable with which Kubernetes describes a Service. Every pod gets them for all
/// Services of the namespace. A Service called `atoll` or `atoll-…` must not look like a setting.
fn is_service_link(name: &str, value: &str) -> bool {
    let is_address = || value.split_once("://").is_some_and(|(scheme, _)| is_protocol(scheme));
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.ends_with("_PORT") && is_address()
        || name.rsplit_once("_PORT_").is_some_and(|(_, port)| is_described_port(port))
}

/// True for `7700_TCP`, or that with one more word.
fn is_described_port(port: &str) -> bool {
    let mut words = port.split('_');
    let is_number = words.next().is_some_and(|number| number.parse::<u16>().is_ok());
    is_number && words.next().is_some_and(is_protocol)
}

fn is_protocol(word: &str) -> bool {
    ["tcp", "udp", "sctp"].iter().any(|protocol| word.eq_ignore_ascii_case(protocol))
}

/// Joins the lines of a message: serde's may have several, ours have one.
fn one_line(message: impl fmt::Display) -> String {
    message.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}
