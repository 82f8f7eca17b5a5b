//! Tables of inputs on several layers, and the expected settings.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::*;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Settings {
    listen: String,
    workers: u16,
    ratio: f64,
    on: bool,
    seeds: Vec<String>,
    cap: Option<u64>,
    file: Option<PathBuf>,
    key: Secret,
    inner: Inner,
    regions: BTreeMap<String, Region>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Region {
    routers: Vec<String>,
    merges: bool,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Inner {
    level: String,
    depth: u8,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:1".into(),
            workers: 2,
            ratio: 0.01,
            on: false,
            seeds: Vec::new(),
            cap: None,
            file: None,
            key: Secret::default(),
            inner: Inner::default(),
            regions: BTreeMap::new(),
        }
    }
}

impl Validate for Settings {
    fn validate(&self) -> Result<(), Invalid> {
        if self.workers == 0 {
            return Err(Invalid::new("workers", "must be at least 1"));
        }
        if self.workers == 9 {
            return Err(Invalid::new("key", "is too short"));
        }
        Ok(())
    }
}

fn load_from(file: &str, env: &[(&str, &str)], flags: &[(&str, &str)]) -> Result<Settings, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("atoll.toml");
    std::fs::write(&path, file).unwrap();
    let sources = Sources {
        file: Some(path),
        env: env.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
        flags: flags.iter().map(|(k, v)| Override::new(*k, *v)).collect(),
    };
    load(&sources).map_err(|error| error.to_string())
}

#[test]
fn later_layers_win() {
    let got = load_from(
        "listen = 'file'\nworkers = 3\nratio = 0.5\n[inner]\nlevel = 'file'\ndepth = 7",
        &[
            ("ATOLL_WORKERS", "4"),
            ("ATOLL_INNER__LEVEL", "env"),
            ("ATOLL_SEEDS", "a, b"),
            ("ATOLL_CAP", "9"),
            ("ATOLL_FILE", "12"),
            ("ATOLL_CONFIG", "ignored"),
            ("ATOLL_LOG", "debug"),
            ("PATH", "/bin"),
            ("ATOLL_ROUTER_SERVICE_HOST", "10.0.0.1"),
            ("ATOLL_ROUTER_PORT", "tcp://10.0.0.1:7700"),
            ("ATOLL_ROUTER_PORT_7700_TCP_PROTO", "tcp"),
            ("ATOLL_SERVICE_HOST", "10.0.0.1"),
            ("ATOLL_SERVICE_PORT_CLIENT", "7700"),
            ("ATOLL_PORT", "tcp://10.0.0.1:7700"),
            ("ATOLL_PORT_7700_TCP", "tcp://10.0.0.1:7700"),
            ("ATOLL_PORT_7700_TCP_PORT", "7700"),
            ("ATOLL_LOG_PORT", "udp://10.0.0.1:514"),
            ("ATOLL_LOG_PORT_514_UDP_ADDR", "10.0.0.1"),
        ],
        &[("workers", "5"), ("on", "true"), ("inner.level", "flag")],
    );
    let expected = Settings {
        listen: "file".into(),
        workers: 5,
        ratio: 0.5,
        on: true,
        seeds: vec!["a".into(), "b".into()],
        cap: Some(9),
        file: Some("12".into()),
        key: Secret::default(),
        inner: Inner { level: "flag".into(), depth: 7 },
        regions: BTreeMap::new(),
    };
    assert_eq!(got, Ok(expected));
}

#[test]
fn refusals_are_one_line_with_key_and_source() {
    type Case<'a> = (&'a str, &'a [(&'a str, &'a str)], &'a [(&'a str, &'a str)], [&'a str; 2]);
    let cases: [Case<'_>; 21] = [
        ("lisen = 'x'", &[], &[], ["lisen (from file", "unknown field"]),
        ("workers = 'x'", &[], &[], ["workers (from file", "invalid type"]),
        ("workers = 70000", &[], &[], ["workers (from file", "range"]),
        ("[inner]\nlevl = 'x'", &[], &[], ["inner.levl (from file", "unknown field"]),
        ("inner = 3", &[], &[], ["inner (from file", "invalid type"]),
        ("a = = b", &[], &[], ["atoll.toml: line 1", ""]),
        ("\n\nworkers = 1\nworkers = 2", &[], &[], ["line 4", "duplicate"]),
        ("", &[("ATOLL_LISEN", "x")], &[], ["variable ATOLL_LISEN", "unknown field"]),
        ("", &[("ATOLL_WORKERS", "many")], &[], ["variable ATOLL_WORKERS", "an integer"]),
        ("", &[("ATOLL_ON", "yes")], &[], ["variable ATOLL_ON", "true or false"]),
        ("", &[("ATOLL_RATIO", "NaN")], &[], ["variable ATOLL_RATIO", "a number"]),
        ("", &[("ATOLL_INNER", "x")], &[], ["variable ATOLL_INNER", "table"]),
        ("", &[], &[("cap", "lots")], ["cap (from flag --cap)", "invalid type"]),
        ("workers = 1.5", &[], &[], ["workers (from file", "an integer"]),
        ("listen = 1.10", &[], &[], ["listen (from file", "expected a string"]),
        ("", &[("ATOLL_WORKERS", "off")], &[], ["variable ATOLL_WORKERS", "an integer"]),
        ("", &[("ATOLL_WORKERS", "70000")], &[], ["variable ATOLL_WORKERS", "integer `70000`"]),
        ("", &[("ATOLL_", "x")], &[], ["variable ATOLL_", "not the name"]),
        ("", &[], &[("listen.port", "1")], ["listen.port (from flag", "expected a string"]),
        ("", &[], &[("seeds[0]", "a")], ["seeds[0] (from flag", "part of a list"]),
        ("", &[], &[("workers", "0")], ["workers", "at least 1"]),
    ];
    for (file, env, flags, wanted) in cases {
        let error = load_from(file, env, flags).unwrap_err();
        for part in wanted {
            assert!(error.contains(part), "{part:?} missing in {error:?}");
        }
        assert!(!error.contains('\n'), "{error:?}");
    }
}

#[test]
fn text_gets_the_type_of_its_setting() {
    for text in ["007", "1.10", "true", "a, b", ""] {
        let settings = load_from("", &[("ATOLL_LISTEN", text)], &[("key", text)]).unwrap();
        assert_eq!((settings.listen.as_str(), settings.key.expose()), (text, text.as_bytes()));
    }
    assert_eq!(load_from("", &[], &[("ratio", "1")]).unwrap().ratio.to_string(), "1");
    for (text, seeds) in [("007", &["007"][..]), ("", &[]), ("b, c,", &["b", "c"])] {
        let settings = load_from("seeds = ['a', 'z', 'y']", &[], &[("seeds", text)]).unwrap();
        assert_eq!(settings.seeds, seeds);
    }
}

#[test]
fn a_table_without_defaults_is_layered_too() {
    let file = "[regions.'EU.west']\nrouters = ['a']\n[regions.us]\nrouters = ['b']";
    let env = [("ATOLL_REGIONS__US__MERGES", "true")];
    let settings = load_from(file, &env, &[("regions.ap-1.routers", "c,d")]).unwrap();
    let region = |routers: &[&str], merges| Region {
        routers: routers.iter().map(ToString::to_string).collect(),
        merges,
    };
    assert_eq!(settings.regions["EU.west"], region(&["a"], false));
    assert_eq!(settings.regions["us"], region(&["b"], true));
    assert_eq!(settings.regions["ap-1"], region(&["c", "d"], false));
}

#[test]
fn a_wrong_value_is_shown() {
    let refused = |key, value| load_from("", &[], &[(key, value)]).unwrap_err();
    assert_eq!(refused("workers", "0"), "workers: must be at least 1; it is 0");
    assert!(
        refused("workers", "4 # cores")
            .ends_with("\"4 # cores\", expected an integer in the setting's range")
    );
    let secret = load_from("", &[], &[("workers", "9"), ("key", "hunter2")]).unwrap_err();
    assert_eq!(secret, "key: is too short");
}

#[test]
fn an_ipv6_address_needs_no_brackets() {
    let flags = [("listen", ":::7700"), ("seeds", "fd00::1:7720,[fd00::2]:7720,fd00::1:2,a:7720")];
    let settings = load_from("", &[], &flags).unwrap();
    assert_eq!(settings.listen, "[::]:7700");
    assert_eq!(settings.seeds, ["[fd00::1]:7720", "[fd00::2]:7720", "fd00::1:2", "a:7720"]);
}

#[test]
fn a_file_may_have_a_byte_order_mark() {
    assert_eq!(load_from("\u{feff}workers = 3\r\n\r\n", &[], &[]).unwrap().workers, 3);
}

#[test]
fn a_missing_file_and_a_bad_set_are_refused() {
    let sources = Sources { file: Some("/nonexistent/atoll.toml".into()), ..Sources::default() };
    assert!(load::<Settings>(&sources).unwrap_err().to_string().contains("/nonexistent"));
    assert!(Override::parse_set("novalue").is_err());
    let flag = Override::parse_set("inner.level=c=d").unwrap();
    let sources = Sources { flags: vec![flag], ..Sources::default() };
    assert_eq!(load::<Settings>(&sources).unwrap().inner.level, "c=d");
}

#[test]
fn secrets_are_shown_nowhere() {
    let settings = load_from("key = 'hunter2hunter2'", &[], &[]).unwrap();
    assert_eq!(settings.key.expose(), b"hunter2hunter2");
    let shown = format!("{settings:?} {}", print_effective(&settings).unwrap());
    assert!(!shown.contains("hunter2"), "{shown}");
    assert!(shown.contains("<redacted>"), "{shown}");
    let error = load_from("key = 123456789", &[], &[]).unwrap_err();
    assert!(error.contains("key (from file") && !error.contains("123456789"), "{error}");
    let error = load_from("key = hunter2", &[], &[]).unwrap_err();
    assert!(error.contains("line 1") && !error.contains("hunter2"), "{error}");
}

#[test]
fn secret_files_must_be_private() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key");
    let resolve = |inline: &str| Secret::resolve(&Secret::new(inline), Some(&path), "key");
    assert_eq!(resolve("").unwrap_err().key, "key_file");
    std::fs::write(&path, "sesame\n").unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o660)).unwrap();
    assert!(resolve("").unwrap_err().reason.contains("chmod 600"));
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
    assert_eq!(resolve("").unwrap().expose(), b"sesame");
    std::fs::write(&path, "\u{feff}sesame\n\n").unwrap();
    assert_eq!(resolve("").unwrap().expose(), "\u{feff}sesame\n".as_bytes(), "as released");
    assert!(resolve("both").unwrap_err().reason.contains("not both"));
    std::fs::write(&path, "\n").unwrap();
    assert!(resolve("").unwrap_err().reason.contains("empty"));
}

#[test]
fn shared_checks_name_the_setting_and_its_range() {
    assert_eq!(checks::within("a.b", 3, 1..=3), Ok(()));
    let refused = checks::within("a.b", 4, 1..=3).unwrap_err().to_string();
    assert_eq!(refused, "a.b: must be 1 to 3");
    for good in ["localhost:1", "10.0.0.1:7720", "[::1]:65535", "agent-0.agents.svc:7720"] {
        assert_eq!(checks::host_port("peer", good), Ok(()), "{good}");
    }
    for bad in
        ["", "host", "host:", ":1", "host:0", "host:65536", "http://host:1", "a b:1", "::1:1"]
    {
        assert_eq!(checks::host_port("peer", bad).unwrap_err().key, "peer", "{bad}");
    }
    assert_eq!(checks::directory("dir", std::path::Path::new("not/there/yet")), Ok(()));
    assert_eq!(checks::directory("dir", std::path::Path::new("")).unwrap_err().key, "dir");
}
