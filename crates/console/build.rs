//! Lists the files under `assets/`, so that the library embeds each of them.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=assets");
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("assets");

    let mut source = String::new();
    for folder in ["shared", "account", "operator"] {
        let mut files = Vec::new();
        collect_files(&root.join(folder), &mut files)?;
        files.sort();

        source += &format!("static {}: &[File] = &[\n", folder.to_uppercase());
        for file in files {
            let name = file.strip_prefix(&root)?;
            source += &format!("    ({name:?}, include_bytes!({file:?})),\n");
        }
        source += "];\n";
    }

    fs::write(PathBuf::from(env::var("OUT_DIR")?).join("files.rs"), source)?;
    Ok(())
}

/// Adds the files below `folder`, except hidden ones such as an editor's swap files.
fn collect_files(folder: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        if entry.file_type()?.is_dir() {
            collect_files(&entry.path(), files)?;
        } else {
            files.push(entry.path());
        }
    }
    Ok(())
}
