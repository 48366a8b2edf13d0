//! The shipped build leaves no builder's path in its programs. The long tier compares two whole builds.

use super::files;
use kms_harness::scratch::Scratch;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Compiles Rust and C files from each kind of folder, by their absolute paths as Cargo and build scripts do.
const BUILD: &str = r#"
    mkdir -p crates "$CARGO_HOME/registry" && generated=$CARGO_TARGET_DIR/$(rustc --print host-tuple) && mkdir -p "$generated"
    echo 'const char *path(void) { return __FILE__; }' > "$CARGO_HOME/registry/path.c"
    echo 'pub const PATH: &str = file!();' > "$generated/generated.rs"
    cat > crates/main.rs << END
        #[path = "$generated/generated.rs"] mod generated;
        unsafe extern "C" { fn path() -> *const u8; }
        fn main() { assert_eq!(unsafe { path() }, generated::PATH.as_ptr()); }
END
    cc ${CFLAGS:-} -c "$CARGO_HOME/registry/path.c" -o path.o
    rustc ${RUSTFLAGS:-} --edition 2024 -C link-arg=path.o -o program "$PWD/crates/main.rs"
"#;

/// Returns the program that `wrapper` builds in `folder`, and whether it passes the check.
fn build_in(folder: &Path, wrapper: &Path) -> anyhow::Result<(Vec<u8>, bool)> {
    fs::create_dir(folder)?;
    let command = |program: &Path| {
        let mut command = Command::new(program);
        command
            .current_dir(folder)
            .env("CARGO_HOME", folder.join("cargo"))
            .env("CARGO_TARGET_DIR", folder.join("output"));
        command
    };

    let built = command(wrapper).args(["bash", "-ec", BUILD]).output()?;
    anyhow::ensure!(built.status.success(), "{built:?}");
    let checked = command(&files::absolute("packaging/check-paths"))
        .arg("program")
        .output()?;
    Ok((fs::read(folder.join("program"))?, checked.status.success()))
}

#[test]
fn remapped_builds_in_two_folders_are_identical() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("build-paths")?;
    let (root, remap) = (
        scratch.path().canonicalize()?,
        files::absolute("packaging/remap-paths"),
    );

    let (_, passes) = build_in(&root.join("plain"), Path::new("env"))?;
    assert!(!passes, "the check has missed the paths");
    let (first, passes) = build_in(&root.join("first"), &remap)?;
    assert!(passes, "the program has a path");
    let (second, _) = build_in(&root.join("the-second"), &remap)?;
    assert!(first == second, "the programs differ");

    let recipe = files::read("packaging/build")?;
    assert!(recipe.contains("packaging/remap-paths ") && recipe.contains("packaging/check-paths "));
    scratch.passed();
    Ok(())
}
