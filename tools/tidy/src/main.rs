//! The rules of the codebase, as tests that only read text and so need no other crate. The program
//! writes the typed views: `cargo run -p rutter-tidy`.
#[cfg(test)]
mod bodies;
#[cfg(test)]
mod commands;
#[cfg(test)]
mod cycles;
#[cfg(test)]
mod documents;
#[cfg(test)]
mod dropped_errors;
#[cfg(test)]
mod durable_files;
#[cfg(test)]
mod kind_names;
#[cfg(test)]
mod layers;
#[cfg(test)]
mod limits;
#[cfg(test)]
mod mechanisms;
#[cfg(test)]
mod operating_systems;
#[cfg(test)]
mod recursion;
#[cfg(test)]
mod repository;
#[cfg(test)]
mod statements;
#[cfg(test)]
mod string_errors;
#[cfg(test)]
mod string_paths;
#[cfg(test)]
mod texts;
#[cfg(test)]
mod tokens;
mod typed_views;
#[cfg(test)]
mod user_files;
#[cfg(test)]
mod validated_writes;

use std::path::{Path, PathBuf};

fn main() -> std::io::Result<()> {
    for (path, text) in typed_views::generate() {
        // Writing an unchanged file would rebuild api.
        if std::fs::read_to_string(root().join(&path)).ok().as_ref() != Some(&text) {
            std::fs::write(root().join(&path), text)?;
            println!("wrote {path}");
        }
    }
    Ok(())
}

/// The root of the repository. Cargo's variable is read at run time, because clones may share this
/// binary.
fn root() -> PathBuf {
    let manifest = std::env::var("CARGO_MANIFEST_DIR").expect("cargo runs this program");
    Path::new(&manifest).ancestors().nth(2).expect("the crate is in tools/tidy").to_owned()
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
