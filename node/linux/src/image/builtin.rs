//! The built-in image `rutter.dev/hello`, made of the running binary and its shared libraries. It
//! needs no registry.
use super::integrity::{LayerSizes, LayerState};
use super::{Image, ImageConfig};
use crate::context::Context as _;
use crate::elf::interpreter;
use crate::tree;
use node::image::ImageError;
use node::image::reference::Reference;
use std::fs::File;
use std::path::{Path, PathBuf};

/// The image for a container that mounts the binary itself. If the binary is on another file
/// system than the images, this saves a copy of it.
pub(crate) const WITHOUT_BINARY: &str = "rutter.dev/hello:without-binary";

/// Returns the same image for every tag but that of `WITHOUT_BINARY`.
///
/// # Errors
/// If the binary or its libraries cannot be linked or copied.
pub(super) fn image(
    sizes: &LayerSizes,
    dir: &Path,
    binary: &Path,
    reference: &Reference,
) -> Result<Image, ImageError> {
    let meta = std::fs::metadata(binary).cannot_on("read the binary", binary)?;
    let stamp = meta
        .modified()
        .ok()
        .and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok())
        .unwrap_or_default();
    let lacks_binary = reference.to_string() == WITHOUT_BINARY;
    let variant = if lacks_binary { WITHOUT_BINARY } else { "" };
    let mark = node::image::digest_of(
        format!("{} {} {}{variant}", binary.display(), meta.len(), stamp.as_nanos()).as_bytes(),
    );
    let layer_dir = dir.join("layers").join(format!("builtin-{}", &mark["sha256:".len()..][..16]));
    if sizes.layer_state(&layer_dir) != LayerState::Intact {
        let temporary = dir.join("coming").join(format!("{:016x}.builtin", rt::random()));
        let fill = if lacks_binary { add_libraries } else { fill };
        fill(&temporary, binary).cannot("create the built-in image")?;
        let committed = sizes.commit_layers(&[(&temporary, &layer_dir)]);
        // It is left if another pull was faster.
        tree::remove_or_warn(&temporary);
        committed?;
    }
    let config = ImageConfig {
        entrypoint: Some(vec!["/rutter".into(), "hello".into()]),
        env: Some(vec!["LD_LIBRARY_PATH=/lib".into(), "PATH=/:/bin".into()]),
        working_dir: "/".into(),
        ..ImageConfig::default()
    };
    Ok(Image {
        id: format!("{}@{mark}", reference.repository()),
        names: vec![reference.to_string()],
        bytes: meta.len(),
        config,
        lowers: vec![layer_dir],
        builtin: true,
        ..Image::default()
    })
}

/// Copies the image's files to `root`, unless it has them already. In a container of any image,
/// `ROOT/loader --library-path ROOT/lib ROOT/rutter` then runs the binary.
///
/// # Errors
/// If `root` holds other files, or the binary or its libraries cannot be copied.
pub fn install(root: &Path, binary: &Path) -> std::io::Result<()> {
    if root.join("loader").exists() {
        return Ok(());
    }
    let temporary = root.with_extension(format!("{:016x}", rt::random()));
    let installed = fill(&temporary, binary).and_then(|()| rt::durable::commit(&temporary, root));
    installed.inspect_err(|_| tree::remove_or_warn(&temporary))
}

fn fill(root: &Path, binary: &Path) -> std::io::Result<()> {
    add_libraries(root, binary)?;
    let program = root.join("rutter");
    std::fs::hard_link(std::fs::canonicalize(binary)?, &program).or_else(|_| copy(binary, &program))
}

fn add_libraries(root: &Path, binary: &Path) -> std::io::Result<()> {
    for part in ["lib", "tmp", "etc", "proc", "sys", "dev"] {
        std::fs::create_dir_all(root.join(part))?;
    }
    let Some(loader) = interpreter(&File::open(binary)?)? else { return Ok(()) };
    // Ask the dynamic loader for the libraries, as `ldd` does.
    let listing =
        std::process::Command::new(binary).env("LD_TRACE_LOADED_OBJECTS", "1").output()?;
    for path in libraries(&String::from_utf8_lossy(&listing.stdout)) {
        if let Some(name) = path.file_name() {
            copy(&path, &root.join("lib").join(name))?;
        }
    }
    let target = root.join(loader.strip_prefix("/").unwrap_or(&loader));
    if let Some(parent) = target.parent() {
        std::fs::create_dir_all(parent)?;
    }
    if !target.exists() {
        copy(&loader, &target)?;
    }
    copy(&loader, &root.join("loader"))
}

/// Libraries are never hard links, because `chown -R` on the node's directory would then change the
/// machine's own.
fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::copy(from, to).map(drop)
}

/// Paths in the loader's own listing: `libc.so.6 => /lib/libc.so.6 (0x…)`.
fn libraries(listing: &str) -> Vec<PathBuf> {
    let path = |line: &str| {
        line.split_once("=> ")
            .and_then(|(_, rest)| rest.split(' ').next())
            .filter(|path| path.starts_with('/'))
            .map(PathBuf::from)
    };
    listing.lines().filter_map(path).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;
    use std::os::unix::fs::FileExt as _;

    #[test]
    fn a_damaged_image_is_made_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let binary = dir.path().join("program");
        std::fs::write(&binary, "a program").expect("writes");
        let find = || {
            let store = crate::image::store::ImageStore::open(&dir.path().join("images"), &binary)
                .expect("opens");
            let image = store.find("rutter.dev/hello").expect("reads").expect("it is built in");
            image.lowers[0].join("rutter")
        };
        let file = find();
        // It is a hard link, so emptying it would change the binary.
        std::fs::remove_file(&file).and_then(|()| File::create(&file)).expect("empties");
        assert_eq!(std::fs::read(find()).expect("reads"), b"a program");
    }

    #[test]
    fn the_elf_interpreter_is_found_in_the_headers_unless_they_are_damaged() {
        let interpreter_of = |bytes: &[u8]| {
            let mut file = tempfile::tempfile().expect("a file");
            file.write_all(bytes).expect("writes");
            interpreter(&file).ok()
        };
        let mut headers = vec![0; 4096];
        let own = File::open("/proc/self/exe").expect("ourselves");
        own.read_exact_at(&mut headers, 0).expect("reads");
        assert!(interpreter_of(&headers).flatten().is_some_and(|path| path.is_file()));
        assert_eq!(interpreter_of(b"#!/bin/sh\n"), Some(None));
        for cut in [0, 3, 5, 40, 60, 64, 100] {
            assert_eq!(interpreter_of(&headers[..cut]), None);
        }
        headers[32..64].fill(0xff);
        assert_eq!(interpreter_of(&headers), None);
    }

    #[test]
    fn an_image_shares_no_library_with_the_machine() {
        use std::os::unix::fs::MetadataExt as _;
        let root = tempfile::tempdir().expect("a directory");
        fill(root.path(), &std::env::current_exe().expect("ourselves"))
            .expect("the files are copied");
        for file in ["loader", "lib/libc.so.6"] {
            assert_eq!(
                std::fs::metadata(root.path().join(file)).expect("it exists").nlink(),
                1,
                "{file}"
            );
        }
    }

    #[test]
    fn library_paths_are_parsed_from_the_loader_output() {
        let listing =
            "\tlinux-vdso.so.1 (0x1)\n\tlibc.so.6 => /lib/libc.so.6 (0x2)\n\t/lib64/ld.so (0x3)\n";
        assert_eq!(libraries(listing), [PathBuf::from("/lib/libc.so.6")]);
    }
}
