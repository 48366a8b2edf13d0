//! Builds the programs that tests run, so that no test runs a stale one.

use anyhow::{Context, anyhow, ensure};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

/// Names a folder with programs that are already built, such as the shipped ones.
pub(crate) const PREBUILT: &str = "CONCORD_BINARIES";

/// The arguments of each `cargo build`. The `faults` feature is enabled here, because Cargo would unify a
/// dependency's feature into the server of `cargo build --workspace --release`.
const BUILDS: [&str; 2] = [
    "--package kms-dependency-features --features kms-dependency-features/faults \
     --package kms-server --bin kmsd --package kms-cli --bin kmsctl \
     --package kms-local-cluster --bin local-cluster --package kms-tests --example aws_sdk_kms",
    "--package kms-faulty-pkcs11",
];

/// Returns the folder of the programs under test. Unless [`PREBUILT`] is set, the first call builds them.
pub(crate) fn programs() -> anyhow::Result<PathBuf> {
    static BUILT: LazyLock<anyhow::Result<PathBuf>> = LazyLock::new(build);
    match std::env::var_os(PREBUILT) {
        Some(folder) => Ok(folder.into()),
        None => BUILT.as_ref().cloned().map_err(|error| anyhow!("{error:#}")),
    }
}

/// Finds a file that only the tests' own build has, even if the programs come from elsewhere.
pub(crate) fn built_file(name: &str) -> anyhow::Result<PathBuf> {
    programs()?;
    let path = own_folder()?.join(name);
    ensure!(
        path.is_file(),
        "{} is missing, and is not built while {PREBUILT} is set",
        path.display()
    );
    Ok(path)
}

/// Returns the output folder of the running executable's profile, such as `target/debug`.
fn own_folder() -> anyhow::Result<PathBuf> {
    let program = std::env::current_exe()?;

    // A test is in `build/PACKAGE/HASH/out` below that folder, and any other program directly in it.
    let is_test = program
        .ancestors()
        .nth(4)
        .is_some_and(|folder| folder.ends_with("build"))
        && program.parent().is_some_and(|folder| folder.ends_with("out"));
    let folder = program.ancestors().nth(if is_test { 5 } else { 1 });
    Ok(folder.context("this program is in no folder")?.to_owned())
}

/// Cargo releases its lock before it runs a test, so the test can run Cargo in the same target folder.
fn build() -> anyhow::Result<PathBuf> {
    let folder = own_folder()?;
    let (target, name) = folder
        .parent()
        .zip(folder.file_name())
        .context("this program is not in a target folder")?;
    let profile = if name == "debug" { "dev".as_ref() } else { name };

    for arguments in BUILDS {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.arg("build").args(arguments.split(' '));
        cargo
            .arg("--target-dir")
            .arg(target)
            .arg("--profile")
            .arg(profile);
        cargo.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
        let status = cargo.stdin(Stdio::null()).status().context("cannot run Cargo")?;
        ensure!(
            status.success(),
            "cannot build the programs under test: see Cargo's errors above"
        );
    }
    Ok(folder)
}
