//! Lists the files of `dist`, which the crate embeds.
use std::path::PathBuf;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-changed=dist");
    // No profile has debug assertions, so they cannot tell a release from another build.
    println!("cargo::rustc-check-cfg=cfg(debug_profile)");
    if env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
        println!("cargo::rustc-cfg=debug_profile");
    }

    let mut names = vec!["index.html".to_owned()];
    for entry in fs::read_dir("dist/assets").into_iter().flatten() {
        let name = entry.expect("dist/assets is readable").file_name();
        names.push(format!("assets/{}", name.to_string_lossy()));
    }
    names.sort();

    let mut list = String::new();
    for name in names {
        let path = format!(r#"concat!(env!("CARGO_MANIFEST_DIR"), "/dist/", {name:?})"#);
        list += &format!("({name:?}, include_bytes!({path}).as_slice()),\n");
    }
    let output = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    fs::write(output.join("files.rs"), format!("&[\n{list}]\n")).expect("OUT_DIR is writable");
}
