//! A node cannot fill the state, and a full state refuses no step of a removal.
use super::{CORE, Identity, Member};
use serde_json::{Value, json};

const LIMITS: [&str; 2] = ["--state-bytes=4MiB", "--namespace-bytes=4MiB"];

fn pod(name: &str) -> Value {
    json!({
        "metadata": {"name": name, "finalizers": ["a.b/c", "a.b/d"]},
        "spec": {"nodeName": "n1", "containers": [{"name": "c", "image": "i"}]},
    })
}

async fn store(member: &Member, bytes: usize) -> u16 {
    let map = json!({"metadata": {"generateName": "a"}, "data": {"a": "a".repeat(bytes)}});
    member.send(&Identity::Admin, "POST", &format!("{CORE}/configmaps"), map).await.0
}

#[tokio::test]
async fn a_node_leaves_space_for_the_others() {
    let member = Member::found(&LIMITS);
    let node = member.node("n1").await;
    let pods = Vec::from_iter((0..30).map(|number| pod(&format!("p{number}"))));
    for pod in &pods {
        member.create(&format!("{CORE}/pods"), pod.clone()).await;
    }
    for (number, mut pod) in pods.into_iter().enumerate() {
        let path = format!("{CORE}/pods/p{number}/status");
        pod["status"] = json!({"message": "a".repeat(200_000)});
        let (code, reply) = member.send(&node, "PUT", &path, pod.clone()).await;
        if code != 200 {
            assert_eq!(code, 507, "{reply}");
            pod["status"] = json!({"phase": "Running", "message": "a".repeat(2_000)});
            assert_eq!(member.send(&node, "PUT", &path, pod).await.0, 200, "a usual status passes");
        }
    }
    assert_eq!(store(&member, 1_000_000).await, 201);
}

#[tokio::test]
async fn a_full_state_refuses_no_removal() {
    let member = Member::found(&LIMITS);
    member.node("n1").await;
    member.create(&format!("{CORE}/pods"), pod("p")).await;
    for bytes in [1_000_000, 100_000, 10_000, 1_000] {
        while store(&member, bytes).await == 201 {}
    }
    // This namespace may exceed the limit.
    let beyond = json!({"metadata": {"name": "a"}, "data": {"a": "a".repeat(100_000)}});
    member.create("/api/v1/namespaces/kube-system/configmaps", beyond).await;
    assert_eq!(store(&member, 1).await, 507);

    member.kubectl("cordon n1");
    member.kubectl("taint node n1 a:NoSchedule");
    member.kubectl(r#"patch pod p --type=merge -p {"metadata":{"finalizers":["a.b/c"]}}"#);
    member.create(&format!("{CORE}/pods/p/eviction"), json!({})).await;
    member.kubectl(r#"patch pod p --type=merge -p {"metadata":{"finalizers":null}}"#);
    member.kubectl("delete node n1");
}
