//! The layers of settings, and the rules by which one overrides another.
//!
//! A value from the environment or a flag is text; it gets the type of the default at its key. Each
//! value is applied and checked by itself, so that a refusal names the one key that is wrong.

use std::fmt;
use std::net::Ipv6Addr;
use std::path::PathBuf;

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
    /// The file cannot be read.
    #[error("configuration file {}: {error}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The reason.
        error: std::io::Error,
    },
    /// The file is not TOML.
    #[error("configuration file {} line {line}: {message}", path.display())]
    Syntax {
        /// The file.
        path: PathBuf,
        /// Line of the mistake, from 1.
        line: usize,
        /// The problem.
        message: String,
    },
    /// A key is unknown, or its value does not fit.
    #[error("{key} (from {source_name}): {reason}")]
    Key {
        /// Dotted path.
        key: String,
        /// File, variable or flag.
        source_name: String,
        /// The problem.
        reason: String,
    },
    /// The settings as a whole make no sense.
    #[error("{0}")]
    Invalid(#[from] Invalid),
    /// The defaults are no TOML table, which is a bug.
    #[error("the defaults cannot be represented: {0}")]
    Defaults(String),
}

/// One setting from a flag.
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
    let defaults =
        Table::try_from(T::default()).map_err(|e| ConfigError::Defaults(e.to_string()))?;
    let mut layers = Layers { table: defaults };
    if let Some(path) = &sources.file {
        layers.lay_file::<T>(path)?;
    }
    for (name, value) in &sources.env {
        if let Some(key) = setting_of_variable(name, value) {
            layers.lay_text::<T>(&key, value, &format!("environment variable {name}"))?;
        }
    }
    for flag in &sources.flags {
        layers.lay_text::<T>(&flag.key, &flag.value, &flag.source)?;
    }
    for key in ADDRESSES {
        let value = match key.split_once('.') {
            Some((table, key)) => layers.table.get_mut(table).and_then(|table| table.get_mut(key)),
            None => layers.table.get_mut(key),
        };
        value.into_iter().for_each(add_brackets);
    }
    let settings: T = layers
        .table
        .try_into()
        .map_err(|e: toml::de::Error| ConfigError::Defaults(one_line(e.message())))?;
    settings.validate().map_err(|invalid| with_value(invalid, &settings))?;
    Ok(settings)
}

/// Adds the value of the refused setting, unless it is a secret.
fn with_value(invalid: Invalid, settings: &impl Serialize) -> Invalid {
    let shown = Table::try_from(settings).unwrap_or_default();
    match get(&shown, &invalid.key) {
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

/// The dotted path that an environment variable sets; `None` if it is not one of ours.
fn setting_of_variable(name: &str, value: &str) -> Option<String> {
    let rest = name.strip_prefix(ENV_PREFIX)?;
    if ENV_ALLOWED.contains(&name) || is_service_link(name, value) {
        return None;
    }
    Some(rest.to_ascii_lowercase().replace("__", "."))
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

struct Layers {
    table: Table,
}

impl Layers {
    fn lay_file<T: DeserializeOwned>(&mut self, path: &PathBuf) -> Result<(), ConfigError> {
        let text = std::fs::read_to_string(path)
            .map_err(|error| ConfigError::Read { path: path.clone(), error })?;
        let given: Table = toml::from_str(&text).map_err(|error| {
            let at = error.span().map_or(0, |span| span.start);
            let line = text.bytes().take(at).filter(|b| *b == b'\n').count() + 1;
            ConfigError::Syntax { path: path.clone(), line, message: one_line(error.message()) }
        })?;
        let source = format!("file {}", path.display());
        let mut whole = self.table.clone();
        merge(&mut whole, given.clone());
        let Err(error) = whole.clone().try_into::<T>() else {
            self.table = whole;
            return Ok(());
        };
        // Something in it is wrong: apply its values one by one to find out which.
        for (key, value) in leaves(&given) {
            let mut one = self.table.clone();
            let reason = match set(&mut one, &key, value) {
                Err(reason) => Some(reason),
                Ok(()) => one.try_into::<T>().err().map(|e| one_line(e.message())),
            };
            if let Some(reason) = reason {
                return Err(ConfigError::Key { key, source_name: source, reason });
            }
        }
        let reason = one_line(error.message());
        Err(ConfigError::Key { key: "settings".into(), source_name: source, reason })
    }

    fn lay_text<T: DeserializeOwned>(
        &mut self,
        key: &str,
        text: &str,
        source: &str,
    ) -> Result<(), ConfigError> {
        let fail = |reason: String| ConfigError::Key {
            key: key.to_owned(),
            source_name: source.to_owned(),
            reason,
        };
        let candidates = match get(&self.table, key) {
            Some(current) => vec![coerce(current, text).map_err(fail)?],
            None => guesses(text),
        };
        let mut first_reason = None;
        for value in candidates {
            let mut one = self.table.clone();
            set(&mut one, key, value).map_err(fail)?;
            match one.clone().try_into::<T>() {
                Ok(_) => {
                    self.table = one;
                    return Ok(());
                }
                Err(error) => {
                    first_reason.get_or_insert_with(|| one_line(error.message()));
                }
            }
        }
        Err(fail(first_reason.unwrap_or_else(|| "not a setting".to_owned())))
    }
}

/// Converts `text` to the type of `current`.
fn coerce(current: &Value, text: &str) -> Result<Value, String> {
    let wrong = |kind: &str| format!("expected {kind}; it is {text:?}");
    match current {
        Value::String(_) | Value::Datetime(_) => Ok(Value::String(text.to_owned())),
        Value::Boolean(_) => text.parse().map(Value::Boolean).map_err(|_| wrong("true or false")),
        Value::Integer(_) => text.parse().map(Value::Integer).map_err(|_| wrong("an integer")),
        Value::Float(_) => match text.parse::<f64>() {
            Ok(number) if number.is_finite() => Ok(Value::Float(number)),
            _ => Err(wrong("a number")),
        },
        Value::Array(items) => {
            let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
            let values: Result<Vec<Value>, String> = match items.first() {
                Some(sample) => parts.map(|part| coerce(sample, part)).collect(),
                None => Ok(parts.map(|part| Value::String(part.to_owned())).collect()),
            };
            values.map(Value::Array)
        }
        Value::Table(_) => {
            Err("expected a setting inside this table, not the table itself".to_owned())
        }
    }
}

/// The possible values of `text` if no default tells the type. The first that fits is taken.
fn guesses(text: &str) -> Vec<Value> {
    let mut values = vec![Value::String(text.to_owned())];
    values.extend(text.parse().ok().map(Value::Integer));
    values.extend(text.parse().ok().map(Value::Boolean));
    values.extend(text.parse().ok().filter(|n: &f64| n.is_finite()).map(Value::Float));
    let parts = text.split(',').map(|part| Value::String(part.trim().to_owned()));
    values.push(Value::Array(parts.collect()));
    values
}

fn get<'a>(table: &'a Table, key: &str) -> Option<&'a Value> {
    match key.split_once('.') {
        None => table.get(key),
        Some((head, rest)) => get(table.get(head)?.as_table()?, rest),
    }
}

fn set(table: &mut Table, key: &str, value: Value) -> Result<(), String> {
    match key.split_once('.') {
        None => {
            table.insert(key.to_owned(), value);
            Ok(())
        }
        Some((head, rest)) => {
            let inner = table.entry(head).or_insert_with(|| Value::Table(Table::new()));
            let inner = inner.as_table_mut().ok_or_else(|| format!("{head} is not a table"))?;
            set(inner, rest, value)
        }
    }
}

fn merge(base: &mut Table, over: Table) {
    for (key, value) in over {
        match (base.get_mut(&key), value) {
            (Some(Value::Table(inner)), Value::Table(over)) => merge(inner, over),
            (_, value) => {
                base.insert(key, value);
            }
        }
    }
}

/// Every value of a table that is not itself a table, with its dotted path.
fn leaves(table: &Table) -> Vec<(String, Value)> {
    let mut found = Vec::new();
    for (key, value) in table {
        match value {
            Value::Table(inner) if !inner.is_empty() => {
                let below = leaves(inner).into_iter();
                found.extend(below.map(|(path, value)| (format!("{key}.{path}"), value)));
            }
            other => found.push((key.clone(), other.clone())),
        }
    }
    found
}

/// Joins the lines of a message: serde's may have several, ours have one.
fn one_line(message: impl fmt::Display) -> String {
    message.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}
