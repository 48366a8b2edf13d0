//! Finds the commit of the sources: in the variable `CONCORD_COMMIT`, or else in Git.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

const VARIABLE: &str = "CONCORD_COMMIT";
const COMMIT_DIGITS: usize = 12;

fn main() {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let given = env::var_os(VARIABLE).unwrap_or_default();
    let commit = if given.is_empty() {
        checked_out_commit()
    } else {
        let commit = abbreviate(&given.to_string_lossy());
        if commit.is_none() {
            println!(
                "cargo::error={VARIABLE} is {given:?}, but must be a commit id of at least {COMMIT_DIGITS} \
                 hexadecimal digits, as `git rev-parse HEAD` prints it"
            );
        }
        commit
    };
    let commit = commit.as_deref().unwrap_or("unknown");
    println!("cargo::rustc-env=KMS_VERSION_COMMIT={commit}");
}

/// Shortens a commit id to a fixed length, so that all builds of a commit report the same text.
fn abbreviate(id: &str) -> Option<String> {
    let is_id = id.len() >= COMMIT_DIGITS && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| id[..COMMIT_DIGITS].to_ascii_lowercase())
}

/// Returns the commit of the checkout, and tells Cargo which files change with it.
fn checked_out_commit() -> Option<String> {
    // A source archive may have been unpacked inside an unrelated repository.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    // A packed branch has no file until its next commit, so its folder is watched instead.
    let branch = branch.and_then(|name| git_path(&name));
    let branch = branch.and_then(|path| path.ancestors().find(|path| path.exists()).map(Path::to_owned));
    for path in [git_path("HEAD"), git_path("reftable"), branch].iter().flatten() {
        if path.exists() {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    abbreviate(&git(&["rev-parse", "HEAD"])?)
}

fn git_path(name: &str) -> Option<PathBuf> {
    git(&["rev-parse", "--git-path", name]).map(PathBuf::from)
}

/// Returns the output of a Git command, or `None` if Git is missing or the command fails.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
