//! Enforces which crates and tests may depend on which.

use super::files;
use kms_harness::scratch::Scratch;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

/// The allowed dependencies of each crate outside the server, as docs/internals/code-map.md shows them.
const ALLOWED: &[(&str, &[&str])] = &[
    ("kms-domain", &["kms-policy"]),
    ("kms-policy", &[]),
    ("kms-authz", &["kms-domain", "kms-policy"]),
    ("kms-crypto", &["kms-domain"]),
    ("kms-kmip", &["kms-crypto", "kms-domain"]),
    ("kms-pkcs11", &[]),
    ("kms-proto", &[]),
    ("kms-memory", &[]),
    ("kms-text", &[]),
    ("kms-version", &[]),
    ("kms-console", &[]),
    ("kms-diagnosis", &["kms-proto", "kms-text"]),
    ("kms-encoding", &["kms-domain", "kms-proto"]),
    ("kms-storage", &[]),
    ("kms-hsm", &[]),
    ("kms-client", &["kms-text"]),
    ("kms-xks", &["kms-client", "kms-text"]),
    ("kms-seal", &["kms-client", "kms-crypto", "kms-hsm", "kms-text"]),
    ("kms-backup", &["kms-crypto"]),
    ("kms-object-store", &["kms-client", "kms-text"]),
    ("kms-trail", &["kms-crypto", "kms-object-store"]),
    (
        "kms-raft",
        &["kms-domain", "kms-encoding", "kms-storage", "kms-proto"],
    ),
    (
        "kms-replication",
        &["kms-domain", "kms-crypto", "kms-kmip", "kms-raft", "kms-proto"],
    ),
    ("kms-kubernetes-plugin", &["kms-client", "kms-crypto"]),
    (
        "kms-setup",
        &["kms-object-store", "kms-proto", "kms-seal", "kms-text"],
    ),
    (
        "kms-cli",
        &[
            "kms-backup",
            "kms-object-store",
            "kms-client",
            "kms-console",
            "kms-diagnosis",
            "kms-kmip",
            "kms-kubernetes-plugin",
            "kms-pkcs11",
            "kms-proto",
            "kms-seal",
            "kms-setup",
            "kms-text",
            "kms-trail",
            "kms-version",
        ],
    ),
    (
        "kms-local-cluster",
        &["kms-client", "kms-domain", "kms-proto", "kms-setup", "kms-text"],
    ),
];

/// The server's crates. Each may use the listed ones and whatever those may use. All may use the crates in
/// [`ALLOWED`], except [`NOT_FOR_SERVER`].
const SERVER_LAYERS: &[(&str, &[&str])] = &[
    ("kms-platform", &[]),
    ("kms-transport", &["kms-platform"]),
    ("kms-keyring", &["kms-platform"]),
    ("kms-key-stores", &["kms-keyring"]),
    ("kms-service", &["kms-key-stores"]),
    ("kms-operations", &["kms-service"]),
    ("kms-iam", &["kms-service"]),
    ("kms-tasks", &["kms-service"]),
    ("kms-aws-api", &["kms-operations", "kms-iam", "kms-transport"]),
    ("kms-grpc-api", &["kms-operations", "kms-iam", "kms-transport"]),
    ("kms-xks-proxy", &["kms-service", "kms-transport"]),
    ("kms-kmip-api", &["kms-service"]),
    ("kms-admin", &["kms-diagnosis", "kms-tasks", "kms-transport"]),
    (
        "kms-server",
        &[
            "kms-aws-api",
            "kms-grpc-api",
            "kms-xks-proxy",
            "kms-kmip-api",
            "kms-admin",
            "kms-local-cluster",
        ],
    ),
];

/// The crates that the server may use only where [`SERVER_LAYERS`] says so.
const NOT_FOR_SERVER: &[&str] = &[
    "kms-cli",
    "kms-diagnosis",
    "kms-encoding",
    "kms-kubernetes-plugin",
    "kms-local-cluster",
    "kms-pkcs11",
    "kms-setup",
];

/// The most lines of Rust in one of the server's crates, without blank lines, comments and tests.
const LAYER_LINES_MAX: usize = 12_000;

/// The attributes that mark tests and their fixtures.
const TEST_ATTRIBUTES: [&str; 3] = [
    "#[cfg(test)]",
    r#"#[cfg(feature = "testing")]"#,
    r#"#[cfg(any(test, feature = "testing"))]"#,
];

/// Third-party crates that only the listed members may depend on.
const ONLY_IN: &[(&str, &[&str])] = &[
    ("openraft", &["kms-raft"]),
    ("object_store", &["kms-object-store"]),
    ("sled", &["kms-storage"]),
    ("redb", &["kms-storage"]),
    ("scratchstack-aws-signature", &[FEATURES_PACKAGE]),
    ("cryptoki", &["kms-hsm"]),
];

const TEST_PACKAGES: [&str; 4] = ["kms-harness", "kms-oracle", "kms-test-tools", "kms-tests"];

/// The package in `tests/dependency-features`.
const FEATURES_PACKAGE: &str = "kms-dependency-features";

fn cargo(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO"))
        .args(arguments)
        .args(["--offline", "--manifest-path"])
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../Cargo.toml"))
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

fn metadata() -> serde_json::Value {
    serde_json::from_str(&cargo(&["metadata", "--format-version", "1", "--no-deps"])).unwrap()
}

/// Returns the normal and build dependencies of each member. Dev-dependencies are not restricted.
fn dependencies(metadata: &serde_json::Value) -> BTreeMap<String, BTreeSet<String>> {
    let packages = metadata["packages"].as_array().unwrap();
    let of = |package: &serde_json::Value| {
        let dependencies = package["dependencies"].as_array().unwrap();
        let named = dependencies.iter().filter(|d| d["kind"] != "dev");
        named.map(|d| d["name"].as_str().unwrap().to_owned()).collect()
    };
    packages
        .iter()
        .map(|p| (p["name"].as_str().unwrap().to_owned(), of(p)))
        .collect()
}

#[test]
fn crate_dependencies_match_the_architecture() {
    let dependencies = dependencies(&metadata());
    let members: BTreeSet<&str> = dependencies.keys().map(String::as_str).collect();
    let known: BTreeSet<&str> = ALLOWED
        .iter()
        .chain(SERVER_LAYERS)
        .map(|(name, _)| *name)
        .chain(TEST_PACKAGES)
        .chain(["kms-fuzz", "kms-faulty-pkcs11", FEATURES_PACKAGE])
        .collect();
    assert_eq!(
        members, known,
        "a crate was added or removed: update docs/internals/code-map.md and ALLOWED"
    );
    for (name, allowed) in ALLOWED {
        let edges: BTreeSet<&str> = dependencies[*name]
            .iter()
            .map(String::as_str)
            .filter(|d| d.starts_with("kms-"))
            .collect();
        let allowed: BTreeSet<&str> = allowed.iter().copied().collect();
        let forbidden: Vec<_> = edges.difference(&allowed).collect();
        assert!(forbidden.is_empty(), "{name} must not use {forbidden:?}");
    }
}

fn is_below(lower: &str, layer: &str) -> bool {
    SERVER_LAYERS
        .iter()
        .filter(|(name, _)| *name == layer)
        .flat_map(|(_, used)| *used)
        .any(|used| *used == lower || is_below(lower, used))
}

#[test]
fn server_crates_use_only_lower_layers() {
    let dependencies = dependencies(&metadata());
    for (layer, _) in SERVER_LAYERS {
        for used in dependencies[*layer]
            .iter()
            .filter(|used| used.starts_with("kms-"))
        {
            let is_library =
                ALLOWED.iter().any(|(name, _)| name == used) && !NOT_FOR_SERVER.contains(&used.as_str());
            assert!(is_library || is_below(used, layer), "{layer} must not use {used}");
        }
    }
}

/// Counts the lines of formatted Rust that are not blank, comments or items for tests. Also returns the names
/// of the test modules that have their own files.
fn count_code(source: &str) -> (usize, Vec<&str>) {
    let mut count = 0;
    let mut test_modules = Vec::new();
    let mut lines = source
        .lines()
        .filter(|line| !line.trim().is_empty() && !line.trim().starts_with("//"));
    while let Some(line) = lines.next() {
        if !TEST_ATTRIBUTES.contains(&line.trim()) {
            count += 1;
            continue;
        }

        // The item ends with the first line that completes something at the attribute's indentation or less.
        let last =
            lines.find(|next| indentation(next) <= indentation(line) && next.ends_with([';', '}', ',']));
        let declaration = last.and_then(|last| last.strip_suffix(';')?.split_once("mod "));
        test_modules.extend(declaration.map(|(_, name)| name));
    }
    (count, test_modules)
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Counts the product code in a crate's `src` folder.
fn lines_of_code(folder: &Path) -> anyhow::Result<usize> {
    let mut counts = Vec::new();
    let mut test_modules = Vec::new();
    for path in files::list(folder)?
        .iter()
        .filter(|path| files::has_extension(path, "rs"))
    {
        let module = if path.ends_with("lib.rs") {
            folder.to_owned()
        } else {
            path.with_extension("")
        };
        let source = files::read(path)?;
        let (count, names) = count_code(&source);
        test_modules.extend(names.iter().map(|name| module.join(name)));
        counts.push((module, count));
    }

    counts.retain(|(module, _)| !test_modules.iter().any(|test| module.starts_with(test)));
    Ok(counts.iter().map(|(_, count)| count).sum())
}

#[test]
fn size_omits_blank_lines_comments_and_tests() -> anyhow::Result<()> {
    const ROOT: &str = "//! A crate.

#[cfg(test)]
mod races;
mod product;

#[cfg(test)]
#[allow(unused)]
mod tests {
    fn helper() {}
    fn other_helper() {}
}

/// Code after the tests counts.
fn run() {
    // A comment.
    step(); // Code with a comment.
}
";
    let mut folder = Scratch::new("size")?;
    std::fs::create_dir(folder.path().join("races"))?;
    for (name, source) in [
        ("lib.rs", ROOT),
        ("product.rs", "fn step() {}"),
        ("races.rs", "mod nested;"),
        ("races/nested.rs", "fn race() {}"),
        ("table.txt", "not Rust"),
    ] {
        std::fs::write(folder.path().join(name), source)?;
    }

    assert_eq!(count_code(ROOT), (4, vec!["races"]));
    assert_eq!(lines_of_code(folder.path())?, 5);
    folder.passed();
    Ok(())
}

#[test]
fn server_crates_stay_small() -> anyhow::Result<()> {
    for (layer, _) in SERVER_LAYERS {
        let folder = format!("crates/{}/src", layer.trim_start_matches("kms-"));
        let lines = lines_of_code(Path::new(&folder))?;
        assert!(
            (1..=LAYER_LINES_MAX).contains(&lines),
            "{layer} has {lines} lines"
        );
    }
    Ok(())
}

/// The key stores lie below the service, so the compiler cannot reserve their trait for the service's proof.
#[test]
fn only_a_checked_key_reaches_the_key_stores() -> anyhow::Result<()> {
    let sources = files::rust_sources("crates")?;
    let implementations: Vec<_> = sources
        .lines()
        .filter(|line| line.contains("KeyProof for "))
        .collect();

    assert_eq!(implementations, ["impl KeyProof for CheckedKey {"]);
    Ok(())
}

#[test]
fn each_engine_is_used_by_one_crate() {
    let dependencies = dependencies(&metadata());
    for (engine, only_in) in ONLY_IN {
        for (name, uses) in dependencies
            .iter()
            .filter(|(name, _)| !TEST_PACKAGES.contains(&name.as_str()))
        {
            assert!(
                !uses.contains(*engine) || only_in.contains(&name.as_str()),
                "{name} must not depend on {engine}"
            );
        }
    }
}

#[test]
fn pure_crates_have_no_io_among_their_dependencies() {
    let dependencies = dependencies(&metadata());
    for name in [
        "kms-domain",
        "kms-policy",
        "kms-authz",
        "kms-crypto",
        "kms-kmip",
        "kms-pkcs11",
        "kms-diagnosis",
    ] {
        for io in ["tokio", "tonic", "nix", "hyper-util", "tempfile"] {
            assert!(
                !dependencies[name].contains(io),
                "{name} is pure and must not use {io}"
            );
        }
    }
}

/// Cargo features are additive, so checking this package alone also covers it together with any other
/// package.
#[test]
fn partial_builds_use_the_features_of_the_full_build() {
    let crates_with_features = |selection: &[&str]| -> BTreeSet<String> {
        let faults = format!("--features={FEATURES_PACKAGE}/faults");
        let tree = cargo(&[&["tree", "--prefix=none", "--format={p} {f}", &faults], selection].concat());
        tree.lines()
            .map(|line| line.trim_end_matches(" (*)").to_owned())
            .collect()
    };
    let full = crates_with_features(&["--workspace"]);
    let partial = crates_with_features(&["--package", FEATURES_PACKAGE]);
    let different: Vec<_> = partial.difference(&full).collect();
    assert!(
        different.is_empty(),
        "the full build enables more features in {different:#?}; find the dependency that enables them \
         with `cargo tree --workspace --edges features --invert CRATE`, and add it to \
         tests/dependency-features/Cargo.toml"
    );
}

#[test]
fn no_subject_of_the_cluster_tests_imports_another() -> anyhow::Result<()> {
    const ROOT: &str = "tests/tests";
    for path in files::list(ROOT)? {
        let module = path.strip_prefix(ROOT)?.with_extension("");
        let subject = module.iter().next().unwrap().to_str().unwrap();
        let source = files::read(&path)?;
        let relative_root = "super::".repeat(module.iter().count());
        for root in [concat!("crate", "::"), &relative_root] {
            for rest in source.split(root).skip(1) {
                let used = rest.split([':', ';']).next().unwrap();
                assert_eq!(
                    used,
                    subject,
                    "{}: move shared code to tests/harness",
                    path.display()
                );
            }
        }
    }
    Ok(())
}
