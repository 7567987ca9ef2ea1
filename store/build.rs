//! Finds the system's RocksDB for the linker (`docs/CONTRIBUTING.md`).
//!
//! The bindings are those of a newer RocksDB. `tools/scripts/rocksdb-signatures` checks that each
//! function that Rutter calls has the same signature in both versions.
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

const LIBRARY: &str = "librocksdb.so";

fn main() {
    println!("cargo::rerun-if-env-changed=ROCKSDB_COMPILE");
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    let bundled = env::var("ROCKSDB_COMPILE").is_ok_and(|value| value == "1" || value == "true");
    if bundled || env::var_os("CARGO_FEATURE_DISK").is_none() {
        return;
    }
    // `.cargo/config.toml` sets the variable. A library in that folder needs no help.
    let Some(folder) = env::var_os("ROCKSDB_LIB_DIR") else { return };
    if Path::new(&folder).join(LIBRARY).exists() {
        return;
    }

    let Some(library) = system_library() else {
        println!(
            "cargo::error=this system has no {LIBRARY}: run `apt-get install librocksdb-dev`, or \
             set ROCKSDB_COMPILE=1 to compile RocksDB, which takes a quarter of an hour"
        );
        return;
    };

    // Versions before 8 lack one function that the crate refers to and Rutter never calls. A linker
    // script with the library's name defines it. The address 0 is never reached: the function frees
    // a write buffer manager, and a program that creates one does not link with these versions.
    let script = format!(
        "INPUT({})\nPROVIDE(rocksdb_write_buffer_manager_destroy = 0);\n",
        library.display()
    );
    let output = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    std::fs::write(output.join(LIBRARY), script).expect("OUT_DIR is writable");
    println!("cargo::rustc-link-search=native={}", output.display());
    println!("cargo::rerun-if-changed={}", library.display());
}

/// Asks the C compiler, which prints the bare name if it finds no library.
fn system_library() -> Option<PathBuf> {
    let output = Command::new("cc").arg(format!("-print-file-name={LIBRARY}")).output().ok()?;
    let path = PathBuf::from(str::from_utf8(&output.stdout).ok()?.trim());
    path.canonicalize().ok()
}
