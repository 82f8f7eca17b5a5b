//! `atoll bench`: the benchmark, with the options of the `bench` library.

use clap::Args;

use crate::connection::{client, with_endpoints};
use crate::exit;
use crate::global::{Global, RoutingMode};
use crate::output::{Done, Failure, Output};

/// Measures a running cluster: throughput, latency to p99.9, errors, CPU per operation.
#[derive(Debug, Args)]
pub struct Bench {
    #[command(flatten)]
    options: bench::Options,
}

impl Bench {
    /// Runs on a runtime of its own: the load generator uses every core it can get.
    pub(crate) fn run(self, mut global: Global, output: Output) -> Done {
        let options = self.options;
        let is_direct = global.mode != RoutingMode::Routed;
        if is_direct && !(options.read_query.is_empty() && options.write_query.is_empty()) {
            let message = "--read-query and --write-query require --mode routed; set bucket properties instead";
            return Err(Failure::new(exit::USAGE, message));
        }
        if !options.targets.is_empty() {
            let scheme = if global.ca.is_some() { "https://" } else { "http://" };
            let url = |target: &String| {
                format!("{}{target}", if target.contains("://") { "" } else { scheme })
            };
            global.endpoints = options.targets.iter().map(url).collect();
        }
        let global = with_endpoints(&global);
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let report = runtime.block_on(async {
            // Building the client also validates the URLs.
            let direct = is_direct.then_some(client(&global)?);
            let targets =
                global.endpoints.iter().map(|url| address(url)).collect::<Result<_, _>>()?;
            let (api_key, ca) = (global.api_key.clone(), global.ca.clone());
            let options = bench::Options { targets, api_key, ca, direct, ..options };
            bench::run(options)
                .await
                .map_err(|error| Failure::new(exit::FAILURE, error.to_string()))
        })?;
        if output.is_json() {
            output.document(&report)?;
        } else {
            output.line(report)?;
        }
        Ok(exit::OK)
    }
}

/// The `host:port` of a URL.
fn address(url: &str) -> Result<String, Failure> {
    let parsed = reqwest::Url::parse(url).ok().filter(|url| url.path() == "/");
    parsed
        .and_then(|url| Some(format!("{}:{}", url.host_str()?, url.port_or_known_default()?)))
        .ok_or_else(|| Failure::new(exit::USAGE, format!("{url}: expected a URL without a path")))
}
