//! Pulls from private, mirrored and slow registries, which a small local server simulates.
use node::image::digest_of;
use node::runtime::{Credentials, RuntimeError};
use node_linux::image::endpoint::RegistryEndpoint;
use node_linux::image::registry::pull;
use node_linux::image::store::ImageStore;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// `ann:secret`.
const WANTED: &str = "authorization: Basic YW5uOnNlY3JldA==";

/// Serves the paths of `content`, if `private` only with the right name and password. A path that
/// ends in `/slow` gets no answer.
async fn registry(content: BTreeMap<String, Vec<u8>>, private: bool) -> String {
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
        let path = head.split(' ').nth(1).unwrap_or_default();
        if path.ends_with("/slow") {
            std::future::pending::<()>().await;
        }
        let (status, body): (&str, &[u8]) = match content.get(path) {
            _ if private && !head.contains(WANTED) => {
                ("401 Unauthorized\r\nwww-authenticate: Basic realm=\"r\"", b"")
            }
            Some(body) => ("200 OK", body),
            None => ("404 Not Found", b""),
        };
        stream
            .write_all(
                format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n", body.len()).as_bytes(),
            )
            .await?;
        stream.write_all(body).await?;
    }
}

/// The registry's content for the image `repository:1`.
fn image(repository: &str) -> BTreeMap<String, Vec<u8>> {
    let layer = vec![0_u8; 1_024];
    let config = json!({"rootfs": {"type": "layers", "diff_ids": [digest_of(&layer)]}})
        .to_string()
        .into_bytes();
    let manifest = json!({
        "config": {"digest": digest_of(&config)},
        "layers": [{"digest": digest_of(&layer)}],
    })
    .to_string();
    let blob = |bytes: &[u8]| format!("/v2/{repository}/blobs/{}", digest_of(bytes));
    BTreeMap::from([
        (blob(&layer), layer.clone()),
        (blob(&config), config.clone()),
        (format!("/v2/{repository}/manifests/1"), manifest.into_bytes()),
    ])
}

fn store(dir: &Path) -> ImageStore {
    ImageStore::open(dir, Path::new("/none")).expect("opens")
}

#[tokio::test]
async fn a_private_registry_requires_valid_credentials() {
    let dir = tempfile::tempdir().expect("a directory");
    let images = Arc::new(store(dir.path()));
    let name = format!("{}/team/app:1", registry(image("team/app"), true).await);
    let known =
        |password: &str| Some(Credentials { user: "ann".into(), password: password.into() });
    for wrong in [None, known("guess")] {
        assert!(matches!(pull(&images, &name, wrong).await, Err(RuntimeError::Pull(_))));
    }
    assert_eq!(
        pull(&images, &name, known("secret")).await.map(|image| image.names).expect("succeeds"),
        vec![name]
    );
}

#[tokio::test]
async fn a_pull_tries_a_mirror_before_the_registry() {
    let dir = tempfile::tempdir().expect("a directory");
    let (empty, mirror) =
        (registry(BTreeMap::new(), false).await, registry(image("hub/library/app"), false).await);
    let endpoints = [format!("docker.io=http://{empty}"), format!("docker.io=http://{mirror}/hub")];
    let endpoints = endpoints.map(|text| text.parse::<RegistryEndpoint>().expect("an address"));
    let images = Arc::new(store(dir.path()).with_endpoints(endpoints.to_vec()));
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
    let slow = (images.clone(), format!("{address}/app:slow"));
    let slow = rt::spawn("slow pull", async move { pull(&slow.0, &slow.1, None).await });
    rt::sleep(Duration::from_millis(100)).await;
    let other =
        rt::timeout(Duration::from_secs(10), pull(&images, &format!("{address}/app:1"), None))
            .await;
    assert!(matches!(other, Some(Ok(_))), "{other:?}");
    drop(slow);
}
