//! Compiles every .proto file under proto/. It uses protox, so protoc does not have to be installed.

#[path = "build/declared.rs"]
mod declared;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

use tonic_prost_build::Config;

/// The internal protocols that src/lib.rs exposes: file proto/kms/internal/v1/NAME.proto, package
/// `concord.kms.internal.NAME.v1`.
const INTERNAL: [&str; 7] = [
    "backup",
    "raft",
    "state",
    "replication",
    "rotation",
    "trail",
    "usage",
];

fn main() -> Result<(), Box<dyn Error>> {
    let root = Path::new("../../proto");
    println!("cargo::rerun-if-changed={}", root.display());
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=build");
    let out = PathBuf::from(env::var("OUT_DIR")?);

    let mut files = proto_files(&root.join("kms/v1"))?;
    files.extend(proto_files(&root.join("kms/internal/v1"))?);
    let descriptors = protox::compile(&files, [root])?;
    let declared = protox::Compiler::new([root])?
        .include_imports(true)
        .open_files(&files)?
        .descriptor_pool();
    let secret = declared::secret_messages(&declared);
    fs::write(out.join("declared.rs"), declared::macros(&declared, &secret))?;
    fs::write(
        out.join("access_effects.rs"),
        declared::access_effects(&declared)?,
    )?;

    let mut config = Config::new();
    // Use ordered maps, because hashed or printed output must not depend on a hasher's seed.
    config.btree_map(["."]);
    // The derived Debug would print secrets. src/redacted.rs implements Debug for these messages.
    config.skip_debug(secret.iter().map(|message| format!(".{}", message.full_name())));
    declared::derive_audit_serialize(&mut config, &declared);
    // kmsctl looks up a message's descriptor by type name.
    config.enable_type_names();
    // Use `Bytes`, so that log entries and snapshot chunks are not copied.
    config.bytes([".concord.kms.internal.raft.v1"]);
    tonic_prost_build::configure()
        .emit_rerun_if_changed(false)
        .out_dir(&out)
        .compile_fds_with_config(descriptors, config)?;

    for name in INTERNAL {
        let generated = out.join(format!("concord.kms.internal.{name}.v1.rs"));
        if root.join(format!("kms/internal/v1/{name}.proto")).exists() {
            if !generated.exists() {
                return Err(
                    format!("{name}.proto must have the package concord.kms.internal.{name}.v1").into(),
                );
            }
        } else {
            fs::write(generated, "")?;
        }
    }

    for api in ["kms", "admin"] {
        let file = root.join(format!("kms/v1/{api}.proto"));
        let mut compiler = protox::Compiler::new([root])?;
        compiler
            .include_imports(true)
            .include_source_info(false)
            .open_file(&file)?;
        fs::write(
            out.join(format!("{api}_descriptor.bin")),
            compiler.encode_file_descriptor_set(),
        )?;
    }
    Ok(())
}

/// Lists the .proto files directly in `folder`, sorted by name. A missing folder has none.
fn proto_files(folder: &Path) -> Result<Vec<PathBuf>, Box<dyn Error>> {
    if !folder.exists() {
        return Ok(Vec::new());
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "proto") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}
