//! OpenTelemetry's environment variables. A process often inherits them from an application, for
//! whose exporter they were written. So none of them may stop it.

use http::Uri;

use crate::limits::{SPAN_QUEUE, SPAN_QUEUE_MAX};

const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

/// Variables that turn traces off, each with the value that does it.
const SWITCHES: [(&str, &str); 2] =
    [("OTEL_SDK_DISABLED", "true"), ("OTEL_TRACES_EXPORTER", "none")];

/// Where spans are sent, and how many of them may wait.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Export {
    pub(super) url: String,
    pub(super) queue_size: usize,
}

/// The export that the setting `otlp_endpoint` and the variables ask for, if any.
///
/// Fails with the reason if the variable has no usable address.
pub(super) fn export(
    otlp_endpoint: &str,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<Export>, String> {
    let is_set = |name, to| variable(name).is_some_and(|it| it.trim().eq_ignore_ascii_case(to));
    let endpoint = match otlp_endpoint {
        "" => variable(ENDPOINT).unwrap_or_default(),
        setting => setting.to_owned(),
    };
    if endpoint.is_empty() || SWITCHES.into_iter().any(|(name, off)| is_set(name, off)) {
        return Ok(None);
    }
    // The reason leaves out the value, which may contain a password.
    let url = traces_url(&endpoint).map_err(|reason| format!("{ENDPOINT} {reason}"))?;
    let asked = variable("OTEL_BSP_MAX_QUEUE_SIZE").and_then(|size| size.parse::<usize>().ok());
    let queue_size = asked.map_or(SPAN_QUEUE, |size| size.clamp(1, SPAN_QUEUE_MAX));
    Ok(Some(Export { url, queue_size }))
}

/// The URL at which the collector `endpoint` takes spans.
///
/// Fails with the reason if the exporter cannot use it.
pub(super) fn traces_url(endpoint: &str) -> Result<String, &'static str> {
    let url = format!("{}/v1/traces", endpoint.trim_end_matches('/'));
    if url.parse::<Uri>().is_ok_and(|uri| uri.scheme_str() == Some("http")) {
        return Ok(url);
    }
    Err("must be a URL such as http://collector:4318 (a local collector adds TLS)")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(setting: &str, variables: &[(&str, &str)]) -> Result<Option<Export>, String> {
        export(setting, |name| {
            variables.iter().find(|(it, _)| *it == name).map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn the_setting_comes_before_the_variable_and_a_switch_before_both() {
        let url = |setting, variables: &[_]| check(setting, variables).unwrap().map(|it| it.url);
        assert_eq!(url("", &[]), None);
        assert_eq!(url("", &[(ENDPOINT, "")]), None);
        assert_eq!(url("", &[(ENDPOINT, "http://a/")]).unwrap(), "http://a/v1/traces");
        assert_eq!(url("http://b", &[(ENDPOINT, "a:4317")]).unwrap(), "http://b/v1/traces");
        assert!(url("http://b", &[("OTEL_SDK_DISABLED", "false")]).is_some());
        assert_eq!(url("http://b", &[("OTEL_SDK_DISABLED", "TRUE")]), None);
        assert_eq!(url("", &[(ENDPOINT, "http://a"), ("OTEL_TRACES_EXPORTER", "none")]), None);
    }

    #[test]
    fn an_unusable_address_is_reported_by_its_variable() {
        for address in ["localhost:4317", "https://a", "http://a b", "http://", "unix:///run/a"] {
            let reason = check("", &[(ENDPOINT, address)]).unwrap_err();
            assert!(reason.starts_with(ENDPOINT), "{address}: {reason}");
        }
    }

    #[test]
    fn the_queue_has_a_usable_size() {
        for (asked, size) in [("x", SPAN_QUEUE), ("0", 1), ("99", 99), ("999999", SPAN_QUEUE_MAX)] {
            let export = check("http://a", &[("OTEL_BSP_MAX_QUEUE_SIZE", asked)]);
            assert_eq!(export.unwrap().unwrap().queue_size, size, "{asked}");
        }
    }
}
