//! `rutter mcp` without a cluster. The suite `mcp` of `make compat` calls each tool on a real one.
use crate::cluster::{rutter, text};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

struct Session {
    server: Child,
    answers: BufReader<ChildStdout>,
    dir: tempfile::TempDir,
}

impl Session {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let mut command = Command::new(rutter());
        command.args(["mcp", "--kubeconfig", "none"]).current_dir(dir.path());
        command.env("RUTTER_LOG_FORMAT", "json").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut server = command.spawn().expect("rutter starts");
        let answers = BufReader::new(server.stdout.take().expect("a pipe"));

        let mut session = Self { server, answers, dir };
        let client = json!({"name": "test", "version": "1"});
        let hello =
            json!({"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": client});
        assert_eq!(session.request("initialize", &hello)["result"]["serverInfo"]["name"], "rutter");
        session.send(&json!({"jsonrpc": "2.0", "method": "notifications/initialized"}));
        session
    }

    fn send(&mut self, message: &Value) {
        writeln!(self.server.stdin.as_mut().expect("a pipe"), "{message}").expect("it reads");
    }

    fn request(&mut self, method: &str, params: &Value) -> Value {
        self.send(&json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}));
        let mut line = String::new();
        self.answers.read_line(&mut line).expect("it answers");
        serde_json::from_str(&line).expect("standard output has only the protocol")
    }

    /// Returns the text of the answer, and whether it is an error.
    fn call(&mut self, tool: &str, arguments: &Value) -> (String, bool) {
        let answer = self.request("tools/call", &json!({"name": tool, "arguments": arguments}));
        let text = answer["result"]["content"][0]["text"].as_str();
        (text.unwrap_or_else(|| panic!("{answer}")).into(), answer["result"]["isError"] == true)
    }

    fn end(mut self) {
        drop(self.server.stdin.take());
        assert!(self.server.wait().expect("it ends").success());
        assert_eq!(self.answers.lines().count(), 0);
    }
}

#[test]
fn each_argument_of_each_tool_is_one_that_its_command_takes() {
    let mut session = Session::start();
    let listed = session.request("tools/list", &json!({}));
    let tools = listed["result"]["tools"].as_array().expect("a list");
    assert_eq!(tools.len(), 6);
    for tool in tools {
        assert_eq!(tool["annotations"]["readOnlyHint"], true);
        let name = tool["name"].as_str().expect("a name");
        for (argument, schema) in tool["inputSchema"]["properties"].as_object().expect("a map") {
            let mut arguments = match (name, argument.as_str()) {
                ("forecast", "manifests") => json!({"change": "apply"}),
                ("forecast", _) => json!({"change": "scale", "object": "a/b", "replicas": 1}),
                ("check", _) => json!({"manifests": ""}),
                ("object", _) => json!({"object": "a/b"}),
                ("preview_undo", "since" | "all_namespaces" | "by") => {
                    json!({"by": "a", "since": "1m"})
                }
                _ => json!({}),
            };
            if arguments.get(argument).is_none() {
                arguments[argument] = match schema["type"].as_str() {
                    Some("boolean") => json!(true),
                    Some("integer") => json!(1),
                    _ => json!("a"),
                };
            }
            let (text, _) = session.call(name, &arguments);
            let is_past_the_flags = text.starts_with("rutter: ") || text.contains("Errors: ");
            assert!(is_past_the_flags && !text.contains("rutter help"), "{arguments}: {text}");
        }
    }
    session.end();
}

#[test]
fn a_bad_call_gets_an_error_with_the_next_step() {
    let mut session = Session::start();
    for (tool, arguments, expected) in [
        ("why", json!({}), "rutter up"),
        ("why", json!({"kubeconfig": "other"}), "use only object, namespace"),
        ("why", json!({"object": "--help"}), "rutter up"),
        ("why", json!({"object": "a\u{0}b"}), "give a string"),
        ("why", json!({"object": "a".repeat(200_000)}), "give a string"),
        ("why", json!({"all_namespaces": "yes"}), "give true or false"),
        ("changes", json!({"limit": -1}), "give a whole number"),
        ("changes", json!({"since": "a while"}), "invalid moment"),
        ("preview_undo", json!({"by": " "}), "give a string"),
        ("object", json!({"at": null}), "needs the argument `object`"),
        ("forecast", json!({"change": "help"}), "give one of apply"),
        ("forecast", json!({"change": "scale", "object": "a/b"}), "`object` and `replicas`"),
        ("check", json!({"manifests": {"kind": "Pod"}}), "as one string"),
    ] {
        let (text, is_error) = session.call(tool, &arguments);
        assert!(is_error && text.contains(expected) && text.contains("; "), "{tool}: {text}");
    }
    let unknown = session.request("tools/call", &json!({"name": "undo"}));
    assert!(unknown["error"]["message"].to_string().contains("preview_undo"), "{unknown}");
    session.end();
}

#[test]
fn check_takes_text_and_no_path_and_its_answer_is_bounded() {
    let mut session = Session::start();
    let manifest = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: from-File}\n---\n";
    std::fs::write(session.dir.path().join("a.yaml"), manifest).expect("writes");
    let (answer, _) = session.call("check", &json!({"manifests": "a.yaml"}));
    assert!(!answer.contains("from-File"), "{answer}");

    let numbered = (0..200).map(|number| manifest.replace("File", &format!("File{number}")));
    let (answer, is_error) =
        session.call("check", &json!({"manifests": String::from_iter(numbered)}));
    assert!(!is_error && answer.len() < 25_000, "{answer}");
    for part in ["from-File0", "check fewer objects", "Errors: 200", "there is a problem"] {
        assert!(answer.contains(part), "{part}: {answer}");
    }
    session.end();
}

#[test]
fn the_server_ends_silently_without_a_client() {
    let output = Command::new(rutter()).arg("mcp").output().expect("rutter runs");
    assert!(output.status.success());
    assert_eq!(text(&output.stdout) + &text(&output.stderr), "");
}
