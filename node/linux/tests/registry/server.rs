//! A registry on loopback whose answers a test can replace. It listens on two hosts, so that it can
//! redirect from one to the other, and it logs each request.
use node::image::digest_of;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub(super) const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";
/// The size of each layer's file, which does not compress.
pub(super) const LAYER_BYTES: usize = 64 * 1024;

/// The manifests and blobs of a registry. Each method returns the descriptor of what it adds.
#[derive(Default)]
pub(super) struct Content {
    /// The media type and the bytes, by their digest.
    blobs: BTreeMap<String, (String, Vec<u8>)>,
    /// The digest of the tag in each round. The last one stays.
    tags: Vec<String>,
}

impl Content {
    pub(super) fn add(&mut self, media_type: &str, bytes: impl Into<Vec<u8>>) -> Value {
        let bytes = bytes.into();
        let digest = digest_of(&bytes);
        let descriptor = json!({"mediaType": media_type, "digest": digest, "size": bytes.len()});
        self.blobs.insert(digest, (media_type.into(), bytes));
        descriptor
    }

    /// A layer with a random file. Its gzip has two members, as that of eStargz has several.
    pub(super) fn layer(&mut self) -> Value {
        let random = (0..LAYER_BYTES / 8).flat_map(|_| rt::random().to_le_bytes());
        let random: Vec<u8> = random.collect();
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(random.len() as u64);
        let mut archive = tar::Builder::new(Vec::new());
        archive.append_data(&mut header, "file", &random[..]).expect("appends");
        let archive = archive.into_inner().expect("an archive");

        let mut compressed = Vec::new();
        for part in [&archive[..512], &archive[512..]] {
            let mut member =
                flate2::write::GzEncoder::new(&mut compressed, flate2::Compression::fast());
            std::io::Write::write_all(&mut member, part)
                .and_then(|()| member.try_finish())
                .expect("compresses");
        }
        let mut descriptor = self.add(LAYER, compressed);
        descriptor["annotations"] = json!({"diff": digest_of(&archive)});
        descriptor
    }

    /// A manifest with `layers`, whose configuration has `architecture`.
    pub(super) fn manifest(&mut self, architecture: &str, layers: &[Value]) -> Value {
        let diff_ids: Vec<_> = layers.iter().map(|layer| &layer["annotations"]["diff"]).collect();
        let rootfs = json!({"type": "layers", "diff_ids": diff_ids});
        let config = json!({"os": "linux", "architecture": architecture, "rootfs": rootfs});
        let config = self.add("application/vnd.oci.image.config.v1+json", config.to_string());
        let manifest =
            json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers});
        self.add(MANIFEST, manifest.to_string())
    }

    /// A manifest for this machine with `count` new layers.
    pub(super) fn image(&mut self, count: usize) -> Value {
        let layers: Vec<_> = (0..count).map(|_| self.layer()).collect();
        self.manifest(rt::process::architecture(), &layers)
    }

    pub(super) fn index(&mut self, entries: &[Value]) -> Value {
        let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": entries});
        self.add(INDEX, index.to_string())
    }

    /// Gives the tag to `descriptor` in the next round.
    pub(super) fn tag(&mut self, descriptor: &Value) {
        self.tags.push(descriptor["digest"].as_str().expect("a digest").to_owned());
    }
}

/// What a request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// Also an index.
    Manifest,
    Configuration,
    Layer,
    Token,
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) method: String,
    /// With the query.
    pub(super) path: String,
    pub(super) target: Target,
    /// Which of the two hosts has received it.
    pub(super) host: usize,
    /// The number of earlier pulls.
    pub(super) round: usize,
    /// The number of earlier requests with the same method and target.
    pub(super) number: usize,
    pub(super) time: rt::Instant,
    pub(super) body: String,
    /// By their names in lower case.
    headers: BTreeMap<String, String>,
}

impl Request {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub(super) fn is_get(&self, target: Target) -> bool {
        self.method == "GET" && self.target == target
    }

    /// The tag or the digest.
    pub(super) fn version(&self) -> &str {
        last_segment(&self.path)
    }

    /// The first byte of its `Range`.
    pub(super) fn offset(&self) -> usize {
        let range = self.header("range").trim_start_matches("bytes=").trim_end_matches('-');
        range.parse().unwrap_or(0)
    }
}

#[derive(Default)]
pub(super) struct Reply {
    /// With 0, the connection closes without an answer.
    pub(super) status: u16,
    pub(super) headers: BTreeMap<&'static str, String>,
    pub(super) body: Vec<u8>,
    /// The connection closes after this many bytes of the body.
    pub(super) cut: Option<usize>,
    /// The reply waits until this condition holds.
    pub(super) after: Option<fn(&Registry) -> bool>,
}

impl Reply {
    pub(super) fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        let body = body.into();
        let length = body.len();
        Self { status, body, ..Self::default() }.with("content-length", length)
    }

    pub(super) fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.insert(name, value.to_string());
        self
    }

    pub(super) fn without(mut self, name: &str) -> Self {
        self.headers.remove(name);
        self
    }

    pub(super) fn cut(self, bytes: usize) -> Self {
        Self { cut: Some(bytes), ..self }
    }
}

/// Replaces the usual answer to some requests.
pub(super) type Behaviour = fn(&Registry, &Request) -> Option<Reply>;

pub(super) struct Registry {
    /// Host and port of the registry, and of the other server.
    pub(super) hosts: [String; 2],
    pub(super) round: AtomicUsize,
    content: Content,
    behaviour: Behaviour,
    log: Mutex<Vec<Request>>,
}

impl Registry {
    /// `fill` gets the URL of the other server.
    pub(super) async fn start(
        fill: impl FnOnce(&mut Content, &str),
        behaviour: Behaviour,
    ) -> Arc<Self> {
        let first = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let second = TcpListener::bind("127.0.0.2:0").await.expect("binds");
        let hosts = [&first, &second].map(|one| one.local_addr().expect("an address").to_string());
        let mut content = Content::default();
        fill(&mut content, &format!("http://{}", hosts[1]));

        let registry =
            Arc::new(Self { hosts, round: 0.into(), content, behaviour, log: Mutex::default() });
        for (host, listener) in [first, second].into_iter().enumerate() {
            let registry = registry.clone();
            rt::spawn("registry", async move {
                while let Ok((stream, _)) = listener.accept().await {
                    rt::spawn("registry connection", registry.clone().serve(stream, host));
                }
            });
        }
        registry
    }

    /// The digest that the tag has now.
    pub(super) fn tag(&self) -> &str {
        let tags = &self.content.tags;
        &tags[self.round.load(Ordering::Relaxed).min(tags.len() - 1)]
    }

    /// The digest of the last layer, if the tag stands for a manifest.
    pub(super) fn top_layer(&self) -> String {
        let manifest: Value =
            serde_json::from_slice(&self.content.blobs[self.tag()].1).expect("JSON");
        let last = manifest["layers"].as_array().and_then(|layers| layers.last());
        last.and_then(|layer| layer["digest"].as_str()).expect("a layer").to_owned()
    }

    pub(super) fn requests(&self, filter: impl Fn(&Request) -> bool) -> Vec<Request> {
        self.log.lock().iter().filter(|request| filter(request)).cloned().collect()
    }

    pub(super) fn count(&self, filter: impl Fn(&Request) -> bool) -> usize {
        self.requests(filter).len()
    }

    /// The usual answer, which follows `Range`.
    pub(super) fn usual(&self, request: &Request) -> Reply {
        self.part(request, request.offset())
    }

    /// The requested content from the byte `start`.
    pub(super) fn part(&self, request: &Request, start: usize) -> Reply {
        if request.target == Target::Token {
            return Reply::new(200, r#"{"token": "t", "access_token": "t"}"#);
        }
        let digest = if request.version() == "1" { self.tag() } else { request.version() };
        let Some((media_type, bytes)) = self.content.blobs.get(digest) else {
            return Reply::new(404, r#"{"errors": [{"message": "unknown content"}]}"#);
        };
        let reply = match start {
            0 => Reply::new(200, &bytes[..]),
            _ => Reply::new(206, &bytes[start..]).with(
                "content-range",
                format!("bytes {start}-{}/{}", bytes.len() - 1, bytes.len()),
            ),
        };
        reply.with("content-type", media_type).with("docker-content-digest", digest)
    }

    async fn serve(self: Arc<Self>, stream: TcpStream, host: usize) -> std::io::Result<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let request = self.read_request(&mut stream, host).await?;
            let reply = (self.behaviour)(&self, &request).unwrap_or_else(|| self.usual(&request));
            while reply.after.is_some_and(|condition| !condition(&self)) {
                rt::sleep(Duration::from_millis(10)).await;
            }
            if reply.status == 0 {
                return Ok(());
            }

            let mut bytes = format!("HTTP/1.1 {} Status\r\n", reply.status).into_bytes();
            for (name, value) in &reply.headers {
                bytes.extend(format!("{name}: {value}\r\n").bytes());
            }
            bytes.extend(b"\r\n");
            let body = if request.method == "HEAD" { &[][..] } else { &reply.body };
            let sent = reply.cut.unwrap_or(usize::MAX).min(body.len());
            bytes.extend(&body[..sent]);
            stream.write_all(&bytes).await?;
            if sent < body.len() || !reply.headers.contains_key("content-length") {
                return Ok(());
            }
        }
    }

    async fn read_request(
        &self,
        stream: &mut BufReader<TcpStream>,
        host: usize,
    ) -> std::io::Result<Request> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
        }
        let headers: BTreeMap<String, String> = head
            .lines()
            .filter_map(|line| line.split_once(": "))
            .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
            .collect();
        let length = headers.get("content-length").map_or(0, |text| text.parse().expect("digits"));
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await?;

        let mut words = head.split(' ').map(str::to_owned);
        let method = words.next().expect("a method");
        let path = words.next().expect("a path");
        let target = match self.content.blobs.get(last_segment(&path)) {
            _ if path.contains("/token") => Target::Token,
            _ if path.contains("/manifests/") => Target::Manifest,
            Some((media_type, _)) if media_type == LAYER => Target::Layer,
            _ => Target::Configuration,
        };
        let number = self.count(|earlier| earlier.method == method && earlier.target == target);
        let request = Request {
            method,
            path,
            target,
            host,
            round: self.round.load(Ordering::Relaxed),
            number,
            time: rt::now(),
            body: String::from_utf8_lossy(&body).into_owned(),
            headers,
        };
        self.log.lock().push(request.clone());
        Ok(request)
    }
}

fn last_segment(path: &str) -> &str {
    path.split('?').next().and_then(|path| path.rsplit('/').next()).unwrap_or_default()
}
