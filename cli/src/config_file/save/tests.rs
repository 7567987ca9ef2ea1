//! Tables of files before and after `rutter save-settings`.
use super::*;
use crate::Cli;
use clap::CommandFactory as _;

/// Saves `flags` for a node. Returns the two files afterwards, or the error. A missing file is
/// empty.
fn saved(config: &str, variables: &str, flags: &str) -> Result<[String; 2], String> {
    let dir = tempfile::tempdir().expect("a directory");
    let paths = ["config.yaml", "node.env"].map(|name| dir.path().join(name));
    let mut arguments = vec!["node".to_owned()];
    for (path, text) in paths.iter().zip([config, variables]) {
        if !text.is_empty() {
            std::fs::write(path, text).expect("writes");
        }
        arguments.push(path.display().to_string());
    }
    arguments.extend(flags.split_whitespace().map(String::from));

    let result = run(&Cli::command(), &arguments);
    let files = paths.map(|path| read(&path).expect("reads"));
    if let Err(failure) = result {
        assert_eq!(files, [config, variables], "a failure changes nothing");
        return Err(failure.to_string());
    }
    Ok(files)
}

#[test]
fn a_flag_replaces_only_the_key_of_its_setting() {
    for (config, flags, expected) in [
        ("", "", "node:\n"),
        ("", "--pod-max-pids -1 --name 007", "node:\n  name: \"007\"\n  pod-max-pids: -1\n"),
        ("", "--seccomp-default", "node:\n  seccomp-default: true\n"),
        ("", "--log-format json", "node:\n  log-format: \"json\"\n"),
        ("max-pods: 1", "--max-pods=2", "max-pods: 1\nnode:\n  max-pods: 2\n"),
        ("node: {name: a}\n", "--max-pods 2", "node:\n  max-pods: 2\n  name: \"a\"\n"),
        (
            "node: # ours\n node-label:\n - a=b\n # kept\n name: a\n\n# next\ncontrol:\n name: b\n",
            "--node-labels c=d,e=f",
            "node: # ours\n # kept\n name: a\n node-labels: [\"c=d\",\"e=f\"]\n\n# next\n\
             control:\n name: b\n",
        ),
    ] {
        assert_eq!(saved(config, "", flags), Ok([expected.to_owned(), String::new()]), "{flags}");
    }
}

#[test]
fn comments_and_line_ends_survive_in_every_layout() {
    for (config, expected) in [
        ("node:\n  max-pods: 1 # why\n", "node:\n  # why\n  max-pods: 2\n"),
        ("node: {name: \"a #b\"} # c\n", "# c\nnode:\n  max-pods: 2\n  name: \"a #b\"\n"),
        ("\u{feff}node:\r\n  name: a\r\n", "node:\r\n  name: a\r\n  max-pods: 2\r\n"),
        ("node: { # c\n  name: a\n}\n", "# c\nnode:\n  max-pods: 2\n  name: \"a\"\n"),
        ("{\"name\": \"a\", \"node\": {}}", "name: \"a\"\nnode:\n  max-pods: 2\n"),
    ] {
        let files = saved(config, "", "--max-pods 2");
        assert_eq!(files, Ok([expected.to_owned(), String::new()]), "{config}");
    }
}

#[test]
fn old_flags_win_over_the_file_and_lose_against_new_ones() {
    let variables = "# ours\nFLAGS=--name a\n FLAGS = \"--max-pods 2 --name b\"\nRUTTER_LOG=info\n";
    let [config, rest] = saved("node:\n  max-pods: 1\n", variables, "--name c").expect("saves");
    assert_eq!(config, "node:\n  max-pods: 2\n  name: \"c\"\n");
    assert_eq!(rest, "# ours\nRUTTER_LOG=info\n");
    assert_eq!(saved(&config, &rest, ""), Ok([config, rest]));
}

#[test]
fn flags_that_could_get_another_meaning_stay_where_they_are() {
    for (config, variables, expected) in [
        ("", "FLAGS=--name a \\\n --max-pods 3\n", "put it on one line"),
        ("", "FLAGS=--name 'a'\n", "put it on one line"),
        ("", "FLAGS=--config /other.yaml\n", "cannot be saved"),
        ("", "FLAGS=--fond\n", "unexpected argument"),
        ("", "FLAGS=--runtime oci\nRUTTER_RUNTIME=process\n", "would win over"),
    ] {
        let error = saved(config, variables, "").expect_err(variables);
        assert!(error.contains(expected), "{error}");
    }
}
