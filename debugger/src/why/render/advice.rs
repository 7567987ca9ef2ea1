//! The sentences and commands for a problem that no undo repairs.
use crate::limits::WHY_NAMES_MAX;
use crate::why::answer::{Container, Repair};
use crate::why::gather::finding::Advice;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::repair_step::RepairStep;
use crate::why::render::steps;
use crate::why::render::words::command_on;
use api::format::shell::Command;
use model::object::key::Key;
use serde_json::json;

pub(super) fn of(log: LogReader<'_>, advice: &Advice) -> Repair {
    use Advice as A;
    let run = |text: &str, program, key, flags: &[&'static str]| {
        Repair::advice(text, vec![command_on(log, program, key).flags(flags).into()])
    };
    let edit = |text, key| run(text, "kubectl edit", key, &[]);
    let delete = |text, key| run(text, "kubectl delete", key, &[]);
    let why = |text, key| run(text, "rutter why", key, &[]);
    let patch = |text, key, patch| run(text, "kubectl patch", key, &["--type=merge", "-p", patch]);
    let describe = |text: &str, node: &Key| {
        Repair::advice(text, vec![Command::new("kubectl describe node").word(&node.name).into()])
    };
    match advice {
        A::Adapt(key) => edit("To adapt the object", key),
        A::Describe(key) => run("To see more", "kubectl describe", key, &[]),
        A::CreateMissing(key) => edit("Create the missing object, or correct its name here", key),
        A::Remedy(kind) => Repair::advice(kind.remedy(), Vec::new()),
        A::ChooseOneWriter(key) => run(
            "Leave the field to one writer, and stop the other. To see them",
            "rutter log",
            key,
            &[],
        ),

        A::ReadOutput(container) => {
            Repair::advice("To read the container's output", vec![logs(container)])
        }
        A::ReadAllOutput(pod) => {
            run("To read the output", "kubectl logs", pod, &["--all-containers"])
        }
        A::RemoveTerminated(pod) => delete("It never runs again. To remove it", pod),
        A::RemoveGates(pod) => {
            patch("To schedule it now", pod, r#"{"spec":{"schedulingGates":null}}"#)
        }
        A::RaiseMemoryLimit(key) => {
            edit("If the program needs that much memory, raise its limit", key)
        }
        A::RaiseRequests(key) => {
            edit("If its pods need that much, raise their requests or limits", key)
        }
        A::ReplacePod(step) => {
            let text = "A new pod would not have this problem. To replace the pod";
            steps::repair(log, text, std::slice::from_ref(step))
        }
        A::AwaitNextRun { undone, revision, is_ready, step } => {
            let (next, steps) = match step.as_slice() {
                _ if *is_ready => {
                    ("The pod is ready again, and counts as healthy if that lasts", &[][..])
                }
                [] => ("The next pod starts without it", &[][..]),
                steps => ("To start the pod anew at once", steps),
            };
            let name = log.name(undone);
            let text = format!("The change of {name} (revision {revision}) was taken back. {next}");
            steps::repair(log, text, steps)
        }

        A::StartPod(key) => run("To start a pod", "kubectl scale", key, &["--replicas=1"]),
        A::ResumeRollout(key) => run("To continue the rollout", "kubectl rollout resume", key, &[]),
        A::Resume(key) => patch("To resume it", key, r#"{"spec":{"suspend":false}}"#),
        A::DeleteHungJob(job) => delete("To let the next run start", job),

        A::ForceDeletion(pod) => {
            let text = "If its node does not come back, remove it without waiting for the node";
            run(text, "kubectl delete", pod, &["--force"])
        }
        A::FinishClaimDeletion { claim, pods } => finish_deletion(log, claim, pods),
        A::RemoveFinalizers(objects) => remove_finalizers(log, objects),
        A::RemoveApiService(key) => delete("If its server does not come back, remove it", key),

        A::RemoveTaint { node, taint } => {
            let step = RepairStep::RemoveTaints { node: node.clone(), taints: vec![taint.clone()] };
            steps::repair(log, "To remove the taint", &[step])
        }
        A::Uncordon(node) => run("To let it take pods again", "kubectl uncordon", node, &[]),
        A::FollowNodeReport(node) => describe(
            "Remove the cause that the node names, on its machine. To see its report",
            node,
        ),
        A::FreeNodeResource(node) => {
            describe("Free that resource on the machine. To see its pods", node)
        }
        // Each distribution has its own name for the kubelet's service.
        A::StartKubelet(node) => describe(
            &format!("Start the kubelet of {} again. To see its last report", node.name),
            node,
        ),
        A::StartAgent(node) => {
            let text =
                format!("Start the agent on the machine of {}. If systemd runs it", node.name);
            Repair::advice(text, vec!["systemctl restart rutter-node".into()])
        }
        A::RestartKubelet => {
            let text = "Restart the kubelet on that machine, so that it registers its Node again";
            Repair::advice(text, Vec::new())
        }

        A::RecreateClaim(key) => delete(
            "A claim's class cannot be changed. To create it anew with another, delete it",
            key,
        ),
        A::CorrectSelector(key) => edit("To correct its selector", key),
        A::CorrectIngress(key) => edit("To correct it", key),
        A::CorrectPort(key) => edit("To correct its port", key),
        A::DeletePolicy(key) => delete("To admit all connections", key),
        A::AdmitPort(key) => edit("To admit the port", key),

        A::ExamineServer(key) => why("To examine the output and the limits of that server", key),
        A::ExamineOwner(key) => why("Its owner replaces it if needed. To examine the owner", key),
        A::ExamineDeletion(key) => {
            why("It can be restored when this deletion has finished. To see what delays that", key)
        }
        A::ExamineRecreated(key) => why("It exists again. To examine it", key),
    }
}

pub(super) fn logs(container: &Container) -> String {
    let logs = Command::new("kubectl logs").namespace(&container.namespace);
    let logs = logs.word(format!("pod/{}", container.pod)).flags(&["-c"]).word(&container.name);
    logs.flags(if container.previous { &["--previous"] } else { &[] }).into()
}

fn finish_deletion(log: LogReader<'_>, claim: &Key, pods: &[Key]) -> Repair {
    let deletions =
        pods.iter().take(WHY_NAMES_MAX).map(|pod| command_on(log, "kubectl delete", pod));
    let commands = deletions.chain([command_on(log, "rutter restore", claim)]);
    let text = "A deletion cannot be stopped. To finish it and bring the claim back";
    Repair::advice(text, commands.map(String::from).collect())
}

fn remove_finalizers(log: LogReader<'_>, objects: &[(Key, Vec<String>)]) -> Repair {
    let patches = objects.iter().map(|(key, kept)| {
        let patch = command_on(log, "kubectl patch", key).flags(&["--type=merge", "-p"]);
        patch.json(&json!({"metadata": {"finalizers": kept}})).into()
    });
    Repair::advice("To finish the deletion without the finalizer's cleanup", patches.collect())
}
