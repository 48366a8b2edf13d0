//! Compares the code with the core that docs/internals/threats.md lists, and with the lists beside this file.
//!
//! A **way** is a function of the core that yields a secret, or that chooses the caller or the state of an
//! authorization. The tests find every function that could be one, and every file outside the core that uses
//! one. They read names, not types, so they catch mistakes but not deliberate concealment.

mod source;

use super::{files, markdown};
use anyhow::Context;
use source::{Function, Source, has};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const WAYS: &str = "tests/tests/repository/trusted_core/ways.txt";
const OTHER_FUNCTIONS: &str = "tests/tests/repository/trusted_core/other_functions.txt";
const PLACES: &str = "tests/tests/repository/trusted_core/places.txt";

/// The crates that hold the keys. Any of their public functions could return one, whatever its signature.
const KEY_CRATES: [&str; 3] = ["crypto", "keyring", "seal"];

/// The types of `kms-crypto` that hold a plaintext key. A file that names one counts as using it.
const KEY_TYPES: [&str; 15] = [
    "BackupKey",
    "Cipher",
    "HpkeKeyPair",
    "ImportKeyPair",
    "KeyMaterial",
    "KmipMaterial",
    "MacKeys",
    "RegionSigningKey",
    "RootKey",
    "SecretKey256",
    "SessionKey",
    "SessionWrappingKey",
    "SymmetricMaterial",
    "TransferKey",
    "WrappingKey",
];

/// The types that prove a check, each with the only function that builds it.
const PROOFS: [(&str, &str); 3] = [
    ("Authorized", "authz/authorized.rs: authorize"),
    (
        "AuthorizedKey",
        "service/authorization/keys.rs: Authorizer::resolved",
    ),
    ("CheckedKey", "service/usable_key.rs: AuthorizedKey::into_usable"),
];

/// The types through which keys and proofs are obtained, and whose fields must be private too.
const GATES: [&str; 3] = ["Authorizer", "Keyring", "MaterialCache"];

/// The other types that make a function suspect if it returns them.
const SENSITIVE_TYPES: [&str; 4] = ["Call", "Credential", "HsmKey", "SecretBytes"];

/// The ways whose names are common, each with a word that a file needs in order to call it.
const COMMON_METHODS: [(&str, &str); 4] = [
    ("material", "CheckedKey"),
    ("run", "offline"),
    ("seal", "SealProvider"),
    ("unseal", "SealProvider"),
];

/// One file of the product.
struct File {
    /// The path without `crates/` and `src/`.
    name: String,
    is_core: bool,
    source: Source,
}

impl File {
    fn crate_name(&self) -> &str {
        self.name.split('/').next().unwrap()
    }

    fn label(&self, function: &Function) -> String {
        format!("{}: {}", self.name, function.path())
    }

    fn names_crate(&self, name: &str) -> bool {
        self.crate_name() == name || self.source.mentions(&format!("kms_{}", name.replace('-', "_")))
    }
}

/// Returns the modules to which the table of the core links, without `.rs`. Each includes its children.
fn core_modules() -> anyhow::Result<Vec<String>> {
    let page = files::read("docs/internals/threats.md")?;
    let sections = markdown::sections(&page);
    let section = sections.iter().find(|section| section.heading == "The core");
    let mut modules = Vec::new();
    for row in section.context("threats.md does not list the core")?.rows() {
        for link in row[1].split("](../../").skip(1) {
            let path = link.split(')').next().unwrap();
            anyhow::ensure!(
                files::absolute(path).exists(),
                "threats.md lists {path}, which is gone"
            );
            modules.push(path.trim_end_matches(".rs").to_owned());
        }
    }
    Ok(modules)
}

/// Which files a test needs.
#[derive(PartialEq)]
enum Extent {
    Core,
    Product,
}

fn read_files(extent: Extent) -> anyhow::Result<Vec<File>> {
    let core = core_modules()?;
    let (mut found, mut test_modules) = (Vec::new(), Vec::new());
    for path in files::list("crates")? {
        if !files::has_extension(&path, "rs") || path.iter().nth(2).is_none_or(|folder| folder != "src") {
            continue;
        }
        let module = path.with_extension("");
        let is_core = core.iter().any(|listed| module.starts_with(listed));
        if !is_core && extent == Extent::Core {
            continue;
        }

        let is_root = path.ends_with("lib.rs") || path.ends_with("main.rs");
        let children = if is_root { path.parent().unwrap() } else { &module };
        let source = Source::parse(&files::read(&path)?);
        test_modules.extend(source.test_modules.iter().map(|name| children.join(name)));

        let name = path.strip_prefix("crates")?.to_string_lossy();
        let file = File {
            name: name.replacen("/src", "", 1),
            is_core,
            source,
        };
        found.push((module, file));
    }

    found.retain(|(module, _)| !test_modules.iter().any(|test| module.starts_with(test)));
    Ok(found.into_iter().map(|(_, file)| file).collect())
}

/// Returns a crate and all crates that it uses, directly or not. It can call no other.
fn reachable_crates(name: &str) -> anyhow::Result<BTreeSet<String>> {
    let (mut reached, mut pending) = (BTreeSet::new(), vec![name.to_owned()]);
    while let Some(name) = pending.pop() {
        if !reached.insert(name.clone()) {
            continue;
        }
        let manifest = files::read(Path::new("crates").join(name).join("Cargo.toml"))?;
        for table in manifest
            .split("\n[")
            .filter(|table| table.starts_with("dependencies]"))
        {
            let used = table.lines().filter_map(|line| line.strip_prefix("kms-"));
            pending.extend(used.map(|rest| rest.split(['.', ' ']).next().unwrap().to_owned()));
        }
    }
    Ok(reached)
}

/// Reads lines of the form `FILE: NAME NAME`, and returns `FILE: NAME` for each name. An indented line has
/// further names.
fn read_list(path: &str) -> anyhow::Result<Vec<String>> {
    let text = files::read(path)?.replace("\n    ", " ");
    let mut items = Vec::new();
    for line in text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let (file, names) = line.split_once(": ").with_context(|| format!("{path}: {line}"))?;
        items.extend(names.split(' ').map(|name| format!("{file}: {name}")));
    }
    Ok(items)
}

/// The functions that `ways.txt` lists, and the crates that can call them.
struct Ways<'a> {
    functions: Vec<(&'a File, Function<'a>)>,
    reachable: BTreeMap<&'a str, BTreeSet<String>>,
}

impl<'a> Ways<'a> {
    fn among(product: &'a [File]) -> anyhow::Result<Self> {
        let listed = BTreeSet::from_iter(read_list(WAYS)?);
        let (mut functions, mut reachable) = (Vec::new(), BTreeMap::new());
        for file in product {
            if !reachable.contains_key(file.crate_name()) {
                reachable.insert(file.crate_name(), reachable_crates(file.crate_name())?);
            }
        }
        for file in product.iter().filter(|file| file.is_core) {
            let all = file.source.functions().into_iter();
            let ways = all.filter(|function| listed.contains(&file.label(function)));
            functions.extend(ways.map(|function| (file, function)));
        }
        Ok(Self { functions, reachable })
    }

    /// Names the ways that `code`, a part of `file`, uses. A method has no owner, as in a call.
    fn used_by(&self, file: &File, code: &[String]) -> BTreeSet<String> {
        let is_callable = |home: &File, way: &Function| match way.owner {
            None => {
                home.name == file.name
                    || (file.names_crate(home.crate_name()) && file.source.imports(way.name))
            }
            Some(_)
                if COMMON_METHODS
                    .iter()
                    .any(|(name, word)| *name == way.name && !file.source.mentions(word)) =>
            {
                false
            }
            // A lower crate can declare the trait, and call the core through it.
            Some(_) => way.is_of_trait || self.reachable[file.crate_name()].contains(home.crate_name()),
        };
        self.functions
            .iter()
            .filter(|(_, way)| file.source.mentions(way.name))
            .filter(|(home, way)| is_callable(home, way))
            .filter(|(home, way)| way.is_used_in(code, home.crate_name() == file.crate_name()))
            .map(|(_, way)| {
                if way.is_method() {
                    format!(".{}", way.name)
                } else {
                    way.path()
                }
            })
            .collect()
    }
}

/// Whether a function returns a key, a secret, a proof or something that yields one.
fn has_sensitive_result(function: &Function) -> bool {
    let proofs = PROOFS.map(|(proof, _)| proof);
    let types = [&KEY_TYPES[..], &proofs, &GATES, &SENSITIVE_TYPES].concat();
    types.into_iter().any(|name| {
        has(function.result, name) || (function.owner == Some(name) && has(function.result, "Self"))
    })
}

/// Labels the functions of a file of the core that could be ways.
fn possible_ways(file: &File, ways: &Ways) -> Vec<String> {
    let mut functions = file.source.functions();
    if KEY_CRATES.contains(&file.crate_name()) {
        functions.retain(|function| function.is_public);
        return functions.iter().map(|function| file.label(function)).collect();
    }

    let mut suspects = Vec::from_iter(functions.extract_if(.., |function| {
        has_sensitive_result(function) || !ways.used_by(file, function.body).is_empty()
    }));
    // A private function can pass a secret on in a plain type.
    while let Some(caller) = functions.iter().position(|function| {
        let mut private = suspects.iter().filter(|suspect| !suspect.is_visible);
        private.any(|suspect| has(function.body, suspect.name))
    }) {
        suspects.push(functions.remove(caller));
    }

    suspects.retain(|function| function.is_visible);
    suspects.iter().map(|function| file.label(function)).collect()
}

/// If this fails for a new function, decide whether it is a way, and add it to one of the two lists.
#[test]
fn every_function_that_could_yield_a_secret_is_classified() -> anyhow::Result<()> {
    let modules = core_modules()?;
    for name in KEY_CRATES {
        assert!(
            modules.contains(&format!("crates/{name}/src")),
            "the core must include {name}"
        );
    }

    let core = read_files(Extent::Core)?;
    let ways = Ways::among(&core)?;
    let found = core.iter().flat_map(|file| possible_ways(file, &ways)).collect();
    let listed = [read_list(WAYS)?, read_list(OTHER_FUNCTIONS)?].concat();
    markdown::assert_lists_exactly(&format!("{WAYS} or {OTHER_FUNCTIONS}"), listed, &found);
    Ok(())
}

#[test]
fn every_use_of_a_secret_outside_the_core_is_listed() -> anyhow::Result<()> {
    let product = read_files(Extent::Product)?;
    let ways = Ways::among(&product)?;
    let mut found = BTreeSet::new();
    for file in product.iter().filter(|file| !file.is_core) {
        let code = &file.source.tokens;
        let mut used = ways.used_by(file, code);
        if KEY_CRATES.iter().any(|name| file.names_crate(name)) {
            let types = KEY_TYPES.iter().filter(|name| file.source.names_type(name));
            used.extend(types.map(ToString::to_string));
        }
        found.extend(used.iter().map(|name| format!("{}: {name}", file.name)));
    }
    markdown::assert_lists_exactly(PLACES, read_list(PLACES)?, &found);

    let text = files::read(PLACES)?.replace("\n    ", " ");
    for [before, line] in Vec::from_iter(text.lines()).array_windows() {
        let is_place = !line.is_empty() && !line.starts_with('#');
        assert!(
            !is_place || before.starts_with("# "),
            "{PLACES} gives no reason for {line}"
        );
    }
    Ok(())
}

/// With private fields, the compiler leaves other modules only the functions that the first test examines.
#[test]
fn keys_and_proofs_have_private_fields_and_derive_no_way() -> anyhow::Result<()> {
    let core = read_files(Extent::Core)?;
    let proofs = PROOFS.map(|(proof, _)| proof);
    for name in [&KEY_TYPES[..], &proofs, &GATES].concat() {
        let is_key = KEY_TYPES.contains(&name);
        let homes = core
            .iter()
            .filter(|file| !is_key || file.crate_name() == "crypto");
        let definitions = Vec::from_iter(homes.filter_map(|file| file.source.definition(name)));
        let [(attributes, definition)] = definitions[..] else {
            anyhow::bail!("the core has {} definitions of {name}", definitions.len());
        };

        // The fields of a key may be visible throughout `kms-crypto`, which is all in the core.
        let exposes_field = |[word, next]: &[String; 2]| word == "pub" && !(is_key && next == "(");
        assert!(
            !definition.array_windows().any(exposes_field),
            "{name} has a visible field"
        );

        let forbidden: &[&str] = if is_key {
            &["Clone", "Debug", "Serialize"]
        } else {
            &["Default", "Deserialize"]
        };
        for derived in forbidden {
            assert!(!has(attributes, derived), "{name} must not derive {derived}");
        }
    }
    Ok(())
}

/// Private fields confine this to a proof's own module and its children, which are in the core.
#[test]
fn each_proof_is_built_by_one_function() -> anyhow::Result<()> {
    let core = read_files(Extent::Core)?;
    for (proof, builder) in PROOFS {
        let mut builders = Vec::new();
        for file in &core {
            for function in file.source.functions() {
                let builds = |[name, next]: &[String; 2]| {
                    let is_proof = name == proof || (name == "Self" && function.owner == Some(proof));
                    is_proof && (next == "{" || next == "(")
                };
                if function.body.array_windows().any(builds) {
                    builders.push(file.label(&function));
                }
            }
        }
        assert_eq!(builders, [builder], "{proof}");
    }
    Ok(())
}
