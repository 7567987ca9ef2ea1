//! `rutter console`: what its proxy refuses, the loss of a member, and a simulated run.
#![expect(clippy::disallowed_methods, reason = "a fake server runs in threads")]
use crate::cluster::machines::Machines;
use crate::cluster::{rutter, text};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use testing::{Process, TIMEOUT, eventually};

const NAMESPACES: &str = "/api/v1/namespaces";

/// A running `rutter console`.
pub(crate) struct Console {
    child: Process,
    host: String,
    /// The random path, with its leading slash.
    prefix: String,
    /// The end of the printed URL, from its `#` on.
    fragment: String,
}

struct Reply {
    code: u16,
    /// In lower case.
    head: String,
    body: String,
}

impl Reply {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.body))
    }
}

impl Console {
    /// Starts it with `--dir` or `--kubeconfig`.
    pub(crate) fn start(flag: &str, path: &Path) -> Self {
        Self::spawn(Command::new(rutter()).args(["console", "--no-open", flag]).arg(path))
    }

    fn spawn(command: &mut Command) -> Self {
        let child = Process::spawn(command.args(["--output", "json"]).stdout(Stdio::piped()));
        let mut console =
            Self { child, host: String::new(), prefix: String::new(), fragment: String::new() };
        let mut line = String::new();
        let stdout = console.child.0.stdout.as_mut().expect("the stream is piped");
        BufReader::new(stdout).read_line(&mut line).expect("a line");

        let printed: Value = serde_json::from_str(&line).expect("the console has started");
        let url = printed["url"].as_str().expect("a URL");
        let (base, fragment) = url.split_once("/console/").expect(url);
        let (host, secret) =
            base.strip_prefix("http://").and_then(|base| base.split_once('/')).expect(url);
        console.fragment = fragment.to_owned();
        console.host = host.to_owned();
        console.prefix = format!("/{secret}");
        console
    }

    /// Sends a request with these header lines, and with the right `Host` unless they have one.
    fn open(&self, line: &str, headers: &[&str]) -> TcpStream {
        let mut request = format!("{line}\r\n");
        if !headers.iter().any(|header| header.starts_with("Host:")) {
            request += &format!("Host: {}\r\n", self.host);
        }
        for header in headers {
            request += &format!("{header}\r\n");
        }
        let mut socket = TcpStream::connect(&self.host).expect("the console listens");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        socket.write_all(format!("{request}\r\n").as_bytes()).expect("written");
        socket
    }

    /// With HTTP/1.0, the body ends with the connection and has no chunks.
    fn ask(&self, method: &str, path: &str, headers: &[&str]) -> Reply {
        let mut answer = String::new();
        let mut socket = self.open(&format!("{method} {path} HTTP/1.0"), headers);
        socket.read_to_string(&mut answer).expect("an answer");
        let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
        let code = head.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a code");
        Reply { code, head: head.to_lowercase(), body: body.to_owned() }
    }

    /// The status code of a request without a body.
    pub(crate) fn code(&self, method: &str, path: &str) -> u16 {
        self.ask(method, &format!("{}{path}", self.prefix), &["Content-Length: 0"]).code
    }

    /// Gets a path below the random one.
    fn get(&self, path: &str, headers: &[&str]) -> Reply {
        self.ask("GET", &format!("{}{path}", self.prefix), headers)
    }

    /// Opens a WebSocket, and waits for the columns of a table.
    fn watch_table(&self) {
        let line = format!("GET {}{NAMESPACES}?watch=true&accept=table HTTP/1.1", self.prefix);
        let origin = format!("Origin: http://{}", self.host);
        let headers = [
            origin.as_str(),
            "Connection: Upgrade",
            "Upgrade: websocket",
            "Sec-WebSocket-Version: 13",
            "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==",
        ];
        let mut socket = self.open(&line, &headers);
        let mut received = String::new();
        while !received.contains("columnDefinitions") {
            let mut buffer = [0; 4_096];
            let count = socket.read(&mut buffer).expect("a message");
            received += &text(&buffer[..count]);
            assert!(count > 0 && received.starts_with("HTTP/1.1 101"), "{received}");
        }
    }
}

/// Answers with a page that has the request's head, and sets a cookie.
fn echo(mut socket: TcpStream) {
    let lines = BufReader::new(&socket).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let body = head.join("\n");
    let response = format!(
        "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nSet-Cookie: a=b\r\nConnection: close\r\n\
         Access-Control-Allow-Origin: *\r\nContent-Security-Policy: script-src *\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    // The console's first connection has no request.
    let _ = socket.write_all(response.as_bytes());
}

/// Starts a server that echoes, and returns a folder with its `kubeconfig`.
fn fake_cluster() -> tempfile::TempDir {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let server = format!("http://{}", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        for socket in listener.incoming().map_while(Result::ok) {
            std::thread::spawn(move || echo(socket));
        }
    });
    let context = json!({"cluster": "c", "user": "u", "namespace": "shop"});
    let config = json!({
        "current-context": "fake", "contexts": [{"name": "fake", "context": context}],
        "clusters": [{"name": "c", "cluster": {"server": server}}],
        "users": [{"name": "u", "user": {"token": "lent"}}],
    });
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("kubeconfig"), config.to_string()).expect("writes");
    dir
}

#[test]
fn the_console_refuses_other_sites_and_wrong_paths() {
    let dir = fake_cluster();
    let console = Console::start("--kubeconfig", &dir.path().join("kubeconfig"));
    let own = format!("Origin: http://{}", console.host);
    for (header, code) in [
        (own.as_str(), 200),
        ("Sec-Fetch-Site: same-origin", 200),
        ("Sec-Fetch-Site: none", 200),
        ("Host: localhost:8000", 200),
        ("Host: evil.test", 403),
        ("Host: 127.0.0.1.evil.test:80", 403),
        ("Origin: http://evil.test", 403),
        ("Origin: http://127.0.0.1:1", 403),
        ("Origin: null", 403),
        ("Sec-Fetch-Site: cross-site", 403),
        ("Sec-Fetch-Site: same-site", 403),
    ] {
        for path in ["/console/", "/console/session.json", NAMESPACES] {
            assert_eq!(console.get(path, &[header]).code, code, "{path} with {header}");
        }
    }

    let prefix = &console.prefix;
    let wrong = [String::new(), format!("{}x", &prefix[..prefix.len() - 1]), format!("{prefix}0")];
    for start in wrong {
        for path in ["/", "/console/", NAMESPACES] {
            let reply = console.ask("GET", &format!("{start}{path}"), &[]);
            assert_eq!(reply.code, 404, "{start}{path}");
            assert!(!reply.head.contains(prefix) && !reply.body.contains(prefix));
        }
    }
}

#[test]
fn the_console_refuses_the_proxy_subresource_in_every_spelling() {
    let dir = fake_cluster();
    let console = Console::start("--kubeconfig", &dir.path().join("kubeconfig"));
    for (path, code) in [
        ("/api/v1/namespaces/a/pods/p/proxy", 403),
        ("/api/v1/namespaces/a/services/https:s:443/proxy/page?a=b", 403),
        ("/api/v1/nodes/n1/proxy/", 403),
        ("/api/v1/watch/namespaces/a/pods/p/proxy/", 403),
        ("/asof/7/api/v1/namespaces/a/pods/p/proxy/", 403),
        ("/%61pi/v1/nodes/n1/%70roxy/", 403),
        ("/api/v1/nodes/n1%2Fproxy/", 403),
        ("/api/v1/nodes//n1/proxy/", 403),
        ("//api/v1/nodes/n1/proxy/", 403),
        ("/apis//v1/nodes/n1/proxy/", 403),
        ("/version/../api/v1/nodes/n1/proxy/", 403),
        ("/api/v1/namespaces/proxy/pods/proxy/log", 200),
        ("/asof/-15m/apis/apps/v1/namespaces/proxy/deployments/proxy", 200),
    ] {
        assert_eq!(console.get(path, &[]).code, code, "{path}");
    }
}

#[test]
fn the_console_sends_only_the_lent_identity_and_returns_nothing_active() {
    let dir = fake_cluster();
    let console = Console::start("--kubeconfig", &dir.path().join("kubeconfig"));
    let session = console.get("/console/session.json", &[]).json();
    let expected =
        json!({"mode": "lent", "context": "fake", "namespace": "shop", "dir": null, "marks": []});
    assert_eq!(session, expected);

    let headers = ["Authorization: Bearer other", "Cookie: other=1", "X-Remote-User: other"];
    let Reply { head, body, .. } = console.get("/api/v1/pods?limit=1", &headers);
    assert!(body.starts_with("GET /api/v1/pods?limit=1 HTTP/1.1"), "{body}");
    assert!(body.contains("authorization: Bearer lent") && !body.contains("other"), "{body}");
    assert!(body.contains("user-agent: rutter-console/"), "{body}");
    assert!(head.contains("content-security-policy: sandbox;"), "{head}");
    assert!(head.contains("x-content-type-options: nosniff"), "{head}");
    for absent in ["set-cookie", "access-control", "script-src"] {
        assert!(!head.contains(absent), "{head}");
    }
    for header in ["Impersonate-User: ann", "Impersonate-Group: system:masters"] {
        assert_eq!(console.get(NAMESPACES, &[header]).code, 403, "{header}");
    }
}

#[test]
fn the_browser_of_the_console_gets_a_url_that_works_once() {
    let dir = fake_cluster();
    let program = dir.path().join("xdg-open");
    std::fs::write(&program, "#!/bin/sh\necho \"$1\" >\"$0.url\"\n").expect("writes");
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).expect("sets");
    let mut command = Command::new(rutter());
    command.args(["console", "--kubeconfig"]).arg(dir.path().join("kubeconfig"));
    let console = Console::spawn(command.env("DISPLAY", ":0").env("PATH", dir.path()));

    let url = eventually("the browser is opened", || {
        let url = std::fs::read_to_string(dir.path().join("xdg-open.url")).ok()?;
        url.strip_suffix('\n').map(str::to_owned)
    });
    assert!(!url.contains(&console.prefix), "{url}");
    let path = url.strip_prefix(&format!("http://{}", console.host)).expect("the same host");
    let first = console.ask("GET", path, &[]);
    let location = format!("location: {}/console/", console.prefix);
    assert!(first.code == 302 && first.head.contains(&location), "{}", first.head);
    assert_eq!(console.ask("GET", path, &[]).code, 404);
}

#[test]
fn every_member_serves_the_console_and_the_proxy_survives_the_loss_of_one() {
    const PORT: u16 = 21_543;
    let mut members = Machines::new(PORT, &[]);
    members.found();
    for port in PORT + 1..=PORT + 3 {
        let urls =
            ["", "session.json"].map(|file| format!("https://127.0.0.1:{port}/console/{file}"));
        let output = Command::new("curl").args(["-sik", "--noproxy", "*"]).args(urls).output();
        let printed = text(&output.expect("curl runs").stdout);
        for part in ["script-src 'self'", "<html", r#""mode":"member""#] {
            assert!(printed.contains(part), "{part}: {printed}");
        }
    }

    let console = Console::start("--kubeconfig", &members.config("m1"));
    assert_eq!(console.get(NAMESPACES, &[]).json()["kind"], "NamespaceList");
    console.watch_table();

    members.kill("m1");
    eventually("another member answers", || console.get(NAMESPACES, &[]).code == 200);
    console.watch_table();

    members.kill("m2");
    members.kill("m3");
    let reply = console.get(NAMESPACES, &[]);
    assert!(reply.code == 503 && reply.body.contains("cannot be reached"), "{}", reply.body);
}

#[test]
fn the_console_opens_a_simulated_run_with_its_faults_and_its_violation() {
    let dir = tempfile::tempdir().expect("a directory");
    let scenario = "members 3\nnodes 1\nfor 8s\nat 1s for 6s stop m2\n\
                    expect at least 9999 evictions granted\n";
    std::fs::write(dir.path().join("scenario"), scenario).expect("writes");
    let line = "simulate --seed 3 --runs 1 --scenario scenario --log run".split(' ');
    let output = Command::new(rutter()).args(line).current_dir(dir.path()).output();
    let output = output.expect("rutter runs");
    let printed = text(&output.stdout) + &text(&output.stderr);
    assert!(!output.status.success() && printed.contains("rutter console --dir run"), "{printed}");

    for folder in ["run", "run/m2"] {
        let console = Console::start("--dir", &dir.path().join(folder));
        let session = console.get("/console/session.json", &[]).json();
        assert_eq!(session["mode"], "stopped");
        assert_eq!(console.fragment, "", "an `expect` line has no moment");
        let marks = session["marks"].as_array().expect("marks");
        let [fault, violation] = marks.as_slice() else { panic!("{session}") };
        assert_eq!((&fault["type"], &fault["name"]), (&json!("fault"), &json!("stop")));
        assert_eq!(
            (&violation["type"], &violation["endTime"]),
            (&json!("violation"), &Value::Null)
        );

        let namespace = console.get(&format!("{NAMESPACES}/default"), &[]).json();
        let created = &namespace["metadata"]["creationTimestamp"];
        let times = [created, &fault["time"], &fault["endTime"], &violation["time"]]
            .map(|time| model::revision::Millis::parse(time.as_str().expect("a time")));
        let times = times.map(|time| time.expect("RFC 3339").0);
        assert!(times.is_sorted() && times[3] - times[0] < 3_600_000, "{created}: {session}");
        // The clocks of two members may differ by two seconds.
        assert!((3_500..8_500).contains(&(times[2] - times[1])), "{session}");

        let path = format!("{}{NAMESPACES}/kube-public", console.prefix);
        assert!(console.ask("DELETE", &path, &[]).code >= 400, "the directory is read-only");
    }
}

#[test]
fn the_console_opens_a_simulated_run_at_the_revision_of_its_violation() {
    let dir = tempfile::tempdir().expect("a directory");
    let scenario = "members 1\nnodes 1\nfor 1s\nnetwork 200us\ndisk 5ms\nkeep all\n\
                    client-pause 10ms\nclients 3 counters\nfaults none\n";
    std::fs::write(dir.path().join("scenario"), scenario).expect("writes");
    let line = "simulate --threads 1 --scenario scenario --inject patch-conflict-ignored --log run";
    let output = Command::new(rutter()).args(line.split(' ')).current_dir(dir.path()).output();
    let printed = text(&output.expect("rutter runs").stdout);

    let console = Console::start("--dir", &dir.path().join("run"));
    let revision = console.fragment.strip_prefix("#/?at=").expect(&printed);
    assert!(printed.contains(&format!("began, revision {revision}, entry")), "{printed}");
    assert_eq!(console.get(&format!("/asof/{revision}{NAMESPACES}"), &[]).code, 200);
}
