//! Enforces the direction of imports between the top-level modules of the crate. `src/lib.rs` describes them.

#![allow(clippy::disallowed_methods, reason = "these tests read the source files")]

use std::collections::BTreeMap;
use std::path::Path;

/// The top-level modules. Each may use only those before it.
const LAYERS: &[&str] = &[
    "vocabulary",
    "limits",
    "feature_level",
    "named_rules",
    "fault_injection",
    "model",
    "state",
    "key_states",
    "rules",
    "council",
    "multi_region",
    "recovery",
    "messages",
    "commands",
    "apply",
    "rule_tables",
];

/// The only file of ordinary replication that uses recovery.
const ENTRY_CALLER: &str = "multi_region/keys/follow";
/// The only function of recovery that it uses.
const ENTRY_POINT: &str = "recovery::entry::on_record_followed";

/// The other modules that may use recovery. They route its messages, handle its commands or remove its old rows.
const RECOVERY_USERS: &[&str] = &[
    "messages",
    "commands/messages",
    "commands/parcels",
    "commands/recovery",
    "commands/council",
    "commands/regions/pair_region",
    "commands/regions/pulse",
    "rule_tables",
];

/// A source file without its comments and tests.
struct Source {
    /// The path below `src`, without the extension.
    module: String,
    code: String,
}

impl Source {
    fn layer(&self) -> usize {
        layer_of(self.module.split('/').next().unwrap())
    }

    /// Every path from the crate root that the file names, with re-exports at the root replaced by their
    /// origin.
    fn imports(&self, root_exports: &BTreeMap<String, String>) -> Vec<String> {
        let mut paths = paths_after(&self.code, "crate::");
        for path in paths_after(&self.code, "super::") {
            let mut parent: Vec<&str> = self.module.split('/').collect();
            let mut rest = path.as_str();
            parent.pop();
            while let Some(outer) = rest.strip_prefix("super::") {
                parent.pop();
                rest = outer;
            }
            parent.push(rest);
            paths.push(parent.join("::"));
        }
        // The tables are macros, which are exported at the root but defined in `model`.
        let resolve = |path: String| match first_segment(&path) {
            table if table.starts_with("every_") => "model".to_owned(),
            first => root_exports.get(first).cloned().unwrap_or(path.clone()),
        };
        paths.into_iter().map(resolve).collect()
    }

    /// The names of the methods that the file adds to `State`.
    fn state_methods(&self) -> impl Iterator<Item = &str> {
        let blocks = self.code.split("\nimpl State {").skip(1);
        let bodies = blocks.map(|block| block.split("\n}").next().unwrap());
        let signatures = bodies.flat_map(|body| body.split(" fn ").skip(1));
        signatures.map(|signature| signature.split(['(', '<']).next().unwrap())
    }

    fn calls_state_method(&self, method: &str) -> bool {
        let code: String = self.code.split_whitespace().collect();
        code.contains(&format!("state.{method}("))
            || (self.code.contains("\nimpl State {") && code.contains(&format!("self.{method}(")))
    }

    fn may_use_recovery(&self) -> bool {
        let mut folders = RECOVERY_USERS.iter().chain(&["recovery"]);
        folders.any(|folder| Path::new(&self.module).starts_with(folder))
    }

    fn may_use(&self, layer: usize) -> bool {
        layer <= self.layer() && (LAYERS[layer] != "recovery" || self.may_use_recovery())
    }
}

fn layer_of(module: &str) -> usize {
    let position = LAYERS.iter().position(|layer| *layer == module);
    position.unwrap_or_else(|| panic!("add the module {module} to LAYERS"))
}

fn first_segment(path: &str) -> &str {
    path.split("::").next().unwrap()
}

/// The paths that follow each occurrence of `prefix`, with groups in braces expanded.
fn paths_after(code: &str, prefix: &str) -> Vec<String> {
    let mut paths = Vec::new();
    for (at, _) in code.match_indices(prefix) {
        if !code[..at].ends_with("::") {
            expand(&code[at + prefix.len()..], "", &mut paths);
        }
    }
    paths
}

/// Adds the path or group at the start of `text` to `paths`, and returns the remaining text.
fn expand<'a>(text: &'a str, parent: &str, paths: &mut Vec<String>) -> &'a str {
    let text = text.trim_start();
    let end = text.find(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
    let (head, rest) = text.split_at(end.unwrap_or(text.len()));
    let path = format!("{parent}{head}");
    let Some(mut rest) = rest
        .strip_prefix('{')
        .filter(|_| head.is_empty() || head.ends_with("::"))
    else {
        paths.push(path);
        return rest;
    };
    loop {
        if let Some(after) = rest.trim_start().strip_prefix('}') {
            return after;
        }
        rest = expand(rest, &path, paths);
        // Skips a rename with `as`.
        rest = rest[rest.find([',', '}']).unwrap()..].trim_start_matches(',');
    }
}

fn read_code(path: &Path) -> String {
    let text = std::fs::read_to_string(path).unwrap();
    let lines = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    let code = lines.collect::<Vec<_>>().join("\n");
    // An inline test module is the last item of its file.
    code.split("\nmod tests {").next().unwrap().to_owned()
}

fn source_root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/src"))
}

fn sources(directory: &Path) -> Vec<Source> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let module = path.strip_prefix(source_root()).unwrap().with_extension("");
        if module.ends_with("tests") || module == Path::new("lib") {
            continue;
        }
        if path.is_dir() {
            found.extend(sources(&path));
        } else {
            found.push(Source {
                module: module.to_str().unwrap().to_owned(),
                code: read_code(&path),
            });
        }
    }
    found
}

/// The origin of each name that `lib.rs` re-exports.
fn root_exports() -> BTreeMap<String, String> {
    let paths = paths_after(&read_code(&source_root().join("lib.rs")), "pub use ");
    let name = |path: &str| path.rsplit("::").next().unwrap().to_owned();
    paths.into_iter().map(|path| (name(&path), path)).collect()
}

#[test]
fn only_the_recovery_entry_point_is_imported_against_the_layers() {
    let root_exports = root_exports();
    let mut exceptions = Vec::new();
    for source in sources(source_root()) {
        for path in source.imports(&root_exports) {
            if !source.may_use(layer_of(first_segment(&path))) {
                exceptions.push(format!("{} uses {path}", source.module));
            }
        }
    }
    assert_eq!(exceptions, [format!("{ENTRY_CALLER} uses {ENTRY_POINT}")]);
}

#[test]
fn recovery_entry_point_is_called_once() {
    let call = format!("{}(", ENTRY_POINT.rsplit("::").next().unwrap());
    let code = read_code(&source_root().join(ENTRY_CALLER).with_extension("rs"));
    assert_eq!(code.matches(&call).count(), 1);
}

/// A method of `State` can be called without an import, so the first test would miss such a dependency.
#[test]
fn no_state_method_is_called_against_the_layers() {
    let sources = sources(source_root());
    let mut violations = Vec::new();
    for owner in &sources {
        for method in owner.state_methods() {
            let callers = sources
                .iter()
                .filter(|caller| !caller.may_use(owner.layer()) && caller.calls_state_method(method));
            violations.extend(
                callers.map(|caller| format!("{} calls {method} of {}", caller.module, owner.module)),
            );
        }
    }
    assert!(violations.is_empty(), "{violations:#?}");
}
