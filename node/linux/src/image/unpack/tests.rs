//! Tests of hostile layers, and of what containerd refuses. `tests/images.rs` compares the rest.
use super::*;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use tar::EntryType::{self, Link, Regular, Symlink};

/// Each entry has a type, a path, and a content or target.
fn archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for &(kind, path, text) in entries {
        let (key, content) = if kind == Regular { ("comment", text) } else { ("linkpath", "") };
        let records = [("path", path.as_bytes()), (key, text.as_bytes())];
        builder.append_pax_extensions(records).expect("appends");
        let mut header = tar::Header::new_ustar();
        header.set_entry_type(kind);
        header.set_size(content.len() as u64);
        header.set_mode(if kind == Link { 0o777 } else { 0o644 });
        header.set_cksum();
        builder.append(&header, content.as_bytes()).expect("appends");
    }
    builder.into_inner().expect("an archive")
}

/// Unpacks the blobs, lowest first, to `dir/0`, `dir/1` and so on. Returns the layers, top first.
fn stack(dir: &Path, blobs: &[Vec<u8>]) -> io::Result<Vec<PathBuf>> {
    let budget = Budget::new(Some(1));
    let mut layers = Vec::new();
    for blob in blobs {
        layers.insert(0, dir.join(layers.len().to_string()));
        layer(&blob[..], &layers, &budget)?;
    }
    Ok(layers)
}

#[test]
fn layers_unpack_compressed_or_not() {
    let plain = archive(&[(Regular, "a/b", "text")]);
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&plain).expect("writes");
    let level = ruzstd::encoding::CompressionLevel::Fastest;
    let zstd = ruzstd::encoding::compress_to_vec(&plain[..], level);
    let skippable = [&[0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0], &zstd[..]].concat();
    for blob in [plain.clone(), gzip.finish().expect("gzip"), zstd, skippable] {
        let dir = tempfile::tempdir().expect("a directory");
        let digest = layer(&blob[..], &[dir.path().join("0")], &Budget::new(None));
        assert_eq!(digest.expect("unpacks"), node::image::digest_of(&plain));
        assert_eq!(fs::read(dir.path().join("0/a/b")).expect("a file"), b"text");
    }
}

#[test]
fn a_layer_cannot_reach_outside_its_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let outside = dir.path().join("outside");
    fs::create_dir(&outside).expect("a directory");
    fs::write(outside.join("file"), "host").expect("a file");
    let state = || {
        let meta = fs::metadata(outside.join("file")).expect("it stays");
        let count = fs::read_dir(&outside).expect("lists").count();
        (count, meta.ino(), meta.len(), meta.mode(), meta.nlink(), meta.mtime())
    };
    let before = state();

    let absolute = outside.to_str().expect("UTF-8");
    for (index, way) in ["../../outside", absolute].into_iter().enumerate() {
        let file = format!("{way}/file");
        let attacks = [
            vec![(Regular, &*file, "changed")],
            vec![(Link, "a", &file)],
            vec![(Symlink, "a", &file), (Link, "b", "a")],
            vec![(Symlink, "a", &file), (Regular, "a", "changed")],
            vec![(Symlink, "a", way), (Regular, "a/new/file", "changed")],
            vec![(Symlink, "a", way), (Regular, "a/.wh.file", "")],
            vec![(Symlink, "a", way), (Link, "b", "a/file")],
        ];
        for (number, attack) in attacks.iter().enumerate() {
            let layered = attack.chunks(1).map(archive).collect();
            for (name, blobs) in [("one", vec![archive(attack)]), ("many", layered)] {
                let home = dir.path().join(format!("{name}-{index}-{number}"));
                fs::create_dir(&home).expect("a directory");
                let result = stack(&home, &blobs);
                assert_eq!(state(), before, "{attack:?}: {result:?}");
            }
        }
    }
}

#[test]
fn damaged_and_excessive_layers_are_refused_with_the_reason() {
    let deep = "d/".repeat(50_000) + "file";
    let mut sparse = tar::Builder::new(Vec::new());
    sparse.append_pax_extensions([("GNU.sparse.size", &b"600000000"[..])]).expect("appends");
    let mut header = tar::Header::new_ustar();
    header.set_size(0);
    sparse.append_data(&mut header, "holes", io::empty()).expect("appends");
    let sparse = sparse.into_inner().expect("an archive");
    let table = [
        (vec![archive(&[(Regular, ".wh...", "")])], "the whiteout names no file"),
        (vec![archive(&[(Symlink, "a", "a"), (Regular, "a/b", "")])], "symbolic links"),
        (vec![archive(&[(Regular, &deep, "")])], "too long"),
        (vec![archive(&[(Regular, "a", "text")])[..1_538].to_vec()], "ends within a file"),
        (vec![b"this is no archive".to_vec()], "ends within a header"),
        // Each layer alone is small enough.
        (vec![sparse.clone(), sparse], "--max-image-gib"),
    ];
    for (blobs, expected) in table {
        let dir = tempfile::tempdir().expect("a directory");
        let error = stack(dir.path(), &blobs).expect_err(expected).to_string();
        assert!(error.contains(expected) && error.len() < 400, "{error}");
    }
}

#[test]
fn a_hard_link_into_a_lower_layer_shares_a_copy_of_the_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let lower = archive(&[(Regular, "usr/bin/a", "text"), (Symlink, "bin", "usr/bin")]);
    let upper = archive(&[(Link, "b", "bin/a"), (Link, "c", "/usr/bin/a")]);
    let layers = stack(dir.path(), &[lower, upper]).expect("unpacks");

    let meta = |path: &str| fs::metadata(dir.path().join(path)).expect("a file");
    assert_eq!(fs::read(layers[0].join("b")).expect("a file"), b"text");
    assert_eq!([meta("1/b").ino(), meta("1/c").ino()], [meta("1/usr/bin/a").ino(); 2]);
    assert_eq!((meta("0/usr/bin/a").nlink(), meta("0/usr/bin/a").mode() & 0o777), (1, 0o644));
}

#[test]
fn a_copy_of_an_image_lacks_what_whiteouts_and_opaque_directories_hide() {
    let dir = tempfile::tempdir().expect("a directory");
    let files = |paths: &[&'static str]| {
        archive(&paths.iter().map(|path| (Regular, *path, "")).collect::<Vec<_>>())
    };
    let lower = files(&["a/deleted", "a/kept", "a/replaced", "b/hidden"]);
    let upper =
        files(&["a/.wh.deleted", "a/replaced", "a/.wh.replaced", "b/new", "b/.wh..wh..opq"]);
    let layers = stack(dir.path(), &[lower, upper]).expect("unpacks");
    Layers(&layers).copy(Path::new("/"), &dir.path().join("copy")).expect("copies");

    let names = |path: &str| {
        let entries = fs::read_dir(dir.path().join(path)).expect("lists");
        let mut names: Vec<_> = entries.map(|entry| entry.expect("lists").file_name()).collect();
        names.sort();
        names
    };
    assert_eq!(names("copy/a"), ["kept", "replaced"]);
    assert_eq!(names("copy/b"), ["new"]);
}
