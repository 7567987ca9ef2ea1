//! Decides which containers may run as plain processes, which have no isolation. Pure.
//!
//! A container is refused if it has a restriction that only a real container can have. A node with
//! the runtime `fallback` also refuses each command that no administrator has approved
//! (`api::admission::approval`). Anybody may run the web server of the built-in image there.
//!
//! That web server must have no `command`, `args`, `workingDir`, exec probes or hooks. Without
//! approval, a pod can have no `hostPath` and no inline volume of a driver, and a running command
//! gets no new files in its volumes.
use super::resources::container_limits;
use super::spec::{Container, Handler, Pod, Volume};
use crate::image::reference::Reference;
use api::admission::approval::APPROVED;
use api::kinds::core::service_account::VOLUME as TOKEN_VOLUME;
use api::kinds::networking::ingress::route_table::{PROXY_NAME, PROXY_NAMESPACE};

/// The variables that the web server reads. Without approval it gets no others, because one such as
/// `LD_PRELOAD` runs code.
pub const WEB_SERVER_VARIABLES: [&str; 4] = ["PORT", "POD_NAME", "NODE_NAME", "HOSTNAME"];

/// What the node knows about a pod beyond its spec.
#[derive(Clone, Debug, Default)]
pub struct ProcessContext {
    /// The Pod Security level that the pod's namespace enforces, unless it is `privileged`.
    pub security_level: Option<String>,
    /// The user and the group of all processes, if the agent cannot change them.
    pub fixed_user: Option<(u32, u32)>,
    /// The pod or one of its inputs, such as `configmap/web`, if it lacks a required approval.
    pub unapproved: Option<String>,
}

/// Returns the status message that says why the container must not run, or `None` if it may.
#[must_use]
pub fn refusal(pod: &Pod, container: &Container, context: &ProcessContext) -> Option<String> {
    if let Some(restriction) = first_restriction(pod, container, context) {
        return Some(format!(
            "this node runs pods as plain processes, so it cannot apply {restriction}; remove \
             that, or use a node that runs containers"
        ));
    }
    let unapproved = context.unapproved.as_deref()?;
    (!is_web_server(container)).then(|| approval_message(unapproved))
}

/// Returns why the pod's volumes must not be written, or `None` if they may. `is_running` says
/// whether one of its containers runs.
#[must_use]
pub fn volume_refusal(pod: &Pod, context: &ProcessContext, is_running: bool) -> Option<String> {
    let unapproved = context.unapproved.as_deref()?;
    // A command that was approved at its start may execute the new content of a ConfigMap.
    let may_be_executed = is_running && !pod.spec.containers.iter().all(is_web_server);
    let is_refused = may_be_executed || pod.spec.volumes.iter().any(reaches_machine);
    is_refused.then(|| approval_message(unapproved))
}

fn approval_message(unapproved: &str) -> String {
    format!(
        "this node runs pods as plain processes, so it runs only the commands of an administrator, \
         and none has approved {unapproved}; an administrator can review it and annotate it with \
         {APPROVED}=true, like the pod's owners (such as its ReplicaSet and Deployment), or use a \
         node that runs containers"
    )
}

/// Whether setting the volume up creates files on the machine, or runs a driver there.
fn reaches_machine(volume: &Volume) -> bool {
    volume.host_path.is_some() || volume.plugin_source().is_some()
}

/// Whether the container runs only the built-in image's own command.
fn is_web_server(container: &Container) -> bool {
    let probes = [&container.liveness_probe, &container.readiness_probe, &container.startup_probe];
    let hooks = [&container.lifecycle.post_start, &container.lifecycle.pre_stop];
    let probes = probes.into_iter().flatten().map(|probe| &probe.handler);
    let mut handlers = probes.chain(hooks.into_iter().flatten());

    Reference::parse(&container.image).is_ok_and(|reference| reference.is_builtin())
        && container.command.is_empty()
        && container.args.is_empty()
        && container.working_dir.is_empty()
        && handlers.all(|handler: &Handler| handler.exec.is_none())
}

/// Names the first restriction of the container that a plain process would escape.
fn first_restriction(pod: &Pod, container: &Container, context: &ProcessContext) -> Option<String> {
    if let Some(level) = &context.security_level {
        let namespace = &pod.metadata.namespace;
        return Some(format!("the Pod Security level {level} of namespace {namespace}"));
    }
    // No user has asked for the security context of the ingress proxy, which is Rutter's program.
    if pod.metadata.namespace == PROXY_NAMESPACE && pod.spec.service_account_name == PROXY_NAME {
        return None;
    }

    let own = &container.security_context;
    let of_pod = &pod.spec.security_context;
    let differs = |wanted: Option<u32>, fixed: Option<u32>| {
        wanted.zip(fixed).is_some_and(|(wanted, fixed)| wanted != fixed)
    };
    let (user, group) = context.fixed_user.unzip();
    let seccomp = own.seccomp_profile.as_ref().or(of_pod.seccomp_profile.as_ref());
    let limits = container_limits(pod, container);
    let fields = [
        (differs(own.run_as_user.or(of_pod.run_as_user), user), "runAsUser"),
        (differs(own.run_as_group.or(of_pod.run_as_group), group), "runAsGroup"),
        (own.read_only_root_filesystem, "readOnlyRootFilesystem"),
        (own.allow_privilege_escalation == Some(false), "allowPrivilegeEscalation: false"),
        (!own.capabilities.drop.is_empty(), "capabilities.drop"),
        (seccomp.is_some_and(|profile| profile.kind != "Unconfined"), "seccompProfile"),
        (!of_pod.sysctls.is_empty(), "sysctls"),
        (limits.memory_bytes.is_some(), "a memory limit"),
        (limits.cpu_quota.is_some(), "a CPU limit"),
    ];
    if let Some((_, field)) = fields.into_iter().find(|(is_requested, _)| *is_requested) {
        return Some(field.to_owned());
    }

    let mut mounts = container.volume_mounts.iter();
    let read_only = mounts.find(|mount| {
        let volume = pod.spec.volumes.iter().find(|volume| volume.name == mount.name);
        volume.is_some_and(|volume| is_read_only(volume, mount.read_only))
    });
    read_only.map(|mount| format!("the read-only mount of volume {:?}", mount.name))
}

/// Whether the pod's author has asked that the container cannot write to the volume.
fn is_read_only(volume: &Volume, is_mount_read_only: bool) -> bool {
    // Admission adds this mount to every pod, and its files are the pod's own copies.
    if volume.projected.is_some() && volume.name.starts_with(TOKEN_VOLUME) {
        return false;
    }
    is_mount_read_only || volume.has_read_only_claim() || volume.image.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn pod(container: &Value, mut spec: Value) -> Pod {
        spec["containers"] = json!([{"name": "c", "image": "rutter.dev/hello"}]);
        for (field, value) in container.as_object().expect("an object") {
            spec["containers"][0][field] = value.clone();
        }
        let metadata = json!({"name": "p", "namespace": "shop", "uid": "u"});
        Pod::read(&json!({"metadata": metadata, "spec": spec})).expect("a pod")
    }

    fn message(pod: &Pod, context: &ProcessContext) -> String {
        refusal(pod, &pod.spec.containers[0], context).unwrap_or_default()
    }

    #[test]
    fn each_restriction_that_a_process_would_escape_is_named() {
        let security = |context: Value| json!({"securityContext": context});
        let limit = |name: &str| json!({"resources": {"limits": {name: "1"}}});
        let mount = |name: &str, is_read_only: bool| {
            let mount = json!({"name": name, "mountPath": "/v", "readOnly": is_read_only});
            json!({"volumeMounts": [mount]})
        };
        let volumes = json!({"volumes": [
            {"name": "host", "hostPath": {"path": "/srv"}},
            {"name": "claim", "persistentVolumeClaim": {"claimName": "c", "readOnly": true}},
            {"name": "kube-api-access-a", "projected": {}},
            {"name": "kube-api-access-b", "hostPath": {"path": "/srv"}},
        ]});
        let seccomp = |kind: &str| security(json!({"seccompProfile": {"type": kind}}));
        let table = [
            (json!({}), json!({}), ""),
            (security(json!({"runAsUser": 1_000, "runAsGroup": 100})), json!({}), ""),
            (security(json!({"runAsUser": 0})), json!({}), "runAsUser"),
            (json!({}), security(json!({"runAsUser": 7})), "runAsUser"),
            (json!({}), security(json!({"runAsGroup": 7})), "runAsGroup"),
            (security(json!({"readOnlyRootFilesystem": true})), json!({}), "readOnlyRoot"),
            (security(json!({"allowPrivilegeEscalation": false})), json!({}), "allowPrivilege"),
            (security(json!({"capabilities": {"drop": ["ALL"]}})), json!({}), "capabilities"),
            (json!({}), seccomp("RuntimeDefault"), "seccompProfile"),
            (seccomp("Unconfined"), seccomp("RuntimeDefault"), ""),
            (json!({}), security(json!({"sysctls": [{"name": "a", "value": "1"}]})), "sysctls"),
            (limit("memory"), json!({}), "a memory limit"),
            (json!({}), limit("cpu"), "a CPU limit"),
            (mount("host", false), volumes.clone(), ""),
            (mount("host", true), volumes.clone(), "volume \"host\""),
            (mount("claim", false), volumes.clone(), "volume \"claim\""),
            (mount("kube-api-access-a", true), volumes.clone(), ""),
            (mount("kube-api-access-b", true), volumes, "volume \"kube-api-access-b\""),
        ];
        let context = ProcessContext { fixed_user: Some((1_000, 100)), ..Default::default() };
        for (container, spec, expected) in table {
            let message = message(&pod(&container, spec), &context);
            let is_expected =
                message.contains(expected) && message.is_empty() == expected.is_empty();
            assert!(is_expected, "{container} must be refused for {expected:?}: {message:?}");
        }

        let other_user = pod(&security(json!({"runAsUser": 7})), json!({}));
        assert_eq!(message(&other_user, &ProcessContext::default()), "", "root changes the user");
        let level = ProcessContext { security_level: Some("baseline".into()), ..context };
        assert!(message(&pod(&json!({}), json!({})), &level).contains("level baseline"));
    }

    #[test]
    fn only_the_web_server_runs_without_approval() {
        let context = ProcessContext { unapproved: Some("pod/p".into()), ..Default::default() };
        let exec = json!({"exec": {"command": ["id"]}});
        for container in [
            json!({"image": "busybox"}),
            json!({"command": ["id"]}),
            json!({"args": ["localhost"]}),
            json!({"workingDir": "/root"}),
            json!({"livenessProbe": exec}),
            json!({"readinessProbe": exec}),
            json!({"startupProbe": exec}),
            json!({"lifecycle": {"postStart": exec}}),
            json!({"lifecycle": {"preStop": exec}}),
        ] {
            let pod = pod(&container, json!({}));
            assert!(message(&pod, &context).contains("none has approved pod/p"), "{container}");
            assert_eq!(message(&pod, &ProcessContext::default()), "", "{container}");
            assert!(volume_refusal(&pod, &context, true).is_some(), "{container}");
            assert!(volume_refusal(&pod, &context, false).is_none(), "{container}");
        }

        let server = pod(&json!({"readinessProbe": {"tcpSocket": {"port": 8080}}}), json!({}));
        assert_eq!(message(&server, &context), "");
        assert!(volume_refusal(&server, &context, true).is_none());
        let host = pod(&json!({}), json!({"volumes": [{"name": "v", "hostPath": {"path": "/a"}}]}));
        assert!(volume_refusal(&host, &context, false).is_some());
    }
}
