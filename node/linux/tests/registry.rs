//! Pulls from private, mirrored and slow registries, which a small local server simulates.
mod behaviours;
mod server;
mod stored;

use node::image::digest_of;
use node::runtime::{Credentials, RuntimeError};
use node_linux::image::registries::Registries;
use node_linux::image::registry::pull;
use node_linux::image::store::ImageStore;
use serde_json::json;
use std::assert_matches;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// `ann:secret`.
const WANTED: &str = "authorization: Basic YW5uOnNlY3JldA==";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// Serves the paths of `content`, if `private` only with the right name and password. Content that
/// is `slow` gets no answer. Content that starts with `HTTP/1.1 ` is a status and headers.
pub(crate) async fn registry(content: BTreeMap<String, Vec<u8>>, private: bool) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let address = listener.local_addr().expect("an address").to_string();
    let content = Arc::new(content);
    drop(rt::spawn("registry", async move {
        while let Ok((stream, _)) = listener.accept().await {
            drop(rt::spawn("registry connection", answer(stream, content.clone(), private)));
        }
    }));
    address
}

async fn answer(
    stream: TcpStream,
    content: Arc<BTreeMap<String, Vec<u8>>>,
    private: bool,
) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        let path = head.split([' ', '?']).nth(1).unwrap_or_default();
        if content.get(path).is_some_and(|body| body == b"slow") {
            std::future::pending::<()>().await;
        }
        let (status, body): (&str, &[u8]) = match content.get(path) {
            _ if private && !head.contains(WANTED) => {
                ("401 Unauthorized\r\nwww-authenticate: Basic realm=\"r\"", b"")
            }
            Some(body) => {
                match str::from_utf8(body).ok().and_then(|text| text.strip_prefix("HTTP/1.1 ")) {
                    Some(_) if head.contains("Bearer token") => ("200 OK", &content["manifest"]),
                    Some(status) => (status, b""),
                    None => ("200 OK", body),
                }
            }
            None => ("404 Not Found", b""),
        };
        let kind = if path.contains("/manifests/") { MANIFEST } else { "application/octet-stream" };
        let headers = format!("content-type: {kind}\r\ncontent-length: {}", body.len());
        stream.write_all(format!("HTTP/1.1 {status}\r\n{headers}\r\n\r\n").as_bytes()).await?;
        if !head.starts_with("HEAD ") {
            stream.write_all(body).await?;
        }
    }
}

/// The registry's content for the image `repository:1`.
pub(crate) fn image(repository: &str) -> BTreeMap<String, Vec<u8>> {
    let layer = vec![0_u8; 1_024];
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let rootfs = json!({"type": "layers", "diff_ids": [digest_of(&layer)]});
    let config = json!({"os": "linux", "architecture": architecture, "rootfs": rootfs});
    let config = config.to_string().into_bytes();
    let describe = |kind: &str, bytes: &[u8]| {
        let kind = format!("application/vnd.oci.image.{kind}");
        json!({"mediaType": kind, "digest": digest_of(bytes), "size": bytes.len()})
    };
    let manifest = json!({
        "schemaVersion": 2,
        "config": describe("config.v1+json", &config),
        "layers": [describe("layer.v1.tar", &layer)],
    });
    let manifest = manifest.to_string().into_bytes();
    let blob = |bytes: &[u8]| format!("/v2/{repository}/blobs/{}", digest_of(bytes));
    BTreeMap::from([
        (blob(&layer), layer.clone()),
        (blob(&config), config.clone()),
        (format!("/v2/{repository}/manifests/{}", digest_of(&manifest)), manifest.clone()),
        (format!("/v2/{repository}/manifests/1"), manifest),
    ])
}

fn store(dir: &Path) -> ImageStore {
    ImageStore::open(dir, Path::new("/none")).expect("opens").with_local_registries()
}

/// A store with these values of `--registry`. It never calls a registry itself that has a mirror.
fn store_with_endpoints(dir: &Path, flags: impl IntoIterator<Item = String>) -> Arc<ImageStore> {
    let endpoints = flags.into_iter().map(|flag| flag.parse().expect("an endpoint")).collect();
    let registries = Registries::default().with_endpoints(endpoints).without_default_endpoints();
    Arc::new(store(dir).with_registries(registries))
}

/// A store that follows `registries` to other hosts on loopback.
fn trusting_store(dir: &Path, registries: &[&server::Registry]) -> Arc<ImageStore> {
    let hosts = registries.iter().map(|registry| &registry.hosts[0]);
    store_with_endpoints(dir, hosts.map(|host| format!("{host}=http://{host}")))
}

#[tokio::test]
async fn a_registry_on_the_node_must_be_configured() {
    let dir = tempfile::tempdir().expect("a directory");
    let images = Arc::new(ImageStore::open(dir.path(), Path::new("/none")).expect("opens"));
    let address = registry(image("app"), false).await;
    for host in [&address, "localhost:1", "0x7f.1", "169.254.169.254"] {
        let error = pull(&images, &format!("{host}/app:1"), None).await.expect_err(host);
        assert!(error.to_string().contains(&format!("--registry {host}=")), "{error}");
    }
}

#[tokio::test]
async fn a_private_registry_requires_valid_credentials() {
    let dir = tempfile::tempdir().expect("a directory");
    let images = Arc::new(store(dir.path()));
    let name = format!("{}/team/app:1", registry(image("team/app"), true).await);
    let known =
        |password: &str| Some(Credentials { user: "ann".into(), password: password.into() });
    for wrong in [None, known("guess")] {
        assert_matches!(pull(&images, &name, wrong).await, Err(RuntimeError::Pull(_)));
    }
    assert_eq!(
        pull(&images, &name, known("secret")).await.map(|image| image.names).expect("succeeds"),
        vec![name]
    );
}

#[tokio::test]
async fn another_image_cannot_get_private_content_by_its_digest() {
    let dir = tempfile::tempdir().expect("a directory");
    let images = Arc::new(store(dir.path()));
    let private = format!("{}/app:1", registry(image("app"), true).await);
    let known = || Some(Credentials { user: "ann".into(), password: "secret".into() });
    let layers = pull(&images, &private, known()).await.expect("succeeds").lowers;
    assert_eq!(pull(&images, &private, known()).await.expect("succeeds").lowers, layers);

    // This registry answers for each blob, but does not have it.
    let mut empty = image("app");
    for (_, blob) in empty.iter_mut().filter(|(path, _)| path.contains("/blobs/")) {
        blob.clear();
    }
    // This one has the configuration, which names the unpacked layer, and a layer of its own.
    let mut other_layer = image("app");
    let private_layer = digest_of(&[0; 1_024]);
    let own = vec![0; 2_048];
    let manifest = other_layer.get_mut("/v2/app/manifests/1").expect("a manifest");
    *manifest = String::from_utf8_lossy(manifest).replace(&private_layer, &digest_of(&own)).into();
    other_layer.insert(format!("/v2/app/blobs/{}", digest_of(&own)), own);
    for content in [empty, other_layer] {
        let found = pull(&images, &format!("{}/app:1", registry(content, false).await), None).await;
        assert_matches!(found, Err(RuntimeError::InvalidImage(_)));
    }
}

#[tokio::test]
async fn a_pull_tries_a_mirror_before_the_registry() {
    let dir = tempfile::tempdir().expect("a directory");
    let empty = registry(BTreeMap::new(), false).await;
    let mirror = registry(image("hub/library/app"), false).await;
    let endpoints = [format!("docker.io=http://{empty}"), format!("docker.io=http://{mirror}/hub")];
    let images = store_with_endpoints(dir.path(), endpoints);
    assert_eq!(
        pull(&images, "app:1", None).await.map(|image| image.names).expect("succeeds"),
        vec!["docker.io/library/app:1"]
    );
}

#[tokio::test]
async fn a_slow_pull_does_not_block_other_pulls() {
    let dir = tempfile::tempdir().expect("a directory");
    let images = Arc::new(store(dir.path()));
    let address = registry(image("app"), false).await;
    // Another registry never sends a layer of the same image.
    let mut content = image("app");
    content.insert(format!("/v2/app/blobs/{}", digest_of(&[0; 1_024])), b"slow".into());
    let slow = (images.clone(), format!("{}/app:1", registry(content, false).await));
    let slow = rt::spawn("slow pull", async move { pull(&slow.0, &slow.1, None).await });
    rt::sleep(Duration::from_millis(100)).await;
    let other =
        rt::timeout(Duration::from_secs(10), pull(&images, &format!("{address}/app:1"), None))
            .await;
    assert_matches!(other, Some(Ok(_)));
    drop(slow);
}

#[tokio::test]
async fn only_a_configured_registry_may_refer_to_local_or_plain_http_addresses() {
    let manifest = image("app")["/v2/app/manifests/1"].clone();
    let local = BTreeMap::from([
        ("/token".to_owned(), br#"{"access_token": "token"}"#.to_vec()),
        ("/manifest".to_owned(), manifest.clone()),
    ]);
    let local = registry(local, false).await;
    let realm = |url: &str| format!("401 No\r\nwww-authenticate: Bearer realm=\"{url}/token\"");
    let redirect = |url: &str| format!("307 Moved\r\nlocation: {url}/manifest");
    let table = [
        (format!("http://{local}"), "does not use HTTPS"),
        (format!("https://{local}"), "loopback or link-local"),
        ("https://localhost".into(), "loopback or link-local"),
        ("https://0x7f.1".into(), "loopback or link-local"),
        ("https://[::ffff:169.254.169.254]".into(), "loopback or link-local"),
    ];
    for (url, expected) in table {
        for response in [realm(&url), redirect(&url)] {
            let mut content = image("app");
            content.insert("manifest".into(), manifest.clone());
            content.insert("/v2/app/manifests/1".into(), format!("HTTP/1.1 {response}").into());
            let address = registry(content, false).await;
            let name = format!("{address}/app:1");
            let dir = tempfile::tempdir().expect("a directory");

            let error = pull(&Arc::new(store(dir.path())), &name, None).await.expect_err(&response);
            let setting = format!("{address}=http://{address}");
            let error = error.to_string();
            assert!(error.contains(expected) && error.ends_with(&setting), "{error}");
            if url.starts_with("http:") {
                let images = store_with_endpoints(dir.path(), [setting]);
                pull(&images, &name, None).await.expect(&response);
            }
        }
    }
}

#[tokio::test]
async fn an_oversized_image_or_configuration_is_not_stored() {
    let config = vec![b' '; 5 << 20];
    let layer = json!({"digest": digest_of(b""), "size": 600 << 20});
    for (layers, expected) in [
        (Vec::new(), "larger than 4194304 bytes"),
        (vec![layer.clone(); 2], "--max-image-gib"),
        (vec![layer; 501], "501 layers"),
    ] {
        let manifest = json!({"config": {"digest": digest_of(&config)}, "layers": layers});
        let content = BTreeMap::from([
            ("/v2/app/manifests/1".to_owned(), manifest.to_string().into_bytes()),
            (format!("/v2/app/blobs/{}", digest_of(&config)), config.clone()),
        ]);
        let name = format!("{}/app:1", registry(content, false).await);
        let dir = tempfile::tempdir().expect("a directory");
        let images = Arc::new(store(dir.path()).with_size_limit(1));

        let error = pull(&images, &name, None).await.expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
        assert!(!images.blob(&digest_of(&config)).expect("a path").exists());
    }
}
