//! The commands of a repair, and the sentences about what they do besides.
use crate::why::answer::{HelmRelease, Repair, RequestKind, TakeBack};
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::repair_step::{RepairStep, SideEffect};
use crate::why::render::words::{command_on, enumerate, names, namespace_of};
use api::format::shell::Command;
use api::typed::core_v1::Namespace;
use model::object::key::Key;
use model::revision::Revision;
use serde_json::json;

/// `text` introduces the commands.
pub(super) fn repair(log: LogReader<'_>, text: impl Into<String>, steps: &[RepairStep]) -> Repair {
    let commands = Vec::from_iter(steps.iter().map(|step| command(log, step)));
    // Each request is made from the step of its command, so that the two cannot differ.
    let requests = steps.iter().zip(&commands).filter_map(|(step, command)| {
        Some(TakeBack { command: command.clone(), ..request(log, step)? })
    });
    Repair { text: text.into(), requests: requests.collect(), commands }
}

pub(super) fn command(log: LogReader<'_>, step: &RepairStep) -> String {
    let on = |program, key| command_on(log, program, key);
    let helm = |program, release: &HelmRelease| {
        Command::new(program).namespace(&release.namespace).word(&release.name)
    };
    let command = match step {
        RepairStep::Undo { key, revision, operation, force } => {
            let flags = [(*operation, "--operation"), (*force, "--force")];
            let flags = Vec::from_iter(
                flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)),
            );
            Command::new("rutter undo").namespace(&key.namespace).word(revision).flags(&flags)
        }
        RepairStep::Restore { key, at: None } => on("rutter restore", key),
        RepairStep::Restore { key, at: Some(at) } => {
            on("rutter restore", key).flags(&["--at"]).word(at)
        }
        RepairStep::IssueNodeToken => Command::new("rutter token").flags(&["--role", "node"]),
        RepairStep::ShowHistory(key) => on("rutter log", key),
        RepairStep::Delete(keys) => {
            let delete = Command::new("kubectl delete")
                .namespace(keys.first().map_or("", |key| &key.namespace));
            keys.iter().map(|key| log.name(key)).fold(delete, Command::word)
        }
        RepairStep::Edit(key) => on("kubectl edit", key),
        RepairStep::RemoveTaints { node, taints } => {
            let taint = Command::new("kubectl taint node").word(&node.name);
            taints.iter().map(|name| format!("{name}-")).fold(taint, Command::word)
        }
        RepairStep::Restart(key) => on("kubectl rollout restart", key),
        RepairStep::HelmHistory { namespace, name } => {
            Command::new("helm history").namespace(namespace).word(name)
        }
        RepairStep::HelmValues { release, version: None } => helm("helm get values", release),
        RepairStep::HelmValues { release, version: Some(version) } => {
            helm("helm get values", release).flags(&["--revision"]).word(version)
        }
        RepairStep::HelmKeep(key) => {
            on("kubectl annotate", key).flags(&["helm.sh/resource-policy=keep"])
        }
        RepairStep::HelmRollback { release, version } => {
            helm("helm rollback", release).word(version)
        }
        RepairStep::HelmUninstall(release) => helm("helm uninstall", release),
    };
    command.into()
}

/// The request of an undo or a restore, without its command.
fn request(log: LogReader<'_>, step: &RepairStep) -> Option<TakeBack> {
    match *step {
        RepairStep::Undo { ref key, revision, operation, force } => Some(TakeBack {
            kind: RequestKind::Transaction,
            namespace: namespace_of(key),
            spec: json!({"undo": {"revision": revision, "operation": operation}, "force": force}),
            undo: Some(revision),
            operation,
            force,
            ..TakeBack::default()
        }),
        RepairStep::Restore { ref key, at } => Some(restore(log, key, at)),
        _ => None,
    }
}

fn restore(log: LogReader<'_>, key: &Key, at: Option<Revision>) -> TakeBack {
    let mut spec = json!({"object": log.name(key)});
    if let Some(at) = at {
        spec["at"] = at.to_string().into();
    }
    let is_namespace = &*key.resource == Namespace::RESOURCE;
    TakeBack {
        kind: RequestKind::Restore,
        namespace: if is_namespace { Some(key.name.to_string()) } else { namespace_of(key) },
        spec,
        restore_at: at,
        ..TakeBack::default()
    }
}

pub(super) fn side_effect(log: LogReader<'_>, effect: &SideEffect) -> String {
    let all = |keys: &[Key]| names(log, keys);
    match effect {
        SideEffect::TakesBackTogether(keys) => {
            format!("The repair takes back what was written together: {}.", all(keys))
        }
        SideEffect::KeepsData(keys) => {
            format!("It keeps the new {}, which may hold data.", all(keys))
        }
        SideEffect::LeavesNamespaces(others) => format!(
            "It leaves what was applied in {} at the same time; --operation would include that.",
            enumerate(others)
        ),
        SideEffect::NeedsConcealedValues(key) => {
            format!("The recording lacks the earlier values of {}, so enter them.", log.name(key))
        }
        SideEffect::RollsBack { release: HelmRelease { name, to, .. }, version } => format!(
            "The repair takes back version {to} of the Helm release {name}, and returns to version \
             {version}."
        ),
        SideEffect::TakesBackLaterVersions => "That also takes back all later versions.".into(),
        SideEffect::Uninstalls(release) => {
            format!("The repair removes the whole Helm release {}.", release.name)
        }
        SideEffect::MayDeleteUnread(resources) => format!(
            "Check first that this deletes none of these, which were not read: {}.",
            resources.join(", ")
        ),
        SideEffect::ClaimIsEnlarged { release: HelmRelease { name, to, .. }, version } => format!(
            "Version {to} of the Helm release {name} has enlarged a claim, which no rollback can \
             shrink. Upgrade with the values of version {version}, but keep the new size."
        ),
        SideEffect::ClaimsAreUnread(HelmRelease { name, to, .. }) => format!(
            "Version {to} of the Helm release {name} has made this change. Its claims could not be \
             read, so check first that going back deletes none."
        ),
        SideEffect::UninstallWouldDelete { release, objects } => format!(
            "To uninstall the Helm release {} would delete {}, so correct its values and upgrade \
             it.",
            release.name,
            all(objects)
        ),
        SideEffect::VersionsAreUnread(name) => format!(
            "Helm has made this change, but the versions of the release {name} could not be read. \
             An undo would split the release, so roll it back to one of them."
        ),
    }
}
