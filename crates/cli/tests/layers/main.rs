//! Enforces the layers of `kmsctl`, which `docs/internals/code-map.md` describes.

#![allow(clippy::unwrap_used)]

mod source;

use std::collections::BTreeSet;
use std::path::Path;

use source::Source;

/// The modules that dispatch to the commands.
const DISPATCHERS: &[&str] = &["main", "arguments"];

/// The modules that commands share, and that must print nothing.
const SHARED: &[&str] = &["actions", "sites"];

/// The items of other modules that a session only stores. Using them prints nothing.
const SESSION_DATA: &[&str] = &["options::Options", "output::Format"];

/// The names that print, prompt or declare arguments.
const TERMINAL_NAMES: &[&str] = &[
    "clap",
    "dbg",
    "eprint",
    "eprintln",
    "print",
    "println",
    "rpassword",
    "stderr",
    "stdin",
    "stdout",
];

/// The module of another crate that prompts for secrets.
const PROMPTS: &str = "kms_seal::input";

fn read_sources() -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut sources = Vec::new();
    let mut folders = vec![root.clone()];
    while let Some(folder) = folders.pop() {
        for entry in folder.read_dir().unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let file = path.strip_prefix(&root).unwrap().with_extension("");
                let text = std::fs::read_to_string(&path).unwrap();
                sources.push(Source::parse(file.to_str().unwrap(), &text));
            }
        }
    }
    assert!(sources.len() > 100, "only {} files were found", sources.len());
    sources
}

fn top_module(path: &str) -> &str {
    path.split([':', '/']).next().unwrap()
}

/// Whether `path` is `module` or lies within it.
fn is_within(path: &str, module: &str) -> bool {
    path.strip_prefix(module)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// Whether an import could reach `commands` under another name: the whole crate, as after `use crate::*`, or an item of
/// `main.rs`, which is private and yet visible to every module.
fn is_of_crate_root(sources: &[Source], path: &str) -> bool {
    let is_module = sources.iter().any(|source| source.file == top_module(path));
    !is_module && !["commands", "arguments"].contains(&top_module(path))
}

/// Lists what the folders of `commands` use of `commands` outside themselves.
fn imports_between_commands(sources: &[Source]) -> Vec<String> {
    let mut found = Vec::new();
    for source in sources {
        let Some(folder) = source.file.strip_prefix("commands/").map(top_module) else {
            continue;
        };
        let own = format!("commands::{folder}");
        for path in &source.own_paths {
            let is_sibling = is_within(path, "commands") && !is_within(path, &own);
            // The arguments contain those of every command. Completions and manual pages are generated from them.
            let reaches_all = is_within(path, "arguments") && folder != "local";
            if is_sibling || reaches_all || is_of_crate_root(sources, path) {
                found.push(format!("{} uses crate::{path}", source.file));
            }
        }
    }
    found
}

/// Lists what the modules below `commands` use of it, or of the modules that dispatch to it.
fn imports_from_below(sources: &[Source]) -> Vec<String> {
    let is_above = |path: &str| top_module(path) == "commands" || DISPATCHERS.contains(&top_module(path));
    let mut found = Vec::new();
    for source in sources.iter().filter(|source| !is_above(&source.file)) {
        for path in &source.own_paths {
            if is_above(path) || is_of_crate_root(sources, path) {
                found.push(format!("{} uses crate::{path}", source.file));
            }
        }
    }
    found
}

/// Lists the uses of the terminal in the shared modules, and in every top-level module that they reach.
fn terminal_uses_of_shared_modules(sources: &[Source]) -> Vec<String> {
    let mut reached = BTreeSet::from_iter(SHARED.iter().copied());
    let mut pending = Vec::from_iter(SHARED.iter().map(|module| (*module, (*module).to_owned())));
    let mut found = Vec::new();

    while let Some((module, route)) = pending.pop() {
        for source in sources.iter().filter(|source| top_module(&source.file) == module) {
            let names = TERMINAL_NAMES.iter().filter(|name| source.names.contains(**name));
            let prompts = source.foreign_paths.iter().any(|path| is_within(path, PROMPTS));
            for name in names.chain(prompts.then_some(&PROMPTS)) {
                found.push(format!("{} uses {name} ({route})", source.file));
            }

            for path in &source.own_paths {
                let is_data = module == "session" && SESSION_DATA.iter().any(|item| is_within(path, item));
                let used = top_module(path);
                if !is_data && reached.insert(used) {
                    pending.push((used, format!("{route} -> {used}")));
                }
            }
        }
    }
    found
}

#[track_caller]
fn assert_none(found: &[String], advice: &str) {
    assert!(found.is_empty(), "{advice}:\n{}", found.join("\n"));
}

#[test]
fn no_folder_of_commands_imports_another() {
    assert_none(
        &imports_between_commands(&read_sources()),
        "move what several commands need below `commands`",
    );
}

#[test]
fn nothing_below_commands_imports_them() {
    assert_none(
        &imports_from_below(&read_sources()),
        "only `main` and `arguments` may use the commands",
    );
}

#[test]
fn shared_modules_print_nothing() {
    let sources = read_sources();
    for module in SHARED {
        assert!(sources.iter().any(|source| source.file == *module), "{module}");
    }
    assert_none(
        &terminal_uses_of_shared_modules(&sources),
        "return a value or report a `Notice`, and let the command print it",
    );
}

#[test]
fn import_of_another_command_is_found_in_every_spelling() {
    for (file, text) in [
        ("commands/a", "use crate::commands::b::f;"),
        ("commands/a", "use crate::commands::ab;"),
        ("commands/a", "use super::b;"),
        ("commands/a", "pub(crate) use super::{a::g, b::{f as h}};"),
        ("commands/a", "use super::*;"),
        ("commands/a", "use super as all;"),
        ("commands/a", "use self::super::b;"),
        ("commands/a/x", "use super::super::b::f;"),
        ("commands/a/x", "use super::{super::b, y};"),
        ("commands/a/x", "use {crate::commands::b, std::fmt};"),
        (
            "commands/a/x",
            "use crate::{\n    commands::{a, b},\n    output,\n};",
        ),
        ("commands/a/x", "use crate::commands;"),
        ("commands/a/x", "use crate::commands::{self as all};"),
        ("commands/a/x", "use crate::*;"),
        ("commands/a/x", "fn f() { crate::run(); }"),
        ("commands/a/x", "use crate::arguments::Command;"),
        ("commands/a/x", "use crate as root;"),
        ("commands/a/x", "fn f() { crate :: commands\n::b::f::<u8>(); }"),
        ("commands/a/x", "struct S { field: super::super::b::T }"),
        (
            "commands/a/x",
            "macro_rules! m { () => { $crate::commands::b::f() } }",
        ),
        ("commands/a", "mod tests { use super::super::b; }"),
        ("commands/a", "mod inner { fn f() {} } use super::b;"),
        ("commands/a", "const U: &str = \"https://x\"; use super::b;"),
        (
            "commands/a",
            "fn f<'a>(_: &'a u8) { ['\"', '\\'']; super::b::f(); }",
        ),
        ("commands/a", "const R: &str = r#\"\"\\\"#; use super::b;"),
    ] {
        let found = imports_between_commands(&[Source::parse(file, text), Source::parse("output", "")]);
        assert_eq!(found.len(), 1, "{file}: {text}: {found:?}");
    }
}

#[test]
fn own_folder_lower_layers_and_prose_are_allowed() {
    for (file, text) in [
        ("commands", "use crate::commands::b;"),
        ("commands/a", "use crate::{actions::b, commands::a::x};"),
        ("commands/a", "pub(super) fn f() {} pub(crate) fn g(&self) {}"),
        ("commands/a", "pub(in crate::commands) fn f() {}"),
        ("commands/a", "mod tests { use super::*; fn f() { super::b(); } }"),
        ("commands/a/x", "use super::b;"),
        (
            "commands/a",
            "// super::b\n/* /* */ super::b */ const T: &str = \"\\\" super::b\";",
        ),
    ] {
        let sources = [Source::parse(file, text), Source::parse("actions", "")];
        assert_none(&imports_between_commands(&sources), text);
    }
}

#[test]
fn import_of_a_command_from_below_is_found() {
    for (file, text, expected) in [
        ("actions/x", "use crate::commands::a::f;", 1),
        ("actions", "use super::commands;", 1),
        ("output/x", "fn f() { super::super::commands::run(); }", 1),
        ("sites", "use crate::{arguments::Command, session};", 1),
        ("sites", "use super::*;", 1),
        ("sites", "fn f() { crate::report(); }", 1),
        ("sites/x", "use super::commands;", 0),
        ("arguments/groups", "use crate::commands::a;", 0),
        ("main", "use crate::commands::a;", 0),
    ] {
        let modules = ["session", "sites"].map(|module| Source::parse(module, ""));
        let sources = Vec::from_iter(modules.into_iter().chain([Source::parse(file, text)]));
        let found = imports_from_below(&sources);
        assert_eq!(found.len(), expected, "{file}: {text}: {found:?}");
    }
}

#[test]
fn direct_and_indirect_printing_is_found() {
    for (text, expected) in [
        ("fn f() { eprintln!(\"x\"); }", 1),
        ("fn f() { writeln!(std::io::stdout(), \"x\"); }", 1),
        ("use std::io::{stderr as log};", 1),
        ("#[derive(clap::Args)] struct S;", 1),
        ("use kms_seal::{Share, input};", 1),
        ("use crate::output;", 1),
        ("use crate::output::Format;", 1),
        ("fn f() { super::super::output::say(); }", 1),
        ("use crate::helper::f;", 1),
        ("use crate::session::Session;", 0),
        ("// println\nconst T: &str = \"stdout\";", 0),
    ] {
        let found = terminal_uses_of_shared_modules(&[
            Source::parse("actions/x", text),
            Source::parse("helper/inner", "use crate::output::say;"),
            Source::parse("session", "use crate::output::Format;"),
            Source::parse("output", "fn say() { println!(); }"),
        ]);
        assert_eq!(found.len(), expected, "{text}: {found:?}");
    }
}
