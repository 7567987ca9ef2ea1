//! Divides the commands, and the flags of the servers, into groups for the help.
use clap::{Arg, Command};

const COMMANDS: &[(&str, &[&str])] = &[
    ("Run a cluster", &["up", "down", "clusters", "status", "console", "kubeconfig", "image"]),
    ("Find out what happened", &["why", "log", "blame", "diff", "trace", "asof", "mark", "export"]),
    ("Change and repair", &["forecast", "apply", "undo", "restore", "reset"]),
    ("Try it on a copy", &["fork", "replay", "verify", "simulate"]),
    ("Use it beside Kubernetes", &["record", "test", "check"]),
    ("Manage machines", &["control", "node", "token", "member", "retire", "cloud", "purge"]),
    ("Protect the data", &["backup", "recover", "secrets", "authority"]),
    ("Other commands", &["mcp", "ingress", "completion", "manual"]),
];

/// A flag belongs to the first group that has a part of its name.
const FLAGS: &[(&str, &[&str])] = &[
    ("Audit", &["audit-"]),
    ("Backups", &["backup-"]),
    ("Authentication and encryption", &["authentication-", "encryption-"]),
    (
        "Whole cluster (kept in the ConfigMap kube-system/parts)",
        &["node-port-range", "event-ttl", "node-monitor", "toleration", "terminated-pod"],
    ),
    ("Cloud", &["cloud", "group-"]),
    ("Images", &["image", "registry"]),
    ("Node resources", &["eviction-", "reserved", "shutdown-", "max-pods", "max-pids"]),
    ("Containers and volumes", &["runtime", "sysctls", "volume-", "container-", "seccomp"]),
    ("Network", &["network", "cni-", "service", "cluster-", "-port", "-ip", "-routes", "tls-san"]),
    ("History and storage", &["keep-", "-bytes"]),
];

/// clap has only one heading for all subcommands, so the template lists them.
pub(crate) fn with_groups(mut definition: Command) -> Command {
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (title, names) in COMMANDS {
        template += &format!("\n{title}:\n");
        for name in *names {
            let about = definition.find_subcommand(name).and_then(Command::get_about);
            template += &format!("  {name:<10}  {}\n", about.expect("the command has a summary"));
        }
    }
    template += "\nOptions:\n{options}\n\n`rutter help COMMAND` describes a command.";

    for name in ["up", "control", "node"] {
        definition = definition.mut_subcommand(name, |command| command.mut_args(with_heading));
    }
    definition.help_template(template)
}

fn with_heading(flag: Arg) -> Arg {
    let name = flag.get_long().unwrap_or_default();
    let group = FLAGS.iter().find(|(_, parts)| parts.iter().any(|part| name.contains(part)));
    flag.help_heading(group.map(|(title, _)| *title))
}
