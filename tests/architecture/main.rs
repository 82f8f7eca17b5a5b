//! The architecture of the workspace: dependencies go one way, and the core stays pure.
//!
//! The tests read `cargo metadata` of the checkout, so they notice a dependency added in a manifest
//! at once.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;

/// Permitted dependencies of each crate of the workspace on other crates.
const ARROWS: &[(&str, &[&str])] = &[
    ("dynamo-core", &[]),
    ("dynamo-core-tests", &[]),
    ("simulation", &["dynamo-core"]),
    ("service-kit", &["dynamo-core"]),
    ("atoll-client", &["dynamo-core"]),
    ("membership-svc", &["dynamo-core", "service-kit"]),
    ("storage-node", &["dynamo-core", "service-kit"]),
    ("request-router", &["dynamo-core", "service-kit"]),
    ("anti-entropy-worker", &["dynamo-core", "service-kit"]),
    ("test-support", &["dynamo-core", "service-kit"]),
    ("bench", &["dynamo-core", "atoll-client"]),
    ("atoll-cli", &["*"]),
    ("tests", &["*"]),
];

/// Permitted dependencies of the core: values, hashes and encodings. It has no runtime, clock,
/// entropy, file or socket.
const CORE_DEPENDENCIES: &[&str] = &[
    "base64",
    "bytes",
    "crc32c",
    "hkdf",
    "hmac",
    "md-5",
    "memchr",
    "percent-encoding",
    "serde",
    "serde_json",
    "sha2",
    "subtle",
    "thiserror",
    "uuid",
    "xxhash-rust",
];

/// Chapters of the core, the lowest first. The modules beside them are below all chapters.
const CHAPTERS: &[&str] = &[
    "wire",
    "ring",
    "versions",
    "membership",
    "requests",
    "repair",
    "regions",
    "replica",
    "operators",
];

/// Layers of the core's `versions`, the lowest first. A module imports only from lower layers.
const VERSION_LAYERS: &[&str] = &[
    "clock",
    "record",
    "crdt",
    "lww",
    "claims",
    "idempotency",
    "apply",
    "messages",
    "client_view",
    "conditions",
    "name_state",
    "mod",
];

/// Floors of the kit, the lowest first. A module imports only from lower floors.
const KIT_FLOORS: &[&[&str]] = &[
    &["allocator", "limits"],
    &["readiness", "rng", "shutdown", "text", "time"],
    &["config", "expiry", "process"],
    &["metrics", "window"],
    // A macro of `disk`, which is exported at the root.
    &["forward_locks", "run_error"],
    &["disk"],
    &["tls"],
    &["audit", "kubernetes", "pipe", "telemetry"],
    &["http"],
    &["auth"],
    &["bulk_deletes", "peer"],
    &["ring_watch"],
    &["launch"],
    &["lib"],
];

/// The parts of `cargo metadata` that these tests read.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    /// `None` for a normal one.
    kind: Option<String>,
    optional: bool,
}

/// Standard output of a `cargo` command for the checkout.
fn cargo(args: &[&str]) -> Vec<u8> {
    let output = Command::new(env!("CARGO"))
        .args(args)
        .arg("--manifest-path")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../Cargo.toml"))
        .output()
        .expect("cargo starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

fn workspace() -> Metadata {
    let metadata = cargo(&["metadata", "--no-deps", "--format-version", "1"]);
    serde_json::from_slice(&metadata).expect("cargo metadata of the workspace")
}

/// Normal dependencies of every package, without optional ones.
fn dependencies(metadata: &Metadata) -> BTreeMap<String, BTreeSet<String>> {
    let normal = |package: &Package| {
        let normal = package.dependencies.iter().filter(|d| d.kind.is_none() && !d.optional);
        normal.map(|d| d.name.clone()).collect()
    };
    metadata.packages.iter().map(|p| (p.name.clone(), normal(p))).collect()
}

#[test]
fn crates_depend_only_on_permitted_crates() {
    let dependencies = dependencies(&workspace());
    let rules: BTreeMap<_, _> = ARROWS.iter().copied().collect();
    let mut wrong = Vec::new();
    for (package, needs) in &dependencies {
        let Some(allowed) = rules.get(package.as_str()) else {
            wrong.push(format!("{package} has no rule"));
            continue;
        };
        for need in needs.iter().filter(|need| dependencies.contains_key(*need)) {
            if !allowed.contains(&need.as_str()) && !allowed.contains(&"*") {
                wrong.push(format!("{package} -> {need}"));
            }
        }
    }
    for package in rules.keys().filter(|name| !dependencies.contains_key(**name)) {
        wrong.push(format!("{package} is gone"));
    }
    assert!(wrong.is_empty(), "dependencies against the arrows: {wrong:?}");
}

#[test]
fn the_core_has_only_permitted_dependencies() {
    let dependencies = dependencies(&workspace());
    let core = dependencies.get("dynamo-core").expect("dynamo-core is a member");
    let foreign: Vec<_> =
        core.iter().filter(|name| !CORE_DEPENDENCIES.contains(&name.as_str())).collect();
    assert!(foreign.is_empty(), "not on the core's allow-list: {foreign:?}");
}

#[test]
fn chapters_of_the_core_import_only_lower_ones() {
    let core = Path::new(env!("CARGO_MANIFEST_DIR")).join("../dynamo-core/src");
    let height = |module: &str| CHAPTERS.iter().position(|c| *c == module).map_or(0, |n| n + 1);
    let mut wrong = Vec::new();
    let mut seen = 0;
    for entry in std::fs::read_dir(core).expect("a source folder") {
        let path = entry.expect("a folder entry").path();
        let name = path.file_stem().and_then(|stem| stem.to_str()).expect("a name").to_owned();
        assert!(!path.is_dir() || name == "limits" || height(&name) > 0, "{name} is no chapter");
        for module in imports(&path) {
            seen += 1;
            if height(&module) > height(&name) {
                wrong.push(format!("{name} imports {module}"));
            }
        }
    }
    assert!(seen > 50, "only {seen} imports were found");
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn layers_of_versions_import_only_lower_ones() {
    let versions = Path::new(env!("CARGO_MANIFEST_DIR")).join("../dynamo-core/src/versions");
    let height = |name: &str| {
        let height = VERSION_LAYERS.iter().position(|layer| *layer == name);
        height.unwrap_or_else(|| panic!("{name:?} is no layer"))
    };
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for entry in std::fs::read_dir(versions).expect("a source folder") {
        let path = entry.expect("a folder entry").path();
        let name = path.file_stem().and_then(|stem| stem.to_str()).expect("a name").to_owned();
        let code = product_code(&path);
        assert!(!code.contains("super::super::"), "{name} hides an import");
        for layer in named_after(&code, "crate::versions::") {
            seen += 1;
            if height(&layer) > height(&name) {
                wrong.push(format!("{name} imports {layer}"));
            }
        }
    }
    assert!(seen > 20, "only {seen} imports were found");
    assert!(wrong.is_empty(), "{wrong:?}");
}

/// The source of a file or folder, without its tests.
fn product_code(path: &Path) -> String {
    if path.file_stem().is_some_and(|stem| stem == "tests") {
        return String::new();
    }
    if path.is_dir() {
        let entries = std::fs::read_dir(path).expect("a source folder");
        return entries.map(|entry| product_code(&entry.expect("a folder entry").path())).collect();
    }
    let source = std::fs::read_to_string(path).expect("a source file");
    source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().to_owned()
}

#[test]
fn modules_of_the_kit_import_only_from_lower_floors() {
    let kit = Path::new(env!("CARGO_MANIFEST_DIR")).join("../service-kit/src");
    let floor = |module: &str| {
        let floor = KIT_FLOORS.iter().position(|floor| floor.contains(&module));
        floor.unwrap_or_else(|| panic!("{module:?} is on no floor"))
    };
    let mut wrong = Vec::new();
    let mut seen = 0;
    for entry in std::fs::read_dir(kit).expect("a source folder") {
        let path = entry.expect("a folder entry").path();
        let name = path.file_stem().and_then(|stem| stem.to_str()).expect("a name").to_owned();
        let own = floor(&name);
        for module in imports(&path).into_iter().filter(|module| *module != name) {
            seen += 1;
            if floor(&module) >= own {
                wrong.push(format!("{name} imports {module}"));
            }
        }
    }
    assert!(seen > 50, "only {seen} imports were found");
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn the_engine_of_a_storage_node_imports_no_records() {
    let engine = Path::new(env!("CARGO_MANIFEST_DIR")).join("../storage-node/src/engine");
    let imported = imports(&engine);
    assert!(imported.contains("limits"), "{imported:?}");
    assert!(!imported.contains("store"), "the engine imports from the store above it");
}

/// The top modules of its crate that a file or folder imports.
fn imports(path: &Path) -> BTreeSet<String> {
    let mut sources = String::new();
    if path.is_dir() {
        read_sources(path, &mut sources);
    } else {
        sources = std::fs::read_to_string(path).expect("a source file");
    }
    // A macro's paths are imported by its user.
    named_after(&sources.replace("$crate::", ""), "crate::")
}

/// The identifiers that follow `prefix` in code.
fn named_after(sources: &str, prefix: &str) -> BTreeSet<String> {
    let code = sources.lines().filter(|line| !line.trim_start().starts_with("//"));
    code.flat_map(|line| line.split(prefix).skip(1))
        .map(|rest| rest.split(|c: char| !c.is_alphanumeric() && c != '_').next())
        .map(|module| module.unwrap_or_default().to_owned())
        .collect()
}

#[test]
fn every_crate_takes_the_workspace_lints() {
    for package in workspace().packages {
        let manifest = std::fs::read_to_string(&package.manifest_path).expect("a manifest");
        assert!(
            manifest.contains("[lints]\nworkspace = true"),
            "{} does not take the workspace lints",
            package.name
        );
    }
}

/// Tests that the tests and `atoll` use each crate with the same features. Otherwise it is compiled
/// twice, with all that depends on it.
#[test]
fn tests_and_binary_use_the_same_features() {
    let features = |of: &[&str], edges| -> BTreeSet<String> {
        let plain = ["tree", "--edges", edges, "--prefix", "none", "--no-dedupe", "--format"];
        let tree = cargo(&[&plain[..], &["{p} {f}"], of].concat());
        String::from_utf8_lossy(&tree).lines().map(str::to_owned).collect()
    };
    let run = features(&["--package", "atoll-cli"], "normal,no-proc-macro");
    let test = features(&["--workspace"], "normal,dev,no-proc-macro");
    let alone: Vec<_> = run.difference(&test).collect();
    assert!(run.len() > 100, "{run:?}");
    assert!(alone.is_empty(), "compiled for `cargo run` alone: {alone:?}");
}

#[test]
fn the_core_has_no_hidden_inputs() {
    let banned = [
        "Instant::now",
        "SystemTime",
        "std::fs",
        "TcpStream",
        "TcpListener",
        "UdpSocket",
        "thread::",
        "HashMap",
    ];
    let mut sources = String::new();
    read_sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../dynamo-core/src"), &mut sources);
    for word in banned {
        let used = sources
            .lines()
            .map(str::trim_start)
            .find(|line| !line.starts_with("//") && line.contains(word));
        assert!(used.is_none(), "dynamo-core mentions {word}: {used:?}");
    }
}

fn read_sources(folder: &Path, into: &mut String) {
    for entry in std::fs::read_dir(folder).expect("a source folder") {
        let path = entry.expect("a folder entry").path();
        if path.is_dir() {
            read_sources(&path, into);
        } else if path.extension().is_some_and(|e| e == "rs") {
            into.push_str(&std::fs::read_to_string(&path).expect("a source file"));
        }
    }
}
