//! Adapts an answer to a recording.
use crate::advice;
use crate::past::Past;
use crate::why::answer::Explanation;
use model::revision::Revision;

/// Makes all commands name the recorded cluster, and adds what the recording lacks. `dir` is its
/// directory.
pub(crate) fn fit(answer: &mut Explanation, past: Past<'_>, dir: Option<&str>) {
    let Some(recording) = &past.present.recording() else { return };
    let oldest = past.history.oldest();
    if !answer.healthy && oldest > Revision(1) {
        answer.omissions.push(format!(
            "No change before revision {oldest} was examined, because this log begins there. If it \
             is an export, make one with an earlier --since."
        ));
    }

    let mut commands = Vec::new();
    for step in answer.repair.iter_mut().chain(&mut answer.alternatives) {
        commands.extend(&mut step.commands);
        commands.extend(step.requests.iter_mut().map(|request| &mut request.command));
    }
    for suspect in &mut answer.suspects {
        commands.push(&mut suspect.command);
        commands.extend(suspect.request.iter_mut().map(|request| &mut request.command));
    }
    let mut names_context = false;
    for command in commands {
        names_context |= command.starts_with("kubectl ") || command.starts_with("helm ");
        *command = advice::for_recording(command, recording, dir);
    }
    if names_context {
        answer.warnings.extend(advice::context_warning(recording));
    }

    if !answer.healthy && !answer.containers.is_empty() && !recording.has_container_logs {
        let sentence = "The output of containers is recorded only with --container-logs.";
        answer.omissions.push(sentence.into());
    }
    if let Some(dir) = dir {
        for sentence in &mut answer.omissions {
            *sentence = advice::name_directory(sentence, dir.as_ref());
        }
    }
    answer.omissions.extend(recording.warnings(None));
}
