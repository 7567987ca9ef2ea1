//! Serves the console's built files (`dist`) below `/console/`, with the headers that protect the
//! page. The files are public: the page gets all its data from the Kubernetes API.
//!
//! Only `cli` imports this crate, so a change of the files rebuilds little.
//!
//! The content security policy allows only the console's own scripts, and no request to another
//! host. The page shows names, annotations, logs and Events as text.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper::header::{self, HeaderValue};
use hyper::{HeaderMap, Method, Response, StatusCode};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock, OnceLock};

/// The path of each file below `dist`, and its content.
static EMBEDDED: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// Names a folder that replaces `dist`, for work on the application. Releases ignore it.
const FOLDER_VARIABLE: &str = "RUTTER_CONSOLE_FILES";
/// The text in `index.html` that the nonce of each response replaces.
const NONCE_PLACEHOLDER: &str = "__NONCE__";
const MEMBER_SESSION: &str =
    r#"{"mode":"member","context":null,"namespace":null,"dir":null,"marks":[]}"#;
const TEXT: &str = "text/plain; charset=utf-8";

/// Answers a request for `/console` or a path below it. Returns `None` for any other path.
/// `session` is the content of `session.json`.
#[must_use]
pub fn serve(
    method: &Method,
    path: &str,
    headers: &HeaderMap,
    session: &Bytes,
) -> Option<Response<Bytes>> {
    static FILES: LazyLock<Files> = LazyLock::new(Files::of_process);
    FILES.serve(method, path, headers, session)
}

/// As `serve`, for a member: the page asks the user for a token.
#[must_use]
pub fn serve_for_member(
    method: &Method,
    path: &str,
    headers: &HeaderMap,
) -> Option<Response<Bytes>> {
    serve(method, path, headers, &Bytes::from_static(MEMBER_SESSION.as_bytes()))
}

/// Adds the headers that every response in the console's origin has. Unless the response has its
/// own policies, a browser neither runs nor stores it.
pub fn protect(headers: &mut HeaderMap) {
    for (name, value) in [
        ("content-security-policy", "sandbox; default-src 'none'; frame-ancestors 'none'"),
        ("cache-control", "no-store"),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "no-referrer"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
    ] {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}

enum Files {
    Embedded(BTreeMap<&'static str, Arc<File>>),
    /// Each request reads its file.
    Folder(PathBuf),
}

struct File {
    bytes: Bytes,
    /// Made only once, so that an anonymous client cannot keep a member busy.
    gzip: OnceLock<Bytes>,
}

impl File {
    fn new(bytes: Bytes) -> Arc<Self> {
        Arc::new(Self { bytes, gzip: OnceLock::new() })
    }

    fn compressed(&self) -> Bytes {
        let compress = || {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
            let written = encoder.write_all(&self.bytes).and_then(|()| encoder.finish());
            Bytes::from(written.expect("a write to memory succeeds"))
        };
        self.gzip.get_or_init(compress).clone()
    }
}

impl Files {
    fn of_process() -> Self {
        match std::env::var_os(FOLDER_VARIABLE) {
            Some(folder) if cfg!(debug_profile) => Self::Folder(folder.into()),
            _ => Self::embed(EMBEDDED),
        }
    }

    fn embed(files: &[(&'static str, &'static [u8])]) -> Self {
        let files = files.iter().map(|&(name, bytes)| (name, File::new(Bytes::from_static(bytes))));
        Self::Embedded(files.collect())
    }

    fn get(&self, name: &str) -> Option<Arc<File>> {
        match self {
            Self::Embedded(files) => files.get(name).cloned(),
            Self::Folder(folder) => Some(File::new(std::fs::read(folder.join(name)).ok()?.into())),
        }
    }

    fn serve(
        &self,
        method: &Method,
        path: &str,
        headers: &HeaderMap,
        session: &Bytes,
    ) -> Option<Response<Bytes>> {
        let rest = path.strip_prefix("/console")?;
        if !rest.is_empty() && !rest.starts_with('/') {
            return None;
        }

        let found = match rest {
            _ if method != Method::GET && method != Method::HEAD => {
                Some(without_body(StatusCode::METHOD_NOT_ALLOWED, "allow", "GET, HEAD"))
            }
            // The location is relative, because the path may have had a prefix.
            "" => Some(without_body(StatusCode::FOUND, "location", "console/")),
            "/" => self.page(),
            "/session.json" => Some(with_body(StatusCode::OK, "application/json", session.clone())),
            _ => rest.strip_prefix("/assets/").and_then(|name| self.asset(name, headers)),
        };
        let mut response = found.unwrap_or_else(|| {
            with_body(StatusCode::NOT_FOUND, TEXT, Bytes::from_static(b"no such file\n"))
        });

        protect(response.headers_mut());
        if method == Method::HEAD {
            *response.body_mut() = Bytes::new();
        }
        Some(response)
    }

    fn page(&self) -> Option<Response<Bytes>> {
        let file = self.get("index.html")?;
        let nonce = format!("{:016x}{:016x}", rt::random(), rt::random());
        let page = String::from_utf8_lossy(&file.bytes).replace(NONCE_PLACEHOLDER, &nonce);
        let policy = format!(
            "default-src 'none'; script-src 'self'; style-src 'self' 'nonce-{nonce}'; \
             style-src-attr 'none'; font-src 'self'; img-src 'self' data:; connect-src 'self'; \
             base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
        );
        let policy = HeaderValue::from_str(&policy).expect("the policy is ASCII");

        let mut response = with_body(StatusCode::OK, "text/html; charset=utf-8", page.into());
        response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
        Some(response)
    }

    fn asset(&self, name: &str, headers: &HeaderMap) -> Option<Response<Bytes>> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if name.starts_with('.') || !name.bytes().all(is_plain) {
            return None;
        }
        let file = self.get(&format!("assets/{name}"))?;
        let media_type = media_type(name);
        let is_text = media_type.starts_with("text/") || media_type.ends_with("+xml");
        let compress = is_text && accepts_gzip(headers);

        let body = if compress { file.compressed() } else { file.bytes.clone() };
        let mut response = with_body(StatusCode::OK, media_type, body);
        let mut set = |name: &'static str, value: &'static str| {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        };
        // The name contains a hash of the content.
        set("cache-control", "max-age=31536000, immutable");
        set("vary", "Accept-Encoding");
        if compress {
            set("content-encoding", "gzip");
        }
        Some(response)
    }
}

fn with_body(code: StatusCode, media_type: &'static str, body: Bytes) -> Response<Bytes> {
    let length = HeaderValue::from(body.len());
    let mut response = Response::new(body);
    *response.status_mut() = code;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response.headers_mut().insert(header::CONTENT_LENGTH, length);
    response
}

fn without_body(code: StatusCode, name: &'static str, value: &'static str) -> Response<Bytes> {
    let mut response = with_body(code, TEXT, Bytes::new());
    response.headers_mut().insert(name, HeaderValue::from_static(value));
    response
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("txt") => TEXT,
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        Some("woff") => "font/woff",
        Some("woff2") => "font/woff2",
        _ => "application/octet-stream",
    }
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    let list = headers.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    list.unwrap_or_default().split(',').any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, "q=1"));
        let weight = weight.trim().trim_start_matches("q=").parse::<f32>();
        coding.trim() == "gzip" && weight.is_ok_and(|weight| weight > 0.0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read as _;

    const SCRIPT: &[u8] = b"export const answer = 42;";

    fn example() -> Files {
        Files::embed(&[
            ("index.html", b"__NONCE__ __NONCE__".as_slice()),
            ("assets/a-1.js", SCRIPT),
            ("assets/a-1.woff2", b"font".as_slice()),
        ])
    }

    fn ask(files: &Files, method: Method, path: &str, encoding: &'static str) -> Response<Bytes> {
        let mut headers = HeaderMap::new();
        headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static(encoding));
        files.serve(&method, path, &headers, &Bytes::from_static(b"{}")).expect(path)
    }

    #[test]
    fn each_page_has_a_new_nonce_that_its_policy_names() {
        let pages = [(); 2].map(|()| ask(&example(), Method::GET, "/console/", "gzip"));
        assert_ne!(pages[0].body(), pages[1].body());

        let body = String::from_utf8_lossy(pages[0].body());
        let (nonce, again) = body.split_once(' ').expect("two nonces");
        assert_eq!((nonce.len(), nonce), (32, again));
        let headers = pages[0].headers();
        let policy = headers["content-security-policy"].to_str().expect("text");
        let start =
            format!("default-src 'none'; script-src 'self'; style-src 'self' 'nonce-{nonce}';");
        assert!(policy.starts_with(&start) && !policy.contains("sandbox"), "{policy}");
        assert_eq!(headers["cache-control"], "no-store");
        assert_eq!(headers["x-content-type-options"], "nosniff");
        assert_eq!(headers["referrer-policy"], "no-referrer");
        assert_eq!(headers["cross-origin-opener-policy"], "same-origin");
        assert_eq!(headers["cross-origin-resource-policy"], "same-origin");
    }

    #[test]
    fn text_is_compressed_once_and_only_if_the_client_accepts_gzip() {
        let files = example();
        let path = "/console/assets/a-1.js";
        let [first, second] = [(); 2].map(|()| ask(&files, Method::GET, path, "br, gzip;q=0.5"));
        assert_eq!(first.headers()["content-encoding"], "gzip");
        assert_eq!(first.headers()["cache-control"], "max-age=31536000, immutable");
        assert_eq!(first.body().as_ptr(), second.body().as_ptr());
        let mut plain = Vec::new();
        flate2::read::GzDecoder::new(&first.body()[..]).read_to_end(&mut plain).expect("gzip");
        assert_eq!(plain, SCRIPT);

        for encoding in ["", "br", "gzip;q=0"] {
            assert_eq!(&ask(&files, Method::GET, path, encoding).body()[..], SCRIPT, "{encoding}");
        }
        let font = ask(&files, Method::GET, "/console/assets/a-1.woff2", "gzip");
        assert!(!font.headers().contains_key("content-encoding"));
    }

    #[test]
    fn head_has_the_length_and_no_body_and_other_methods_are_refused() {
        let head = ask(&example(), Method::HEAD, "/console/assets/a-1.js", "");
        assert!(head.body().is_empty());
        assert_eq!(head.headers()["content-length"], HeaderValue::from(SCRIPT.len()));
        assert_eq!(ask(&example(), Method::POST, "/console/", "").status().as_u16(), 405);
    }

    #[test]
    fn only_the_page_the_session_and_the_assets_exist() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(dir.path().join("assets")).expect("a folder");
        for name in ["index.html", "private", "assets/a-1.js"] {
            std::fs::write(dir.path().join(name), name).expect("written");
        }
        for files in [example(), Files::Folder(dir.path().to_owned())] {
            for (path, code) in [
                ("/console", 302),
                ("/console/", 200),
                ("/console/session.json", 200),
                ("/console/assets/a-1.js", 200),
                ("/console/assets/b-1.js", 404),
                ("/console/assets/", 404),
                ("/console/assets/../private", 404),
                ("/console/assets/%2e%2e%2fprivate", 404),
                ("/console/assets//etc/passwd", 404),
                ("/console/private", 404),
                ("/console/index.html", 404),
            ] {
                assert_eq!(ask(&files, Method::GET, path, "").status().as_u16(), code, "{path}");
            }
        }
        for path in ["/", "/consoles", "/api/console/"] {
            assert!(serve_for_member(&Method::GET, path, &HeaderMap::new()).is_none(), "{path}");
        }
    }

    #[test]
    fn every_built_file_is_served_with_a_known_type() {
        let files = Files::embed(EMBEDDED);
        for (name, _) in EMBEDDED {
            let path = format!("/console/{}", name.trim_end_matches("index.html"));
            let response = ask(&files, Method::GET, &path, "");
            assert_eq!(response.status(), StatusCode::OK, "{name}");
            assert_ne!(response.headers()["content-type"], "application/octet-stream", "{name}");
        }
    }
}
