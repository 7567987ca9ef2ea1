//! The node's own object, from the facts of its machine. Pure.
use super::machine::Machine;
use super::upkeep::{Part, Trouble};
use crate::image::architecture;
use crate::limits::{NODE_IMAGE_NAMES_MAX, NODE_IMAGES_MAX, PODS_MAX};
use crate::runtime::{About, ImageInfo};
use api::revision::Millis;
use serde_json::{Value, json};

/// What the machine keeps for itself of memory, in bytes: pods may not have it all.
const MEMORY_RESERVED: u64 = 128 << 20;

/// The Node to register. `images`: those that are here; `None` if the runtime does not say. `why_not_ready`: what keeps it from taking
/// pods. `troubles`: what is wrong with the parts that have a condition. `before`: the live object, whose stamps stay where nothing changed.
#[expect(clippy::too_many_arguments, reason = "each is another fact of the machine")]
#[must_use]
pub(crate) fn node(
    name: &str,
    machine: &Machine,
    about: &About,
    images: Option<Vec<ImageInfo>>,
    why_not_ready: Option<&str>,
    troubles: &[(Part, Option<&Trouble>)],
    before: Option<&Value>,
    now: u64,
) -> Value {
    let amounts = |memory: u64| {
        json!({"cpu": machine.cores.to_string(), "memory": format!("{}Ki", memory / 1_024), "pods": PODS_MAX.to_string(),
            "ephemeral-storage": format!("{}Ki", machine.disk_bytes / 1_024)})
    };
    let (word, reason, message) = match why_not_ready {
        None => ("True", "AgentReady", "the agent is ready for pods".to_owned()),
        Some(why) => ("False", "AgentNotReady", why.to_owned()),
    };
    let mut conditions = vec![condition("Ready", word, reason, &message, before, now)];
    for (kind, reason, message) in [
        ("MemoryPressure", "AgentHasSufficientMemory", "there is memory"),
        ("DiskPressure", "AgentHasNoDiskPressure", "there is room on the disk"),
        ("PIDPressure", "AgentHasSufficientPID", "there are process numbers"),
    ] {
        conditions.push(condition(kind, "False", reason, message, before, now));
    }
    for (part, trouble) in troubles {
        let Some(kind) = part.condition() else { continue };
        let (word, reason, message) = match trouble {
            None => ("False", "Written", part.promise().to_owned()),
            Some(trouble) if trouble.failed => ("True", "NotWritten", trouble.why.clone()),
            Some(trouble) => ("False", "Impaired", trouble.why.clone()),
        };
        conditions.push(condition(kind, word, reason, &message, before, now));
    }
    let known = || before.map(|node| node["status"]["images"].clone()).filter(Value::is_array);
    let images = images.map(self::images).or_else(known).unwrap_or_else(|| json!([]));
    let arch = architecture();
    let embedded = about.name == "oci";
    json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "kubernetes.io/arch": arch,
            "beta.kubernetes.io/os": "linux", "beta.kubernetes.io/arch": arch, "rutter.dev/runtime": about.name},
            "annotations": {"rutter.dev/lacks": about.lacks.join("; ")}},
        "status": {
            "capacity": amounts(machine.memory_bytes),
            "allocatable": amounts(machine.memory_bytes.saturating_sub(MEMORY_RESERVED)),
            "conditions": conditions,
            "addresses": [{"type": "InternalIP", "address": machine.ip}, {"type": "Hostname", "address": name}],
            "nodeInfo": {"architecture": arch, "operatingSystem": "linux", "kernelVersion": machine.kernel, "osImage": machine.system,
                "machineID": machine.machine_id, "systemUUID": machine.machine_id, "bootID": machine.boot_id,
                "containerRuntimeVersion": format!("{}://{}", about.name, about.version),
                "kubeletVersion": "v1.35.0-rutter", "kubeProxyVersion": ""},
            "images": images,
            // The agent has no port of its own: members reach it over its session.
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 0}},
            "runtimeHandlers": [{"name": "", "features": {"recursiveReadOnlyMounts": embedded, "userNamespaces": false}}],
            "features": {"supplementalGroupsPolicy": embedded},
        }
    })
}

/// As kubelets list images: the largest first, each with a few of its names.
fn images(mut images: Vec<ImageInfo>) -> Value {
    images.sort_by(|a, b| (b.bytes, &a.id).cmp(&(a.bytes, &b.id)));
    let shown = images.iter().take(NODE_IMAGES_MAX).map(|image| {
        let id = Some(&image.id).filter(|id| id.contains('@'));
        let names: Vec<&String> = id.into_iter().chain(&image.names).take(NODE_IMAGE_NAMES_MAX).collect();
        json!({"names": names, "sizeBytes": image.bytes})
    });
    shown.collect()
}

/// Whether somebody gave the node a resource (`example.com/dongle`) that pods cannot use yet: the next registration allows it.
#[must_use]
pub(crate) fn has_new_resources(status: &Value) -> bool {
    let mut capacity = status["capacity"].as_object().into_iter().flatten();
    capacity.any(|(resource, amount)| resource.contains('/') && status["allocatable"].get(resource) != Some(amount))
}

fn condition(kind: &str, word: &str, reason: &str, message: &str, before: Option<&Value>, now: u64) -> Value {
    let old = before.and_then(|node| node["status"]["conditions"].as_array());
    let same = old.and_then(|old| old.iter().find(|old| old["type"] == kind && old["status"] == word));
    let now = || Value::from(Millis(now).rfc3339());
    let stamp = |member: &str| same.map(|old| old[member].clone()).filter(Value::is_string).unwrap_or_else(now);
    json!({"type": kind, "status": word, "reason": reason, "message": message,
        "lastHeartbeatTime": stamp("lastHeartbeatTime"), "lastTransitionTime": stamp("lastTransitionTime")})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saying_it_again_changes_nothing() {
        let machine = Machine { cores: 2, memory_bytes: 4 << 30, ..Machine::default() };
        let about = About { name: "oci".into(), ..About::default() };
        let image = |id: &str, bytes| ImageInfo { id: id.into(), names: vec!["r/i:1".into()], bytes, user: None };
        let images = vec![image("sha256:1", 5), image("r/i@sha256:2", 7)];
        let first = node("n1", &machine, &about, Some(images), None, &[], None, 1_000);
        let shown = json!([{"names": ["r/i@sha256:2", "r/i:1"], "sizeBytes": 7}, {"names": ["r/i:1"], "sizeBytes": 5}]);
        assert_eq!(first["status"]["images"], shown);
        assert_eq!(node("n1", &machine, &about, None, None, &[], Some(&first), 900_000), first);
        let ill = node(
            "n1",
            &machine,
            &about,
            None,
            Some("no range"),
            &[(Part::Routes, Some(&Trouble { failed: true, why: "no nft".into() }))],
            Some(&first),
            900_000,
        );
        assert_eq!(ill["status"]["conditions"][0]["lastTransitionTime"], Millis(900_000).rfc3339());
        assert_eq!(ill["status"]["conditions"][1], first["status"]["conditions"][1]);
        let network = &ill["status"]["conditions"][4];
        assert_eq!((&network["type"], &network["status"]), (&json!("NetworkUnavailable"), &json!("True")));
        assert_eq!(first["status"]["capacity"]["memory"], "4194304Ki");
        let mut patched = first["status"].clone();
        assert!(!has_new_resources(&patched));
        patched["capacity"]["example.com/dongle"] = "4".into();
        assert!(has_new_resources(&patched));
    }
}
