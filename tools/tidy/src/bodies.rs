//! Bodies from the network are read only by `https::body`. `.clippy.toml` forbids the methods of
//! the HTTP library that collect them, and this file the ways that are fine for other data.
use crate::repository::{assert_none, code_lines, crate_folders};

/// Texts that production code may contain only in some places.
struct Rule {
    texts: &'static [&'static str],
    places: &'static [&'static str],
    advice: &'static str,
}

const RULES: [Rule; 5] = [
    Rule {
        texts: &[".poll_frame(", "::poll_frame("],
        // The ingress proxy only passes the call on to a `Relayed`.
        places: &["lib/https/src/body", "node/ingress/src/embedded/forward.rs"],
        advice: "read the frames of a body through https::body::pieces",
    },
    Rule {
        texts: &[".try_collect", ".try_concat(", ".concat().await"],
        // These streams come from the kernel.
        places: &["node/linux/src/network/"],
        advice: "collect a stream of bytes with https::body::Share::read",
    },
    Rule {
        texts: &["read_alone"],
        // These programs read from one API server, or from the user who has started them.
        places: &["lib/https/src/body.rs", "lib/client/", "lib/loopback/", "lib/testbed/", "cli/"],
        advice: "a member or an agent has many peers, so read within a https::body::Share",
    },
    Rule {
        texts: &["from_raw_socket", "from_partially_read", "accept_async"],
        // A backup reads from its own API server, within the library's limit.
        places: &["apiserver/src/http/websocket.rs", "cli/src/commands/backup/hook.rs"],
        advice: "use open_socket, which limits the size of a message",
    },
    Rule {
        texts: &["BodyExt as _", "BodyExt;", "BodyExt,", "BodyExt}"],
        // These only change the type of a body, and the benchmarks measure the server.
        places: &["lib/grpc/src/client.rs", "lib/loopback/src/forwarding.rs", "tools/bench/"],
        advice: "use https::body, also in a file that turns off clippy's disallowed_methods",
    },
];

#[test]
fn bodies_are_read_only_by_the_one_reader() {
    let folders = crate_folders();
    let folders: Vec<&str> = folders.iter().map(String::as_str).collect();
    let mut violations = Vec::new();
    for Rule { texts, places, advice } in RULES {
        let mut found = code_lines(&folders, |line| texts.iter().any(|text| line.contains(text)));
        found.retain(|location| !places.iter().any(|place| location.starts_with(place)));
        violations.extend(found.iter().map(|location| format!("{location}: {advice}")));
    }
    assert_none(&violations, "bodies from the network have one reader");
}
