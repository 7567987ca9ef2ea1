//! Makes the commands that the debugger prints fit a recording.
//!
//! A command without a cluster's name acts on whichever cluster is current, and staging has the
//! same objects as production. So each command of kubectl and Helm names the recorded context, and
//! each command of Rutter names the recording. The rules that choose commands need not know this:
//! their results pass `for_recording` at the end.
//!
//! A command also names the recorded kubeconfig, if that was one file other than `~/.kube/config`.
use api::format::shell::Command;
use model::recording::Recording;
use std::path::Path;

/// Stands for the context of a recording that a pod has made. No kubeconfig should have this name,
/// so a command fails until the user has replaced it.
const UNKNOWN_CONTEXT: &str = "CONTEXT";
/// The commands of Rutter that read a recording, and those among them that would write.
const READING: [&str; 4] = ["rutter why", "rutter log", "rutter blame", "rutter diff"];
const WRITING: [&str; 2] = ["rutter undo", "rutter restore"];

/// Begins a command of kubectl for the recorded cluster.
pub(crate) fn kubectl(recording: &Recording) -> Command {
    with_cluster(Command::new("kubectl --context"), recording)
}

/// Returns a sentence for the reader of such commands, if they cannot be used as they are.
pub(crate) fn context_warning(recording: &Recording) -> Option<String> {
    recording.context.is_none().then(|| {
        format!(
            "The recorder had no kubeconfig, so replace {UNKNOWN_CONTEXT} in each command with \
             your context of the recorded cluster."
        )
    })
}

/// Returns `command` as it must be for a recording in `dir`. Any other program than kubectl, Helm
/// and Rutter is left as it is.
pub(crate) fn for_recording(command: &str, recording: &Recording, dir: Option<&str>) -> String {
    match command.split_once(' ') {
        Some(("kubectl", rest)) => format!("{} {rest}", kubectl(recording)),
        Some(("helm", rest)) => {
            format!("{} {rest}", with_cluster(Command::new("helm --kube-context"), recording))
        }
        _ => format!("{command}{}", missing_flags(command, dir.map(Path::new))),
    }
}

/// Adds `--dir` to each command of the debugger that `sentence` has between backticks.
#[must_use]
pub fn name_directory(sentence: &str, dir: &Path) -> String {
    let mut pieces = Vec::new();
    for piece in sentence.split('`') {
        // The command may end with a flag that lacks its value, as in `rutter restore --at`.
        let program = READING.iter().chain(&WRITING).find(|program| piece.starts_with(**program));
        let (program, rest) = piece.split_at(program.map_or(0, |program| program.len()));
        pieces.push(format!("{program}{}{rest}", missing_flags(piece, Some(dir))));
    }
    pieces.join("`")
}

/// Two files often have a context of the same name, such as `default`.
fn with_cluster(program: Command, recording: &Recording) -> Command {
    let command = program.word(recording.context.as_deref().unwrap_or(UNKNOWN_CONTEXT));
    match &recording.kubeconfig {
        Some(file) => command.flags(&["--kubeconfig"]).word(file),
        None => command,
    }
}

/// Returns the flags that a command of Rutter lacks, each after a space.
fn missing_flags(command: &str, dir: Option<&Path>) -> String {
    let is_one_of = |programs: &[&str]| programs.iter().any(|name| command.starts_with(name));
    let has = |flag| command.split(' ').any(|word| word == flag);
    let mut flags = Command::new("");
    if is_one_of(&WRITING) && !has("--print") && !has("--dry-run") {
        flags = flags.flags(&["--print"]);
    }
    if let Some(dir) = dir
        && (is_one_of(&READING) || is_one_of(&WRITING))
        && !has("--dir")
    {
        flags = flags.flags(&["--dir"]).path(dir);
    }
    flags.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_program_is_told_its_cluster() {
        let named = Recording { context: Some("my prod".into()), ..Recording::default() };
        let in_file = Recording { kubeconfig: Some("/k3s.yaml".into()), ..named.clone() };
        for (recording, command, expected) in [
            (&named, "kubectl uncordon n1", "kubectl --context 'my prod' uncordon n1"),
            (&named, "helm history web", "helm --kube-context 'my prod' history web"),
            (&named, "rutter undo 7", "rutter undo 7 --print --dir prod"),
            (&named, "rutter why pod/a", "rutter why pod/a --dir prod"),
            (&in_file, "kubectl top", "kubectl --context 'my prod' --kubeconfig /k3s.yaml top"),
            (&Recording::default(), "kubectl top", "kubectl --context CONTEXT top"),
        ] {
            assert_eq!(for_recording(command, recording, Some("prod")), expected);
        }
    }

    #[test]
    fn the_commands_within_a_sentence_name_the_directory() {
        let sentence = "see `rutter log`, `rutter restore --at` or `rutter help undo`";
        assert_eq!(
            name_directory(sentence, Path::new("prod")),
            "see `rutter log --dir prod`, `rutter restore --print --dir prod --at` or \
             `rutter help undo`"
        );
    }
}
