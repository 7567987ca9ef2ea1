//! Renders a snapshot as `/stats/summary` (kubelet: `stats/v1alpha1`).
use super::kernel::Interface;
use super::snapshot::{FileSystem, Pod, Reading, Snapshot};
use model::revision::Millis;
use serde_json::{Value, json};

pub(super) fn render(snapshot: &Snapshot) -> String {
    let time = snapshot.time.rfc3339();
    let disk = snapshot.disk.as_ref().map(|disk| file_system(disk, &time));
    let processes = snapshot
        .pids
        .map(|pids| json!({"time": time, "maxpid": pids.total, "curproc": pids.total - pids.free}));
    let pods: Value = snapshot.pods.iter().map(|one| pod(one, &time)).collect();
    let mut summary = json!({
        "node": {
            "nodeName": snapshot.node, "startTime": snapshot.booted.rfc3339(),
            "cpu": cpu(&snapshot.total, &time),
            "memory": memory(&snapshot.total, Some(snapshot.machine.memory_bytes), &time),
            "network": network(&snapshot.interfaces, &time), "fs": disk, "rlimit": processes,
        },
        "pods": pods,
    });
    remove_nulls(&mut summary);
    summary.to_string()
}

fn file_system(disk: &FileSystem, time: &str) -> Value {
    json!({
        "time": time, "capacityBytes": disk.capacity_bytes,
        "availableBytes": disk.available_bytes, "usedBytes": disk.used_bytes,
        "inodes": disk.inodes, "inodesFree": disk.inodes_free,
        "inodesUsed": disk.inodes.saturating_sub(disk.inodes_free),
    })
}

fn pod(Pod { sandbox, total, interfaces, containers, claims }: &Pod, time: &str) -> Value {
    let volumes = claims.iter().filter_map(|usage| {
        let mut volume = file_system(&usage.disk, time);
        let claim = json!({"name": usage.claim, "namespace": sandbox.namespace});
        volume
            .as_object_mut()?
            .extend([("name".into(), json!(usage.volume)), ("pvcRef".into(), claim)]);
        Some(volume)
    });
    let containers = containers.iter().map(|(container, reading)| {
        let limit = container.limits.and_then(|limits| limits.memory_bytes?.try_into().ok());
        json!({
            "name": container.name, "startTime": container.started.map(Millis::rfc3339),
            "cpu": cpu(reading, time), "memory": memory(reading, limit, time),
        })
    });
    json!({
        "podRef": {"name": sandbox.name, "namespace": sandbox.namespace, "uid": sandbox.uid},
        "startTime": sandbox.created.rfc3339(), "containers": containers.collect::<Value>(),
        "cpu": cpu(total, time), "memory": memory(total, None, time),
        "network": network(interfaces, time), "volume": volumes.collect::<Value>(),
    })
}

fn cpu(reading: &Reading, time: &str) -> Value {
    json!({
        "time": time, "usageNanoCores": reading.nanocores,
        "usageCoreNanoSeconds": reading.counters.cpu_nanos,
    })
}

fn memory(reading: &Reading, limit: Option<u64>, time: &str) -> Value {
    let working_set = reading.counters.memory_bytes;
    json!({
        "time": time, "workingSetBytes": working_set,
        "availableBytes": limit.map(|limit| limit.saturating_sub(working_set)),
        "usageBytes": reading.details.usage_bytes, "rssBytes": reading.details.rss_bytes,
    })
}

/// The default interface also has its fields at the top.
fn network(interfaces: &[Interface], time: &str) -> Option<Value> {
    let describe = |Interface { name, received, sent }: &Interface| {
        json!({
            "name": name, "rxBytes": received.bytes, "rxErrors": received.errors,
            "txBytes": sent.bytes, "txErrors": sent.errors,
        })
    };
    let default = interfaces.iter().find(|one| one.name == "eth0").or(interfaces.first())?;
    let mut network = describe(default);
    let all = interfaces.iter().map(describe).collect();
    network.as_object_mut()?.extend([("time".into(), time.into()), ("interfaces".into(), all)]);
    Some(network)
}

fn remove_nulls(summary: &mut Value) {
    let mut open = vec![summary];
    while let Some(value) = open.pop() {
        match value {
            Value::Object(fields) => {
                fields.retain(|_, field| !field.is_null());
                open.extend(fields.values_mut());
            }
            Value::Array(items) => open.extend(items),
            _ => {}
        }
    }
}
