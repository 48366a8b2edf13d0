//! Lists the manual's pages for operators, so that `kmsctl console` can serve them without a network.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../..");
    let mut rows = Vec::new();
    for folder in ["concepts", "guides", "operations", "runbooks"] {
        println!("cargo::rerun-if-changed=../../docs/{folder}");
        for entry in fs::read_dir(root.join("docs").join(folder))? {
            let file = entry?.path();
            if file.extension().is_some_and(|extension| extension == "md") {
                let path = format!("/{}", file.strip_prefix(&root)?.display());
                rows.push(format!("({path:?}, include_str!({file:?})),\n"));
            }
        }
    }
    rows.sort();
    let source = format!("&[{}]", rows.concat());
    fs::write(PathBuf::from(env::var("OUT_DIR")?).join("manual.rs"), source)?;
    Ok(())
}
