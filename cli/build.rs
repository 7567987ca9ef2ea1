//! Lists the scenario files, which `rutter simulate` embeds.
use std::path::PathBuf;
use std::{env, fs};

const FOLDER: &str = "../simulation/scenarios";

fn main() {
    println!("cargo::rerun-if-changed={FOLDER}");
    let mut rows = Vec::new();
    for entry in fs::read_dir(FOLDER).expect("the scenarios exist") {
        let file = entry.expect("the folder is readable").file_name();
        if let Some(name) = file.to_string_lossy().strip_suffix(".txt") {
            let path = format!(r#"concat!(env!("CARGO_MANIFEST_DIR"), "/{FOLDER}/{name}.txt")"#);
            rows.push(format!("({name:?}, include_str!({path})),\n"));
        }
    }
    rows.sort();

    let output = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    fs::write(output.join("scenarios.rs"), format!("&[{}]", rows.concat()))
        .expect("OUT_DIR is writable");
}
