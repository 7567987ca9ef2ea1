//! The suite `dev-loop` pushes with Docker, Podman, Tilt and ko.
use super::content::{PushError, RegistryContent};
use super::route::{RegistryRoute, is_localhost, parameter};
use node::image::digest_of;
use serde_json::json;
use std::assert_matches;
use std::path::Path;

const LIMIT: u64 = 10_000;

fn add_blob(content: &RegistryContent, bytes: &[u8]) -> Result<String, PushError> {
    let mut upload = content.begin_upload()?;
    content.append(&mut upload, bytes)?;
    content.finish_upload(upload, &digest_of(bytes))?;
    Ok(digest_of(bytes))
}

/// Pushes an image with a base layer that all share, and a layer of its own.
fn push(content: &RegistryContent, tag: &str, bytes: usize) -> Result<String, PushError> {
    let base = add_blob(content, &[0; 2_000])?;
    let own = add_blob(content, tag.repeat(bytes).as_bytes())?;
    let manifest = json!({"config": {"digest": own}, "layers": [{"digest": base}]}).to_string();
    content.add_manifest("shop/web", tag, Some("a/b"), manifest.as_bytes())
}

fn bytes_on_disk(dir: &Path) -> u64 {
    ["blobs", "uploads"].map(|name| crate::disk_usage::lengths(&dir.join(name)).bytes).iter().sum()
}

#[test]
fn a_push_removes_the_image_that_was_used_longest_ago() {
    let dir = tempfile::tempdir().expect("a directory");
    let content = RegistryContent::open(dir.path(), LIMIT).expect("opens");
    for tag in ["a", "b", "c"] {
        push(&content, tag, 2_000).expect("fits");
    }
    assert!(content.use_manifest("shop/web", "a").is_some());
    push(&content, "d", 2_000).expect("fits");
    assert_eq!(content.tags("shop/web"), ["a", "c", "d"]);
    assert!(bytes_on_disk(dir.path()) <= LIMIT);

    add_blob(&content, b"of an interrupted push").expect("fits");
    let smaller = RegistryContent::open(dir.path(), 5_000).expect("opens");
    assert_eq!(smaller.tags("shop/web"), ["d"]);
    assert!(bytes_on_disk(dir.path()) <= 5_000);
}

#[test]
fn a_refused_push_removes_no_image() {
    let dir = tempfile::tempdir().expect("a directory");
    let content = RegistryContent::open(dir.path(), LIMIT).expect("opens");
    push(&content, "a", 2_000).expect("fits");
    assert_matches!(push(&content, "b", 10_001), Err(PushError::TooLarge { .. }));
    assert_matches!(push(&content, "c", 9_000), Err(PushError::TooLarge { .. }));

    let missing = json!({"config": {"digest": digest_of(b"none")}, "layers": []}).to_string();
    let add =
        |reference, text: &str| content.add_manifest("x", reference, Some("a/b"), text.as_ref());
    assert_matches!(add("1", &missing), Err(PushError::MissingBlob(_)));
    assert_matches!(add("1", "{}"), Err(PushError::NoManifest));
    assert_matches!(add("sha256:00", &missing), Err(PushError::WrongDigest));
    let upload = content.begin_upload().expect("begins");
    assert_matches!(content.finish_upload(upload, "sha256:../x"), Err(PushError::WrongDigest));

    assert_eq!(content.tags("shop/web"), ["a"]);
    assert!(bytes_on_disk(dir.path()) <= 2 * LIMIT);
}

#[test]
fn an_index_goes_before_its_manifests() {
    let dir = tempfile::tempdir().expect("a directory");
    let content = RegistryContent::open(dir.path(), LIMIT).expect("opens");
    let index = json!({"manifests": [{"digest": push(&content, "a", 4_000).expect("fits")}]});
    content.add_manifest("multi", "1", Some("a/b"), index.to_string().as_bytes()).expect("fits");
    push(&content, "b", 4_000).expect("fits");
    assert_eq!(Vec::from_iter(content.repositories()), ["shop/web"]);
    assert_eq!(content.tags("shop/web"), ["b"]);
}

#[test]
fn a_path_is_read_from_its_end() {
    for (path, route) in [
        ("/v2/", Some(RegistryRoute::Version)),
        ("/v2/a/blobs/manifests/1", Some(RegistryRoute::Manifest("a/blobs", "1"))),
        ("/v2/a/blobs/uploads/", Some(RegistryRoute::Uploads("a"))),
        ("/v2/a/b/blobs/uploads/7", Some(RegistryRoute::Upload("a/b", "7"))),
        ("/v2/tags/tags/list", Some(RegistryRoute::Tags("tags"))),
        ("/v2/../manifests/1", None),
        ("/v2/A/manifests/1", None),
        ("/v2/a/manifests/x:y", None),
    ] {
        assert_eq!(RegistryRoute::parse(path), route, "{path}");
    }
    assert_eq!(parameter("a=1&digest=sha256%3A0", "digest").as_deref(), Some("sha256:0"));
    assert!(is_localhost("localhost:5000") && !is_localhost("localhost.example:5000"));
}
