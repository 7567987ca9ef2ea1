//! Invalid input to running members: wrong tokens, names, addresses and directories, another
//! cluster's credentials, and random bytes. Each must give a clear error and the right exit code,
//! without affecting valid clients.
#![allow(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]

use crate::cluster::machines::Machines;
use crate::cluster::{rutter, text};
use std::io::{Read as _, Write as _};
use std::net::{TcpStream, UdpSocket};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Runs `rutter` and returns its exit code and last error line.
fn run(dir: &Path, line: &str) -> (Option<i32>, String) {
    let mut command = Command::new("timeout");
    command.arg("100").arg(rutter()).args(line.split_whitespace()).current_dir(dir);
    let output =
        command.env_remove("KUBECONFIG").stdin(Stdio::null()).output().expect("rutter runs");
    let printed = text(&output.stderr);
    assert!(!printed.contains("panicked"), "rutter {line}: {printed}");
    (output.status.code(), printed.trim_end().lines().last().unwrap_or_default().to_owned())
}

/// Asserts that the command fails with an error line that contains the expected text and advice.
fn assert_fails(dir: &Path, line: &str, expected: &str) {
    let (code, printed) = run(dir, line);
    assert_eq!(code, Some(1), "rutter {line}: {printed}");
    assert!(
        printed.starts_with("rutter: ") && printed.contains("; ") && printed.contains(expected),
        "rutter {line}: {printed}"
    );
}

fn token(members: &Machines, flags: &[&str]) -> String {
    let made = members.rutter("m1", &[&["token"], flags].concat());
    made["token"].as_str().expect("a token").to_owned()
}

/// Deterministic pseudo-random bytes.
fn noise(state: &mut u64) -> u8 {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    (*state >> 56) as u8
}

/// Sends random datagrams, some with QUIC headers.
fn noise_on_link(address: &str) {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("binds");
    let mut state = 7;
    for number in 0..3_000_usize {
        let mut packet: Vec<u8> = (0..number % 1_400).map(|_| noise(&mut state)).collect();
        let heads: [&[u8]; 4] = [&[], &[0xc3, 0, 0, 0, 1, 8], &[0xe3, 0, 0, 0, 1, 20], &[0x43]];
        for (to, from) in packet.iter_mut().zip(heads[number % 4]) {
            *to = *from;
        }
        // Lost datagrams do not matter.
        let _ = socket.send_to(&packet, address);
    }
}

/// Sends plain HTTP and invalid TLS handshakes, and opens silent connections.
fn noise_on_api(address: &str) {
    let mut state = 11;
    let mut silent = Vec::new();
    for number in 0..200_usize {
        let mut stream = TcpStream::connect(address).expect("the member listens");
        stream.set_read_timeout(Some(Duration::from_secs(10))).expect("a limit");
        match number % 4 {
            0 => silent.push(stream),
            1 => {
                // The server may close the connection first.
                let _ = stream.write_all(b"GET /api/v1/nodes HTTP/1.1\r\nHost: x\r\n\r\n");
                let mut answer = Vec::new();
                let _ = stream.read_to_end(&mut answer);
                assert!(!text(&answer).contains("NodeList"), "nothing is served without TLS");
            }
            _ => {
                let mut bytes: Vec<u8> = (0..number * 50).map(|_| noise(&mut state)).collect();
                for (to, from) in bytes.iter_mut().zip([0x16, 3, 1, 2, 0]) {
                    *to = from;
                }
                let _ = stream.write_all(&bytes);
            }
        }
    }
}

#[test]
fn invalid_input_is_rejected_without_affecting_the_cluster() {
    let mut ours = Machines::new(18_250, &[]);
    let mut other = Machines::new(18_270, &[]);
    ours.found();
    other.begin("m1", &["--found"]);
    let dir = ours.dir.path().to_owned();
    let acknowledged = ours.create("m1", "a", 10, 100);
    let before = ours.agree("m1", 3);
    let member = token(&ours, &["--role", "member"]);
    let node = token(&ours, &["--role", "node"]);
    let foreign = token(&other, &["--role", "member"]);

    check_tokens(&ours, &member, &node, &foreign);
    check_names_and_addresses(&ours, &member, &node);
    check_member_directories(&mut ours, &foreign);

    // Random bytes.
    noise_on_link("127.0.0.1:18351");
    noise_on_api("127.0.0.1:18251");
    assert!(!ours.printed("m1").contains("panicked"), "{}", ours.printed("m1"));

    // Valid use still works: the member resumes, writes succeed, and a node joins.
    ours.start("m2");
    ours.await_ready("m2");
    let now = ours.agree("m1", 3);
    assert!(now.0 >= before.0);
    let names = ours.names("m2");
    assert!(acknowledged.iter().all(|name| names.contains(name)), "{names:?}");
    assert_eq!(ours.create("m2", "b", 10, 100).len(), 10);
    check_node_directory(&dir, &node, &foreign);
}

/// Saves the token, and returns the command line of a member or a node that joins with it.
fn join(dir: &Path, verb: &str, name: &str, token: &str) -> String {
    std::fs::write(dir.join("token"), token).expect("writes");
    let more = if verb == "control" { "--api 127.0.0.1:18258 --link 127.0.0.1:18358" } else { "" };
    format!("{verb} --name {name} --dir new --join 127.0.0.1:18351 --token-file token {more}")
}

/// Checks that altered, expired and foreign tokens, and tokens for another role, are rejected.
fn check_tokens(ours: &Machines, member: &str, node: &str, foreign: &str) {
    let dir = ours.dir.path();
    let short = token(ours, &["--role", "node", "--valid-seconds", "1"]);
    let parts: Vec<&str> = member.split('.').collect();
    let changed = ["rutter", "member", "zzzzzz", parts[3], parts[4], parts[5]].join(".");

    assert_fails(dir, &join(dir, "control", "m4", &changed), "knows no token");
    assert_fails(
        dir,
        &join(dir, "control", "m4", &member[..member.len() - 4]),
        "its last part is truncated or altered",
    );
    assert_fails(dir, &join(dir, "control", "m4", node), "it is for a node, not for a member");
    assert_fails(dir, &join(dir, "node", "n1", member), "it is for a member, not for a node");
    assert_fails(
        dir,
        &join(dir, "control", "m4", &node.replace("rutter.node", "rutter.member")),
        "knows no token",
    );
    assert_fails(dir, &join(dir, "control", "m4", foreign), "not valid for this cluster");
    assert_fails(dir, &join(dir, "node", "n1", "nonsense"), "rutter.ROLE.ID.SECRET.EXPIRY.PIN");
    let expires = pki::token::Token::parse(&short).expect("a token").expires;
    // The members estimate each other's clocks, so their time can be slightly behind.
    let expired = expires + Duration::from_secs(1);
    testing::eventually("the token expires", || rt::wall() >= expired);
    assert_fails(dir, &join(dir, "node", "n1", &short), "expired");
    for seconds in ["0", "99999999999"] {
        let flags =
            format!("token --valid-seconds {seconds} --kubeconfig {}", ours.config("m1").display());
        assert_fails(dir, &flags, "must be between 1 second and");
    }
}

fn check_names_and_addresses(ours: &Machines, member: &str, node: &str) {
    let dir = ours.dir.path();
    assert_fails(dir, &join(dir, "control", "m2", member), "this cluster has a member m2");
    assert_fails(dir, &join(dir, "control", "M_4", member), "M_4");
    assert_fails(dir, &join(dir, "node", "n_1", node), "n_1");
    for (address, expected) in [
        ("127.0.0.1:1", "does not answer"),
        ("nowhere", "host:port"),
        ("no.such.host:1", "no.such.host"),
    ] {
        let line = join(dir, "control", "m4", member).replace("127.0.0.1:18351", address);
        assert_fails(dir, &line, expected);
    }
    let found = |link: &str, api: &str| {
        format!("control --name m9 --dir ninth --found --link {link} --api {api}")
    };
    assert_fails(dir, &found("127.0.0.1:18351", "127.0.0.1:18259"), "cannot listen on UDP");
    assert_fails(dir, &found("127.0.0.1:18359", "127.0.0.1:18251"), "127.0.0.1:18251");
    assert_fails(dir, &found("0.0.0.0:18359", "127.0.0.1:18259"), "--advertise-link");
    assert_fails(
        dir,
        &format!("{} --advertise-link x", found("127.0.0.1:18359", "127.0.0.1:18259")),
        "HOST:PORT",
    );
    for verb in ["remove", "replace"] {
        let line = format!("member {verb} ../m1 --kubeconfig {}", ours.config("m1").display());
        assert_fails(dir, &line, "there is no member");
    }
}

/// Checks directories that are in use, or belong to another member or cluster. Stops m2.
fn check_member_directories(ours: &mut Machines, foreign: &str) {
    let dir = &ours.dir.path().to_owned();
    let at = "--api 127.0.0.1:18258 --link 127.0.0.1:18358";
    assert_fails(
        dir,
        &format!("control --name m1 --dir m1 --found {at}"),
        "another process uses this directory",
    );
    ours.stop("m2");
    let identity = std::fs::read(ours.home("m2").join("identity.json")).expect("reads");
    assert_fails(
        dir,
        &format!("control --name m2 --dir m2 --found {at}"),
        "it cannot found another",
    );
    assert_fails(
        dir,
        &format!("control --name m7 --dir m2 --found {at}"),
        "it belongs to member m2",
    );
    std::fs::write(dir.join("token"), foreign).expect("writes");
    let elsewhere =
        format!("control --name m2 --dir m2 --join 127.0.0.1:18371 --token-file token {at}");
    assert_fails(dir, &elsewhere, "the token is for another cluster");
    assert_eq!(
        std::fs::read(ours.home("m2").join("identity.json")).expect("reads"),
        identity,
        "nothing was changed"
    );
}

/// Joins a node, and checks that its directory cannot be used concurrently, by another node, or for
/// another cluster.
fn check_node_directory(dir: &Path, token: &str, foreign: &str) {
    let line = |name: &str, token: &str| {
        std::fs::write(dir.join("token"), token).expect("writes");
        format!(
            "node --name {name} --dir worker --join 127.0.0.1:18351 --token-file token --runtime \
             process"
        )
    };
    let mut command = Command::new(rutter());
    command
        .args(line("n1", token).split(' '))
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(Stdio::piped());
    let mut agent = command.stderr(Stdio::null()).spawn().expect("the process starts");
    let mut printed = [0; 7];
    agent
        .stdout
        .as_mut()
        .expect("the stream is piped")
        .read_exact(&mut printed)
        .expect("the agent reports its start");
    assert_eq!(&printed, b"node n1");
    assert_fails(dir, &line("n1", token), "in use by another agent");
    agent.kill().expect("the agent can be killed");
    agent.wait().expect("the process exits");
    assert_fails(dir, &line("n2", token), "is the directory of node n1");
    assert_fails(dir, &line("n1", foreign), "the token belongs to another");
}
