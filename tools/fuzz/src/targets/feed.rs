//! Fuzzes the messages between a node and a member, and the writes that a node's reports become.
use feed::{report, volumes};
use messages::{FromNode, ToNode};
use model::command::{Change, Condition, Write};
use model::object::key::Key;
use model::revision::Millis;
use serde_json::{Value, json};
use store::testing::ViewBuilder;
use store::view::View;

/// Each line is one message of the node `own`. It must never write an object called `other`.
pub fn run(bytes: &[u8]) {
    let _ = ToNode::decode(bytes);
    let mut state = ViewBuilder::default();
    state.apply(Millis(1), objects());
    for message in bytes.split(|byte| *byte == b'\n').take(4).flat_map(serde_json::from_slice) {
        for write in writes(&state.view(), message) {
            assert!(&*write.key.name == "own" || &*write.key.resource == "events", "{}", write.key);
            state.apply(Millis(2), vec![write]);
        }
    }
}

fn objects() -> Vec<Write> {
    let mut writes = Vec::new();
    for name in ["own", "other"] {
        let pod = json!({"nodeName": name, "containers": [{"name": "c", "image": "i"}]});
        for (resource, kind, namespace, spec) in [
            ("namespaces", "Namespace", "", json!({})),
            ("nodes", "Node", "", json!({"podCIDR": "10.244.0.0/24"})),
            ("pods", "Pod", "own", pod),
        ] {
            let metadata = json!({"name": name, "namespace": namespace});
            let object =
                json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec});
            let key = Key::new(resource, namespace, name);
            let change = Change::Put(api::kinds::body(resource, &object).expect("an object"));
            writes.push(Write { key, condition: Condition::Absent, change });
        }
    }
    writes
}

fn writes(view: &View, message: FromNode) -> Vec<Write> {
    let value = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    // The fuzzer would not guess a uid.
    let uid =
        |key: &Key| view.get_key(key).map(|object| object.uid.to_string()).unwrap_or_default();
    let results = match message {
        FromNode::Register { object } => vec![report::register(view, "own", value(object.get()))],
        FromNode::Event { object } => vec![report::event(view, "own", &value(object.get()))],
        FromNode::CsiDrivers { drivers } => {
            vec![
                volumes::label_node(view, "own", &drivers),
                volumes::csi_node(view, "own", &drivers),
            ]
        }
        FromNode::Status { resource, namespace, name, status, .. } => {
            let key = Key::new(&resource, &namespace, &name);
            vec![report::update_status(view, "own", &key, &uid(&key), value(status.get()))]
        }
        FromNode::Removed { namespace, name, .. } => {
            let key = Key::new("pods", &namespace, &name);
            vec![report::remove_pod(view, "own", &key, &uid(&key))]
        }
        _ => Vec::new(),
    };
    results.into_iter().flatten().flatten().collect()
}
