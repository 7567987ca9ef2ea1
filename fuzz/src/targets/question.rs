//! Fuzzes the node's DNS server with queries from pods and responses from upstream servers. The node's tests replay
//! this corpus.
use node::dns::answer::{Step, answer, answers, asked_of, failed, joined, lasts};
use node::dns::{Known, zone::Zone};
use serde_json::{Value, json};
use std::sync::LazyLock;

static ZONE: LazyLock<Zone> = LazyLock::new(|| {
    let service = |name: &str, spec: Value| json!({"metadata": {"namespace": "d", "name": name}, "spec": spec});
    let services = vec![
        service("web", json!({"clusterIP": "10.96.0.7", "ports": [{"name": "http", "port": 80}]})),
        service("many", json!({"clusterIP": "None"})),
        service("out", json!({"type": "ExternalName", "externalName": "a.example"})),
        service("self", json!({"type": "ExternalName", "externalName": "self.d.svc.cluster.local"})),
    ];
    let endpoints: Vec<Value> = (1..250).map(|n| json!({"addresses": [format!("10.1.1.{n}")]})).collect();
    let slice = json!({"metadata": {"namespace": "d", "labels": {"kubernetes.io/service-name": "many"}},
        "ports": [{"name": "http", "port": 80}], "endpoints": endpoints});
    Zone::new(&Known { domain: "cluster.local".into(), services, slices: vec![slice], ..Known::default() })
});

pub fn run(bytes: &[u8]) {
    for (tcp, most) in [(false, 1_232), (true, 65_535)] {
        match answer(&ZONE, bytes, tcp, bytes.len()) {
            Step::Reply(reply) => {
                assert!(reply.len() <= most, "an answer of {} bytes", reply.len());
                assert!(reply[..2] == bytes[..2] && reply[2] & 0x80 != 0, "an answer to another question");
            }
            Step::Ask(_) => assert!(answers(bytes, &failed(bytes)), "a failure must answer the question"),
            Step::Follow { aliases, target } => {
                let asked = asked_of(bytes, &target).expect("a target that was checked can be asked for");
                assert!(joined(bytes, &aliases, &asked, tcp).len() <= most);
            }
            Step::Nothing => {}
        }
        // Also treat the input as an upstream response for an ExternalName Service.
        assert!(joined(OUT, &[], bytes, tcp).len() <= most);
    }
    let _ = lasts(bytes);
}

/// `out.d.svc.cluster.local`, type A.
const OUT: &[u8] = b"\0\x07\x01\0\0\x01\0\0\0\0\0\0\x03out\x01d\x03svc\x07cluster\x05local\0\0\x01\0\x01";
