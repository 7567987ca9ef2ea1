//! Fuzzes the DNS server with queries from pods and responses from upstream servers. The node tests
//! replay the corpus.
use node::dns::DnsInputs;
use node::dns::zone::Zone;
use node_linux::dns::answer::{
    QueryAction, answer, cache_ttl, is_response_to, merge_response, query_for_target,
    server_failure,
};
use serde_json::{Value, json};
use std::sync::LazyLock;

static ZONE: LazyLock<Zone> = LazyLock::new(|| {
    let service = |name: &str, spec: Value| {
        json!({
            "metadata": {"namespace": "d", "name": name},
            "spec": spec,
        })
    };
    let services = vec![
        service("web", json!({"clusterIP": "10.96.0.7", "ports": [{"name": "http", "port": 80}]})),
        service("many", json!({"clusterIP": "None"})),
        service("out", json!({"type": "ExternalName", "externalName": "a.example"})),
        service(
            "self",
            json!({"type": "ExternalName", "externalName": "self.d.svc.cluster.local"}),
        ),
    ];
    let endpoints: Vec<Value> =
        (1..250).map(|n| json!({"addresses": [format!("10.1.1.{n}")]})).collect();
    let slice = json!({
        "metadata": {"namespace": "d", "labels": {"kubernetes.io/service-name": "many"}},
        "ports": [{"name": "http", "port": 80}],
        "endpoints": endpoints,
    });
    Zone::new(&DnsInputs {
        domain: "cluster.local".into(),
        services: node::service_objects::service_map(&services, &[slice]),
        ..DnsInputs::default()
    })
});

pub fn run(bytes: &[u8]) {
    for (tcp, most) in [(false, 4_096), (true, 65_535)] {
        match answer(&ZONE, bytes, tcp, bytes.len()) {
            QueryAction::Reply(reply) => {
                assert!(reply.len() <= most, "an answer of {} bytes", reply.len());
                assert!(
                    reply[..2] == bytes[..2] && reply[2] & 0x80 != 0,
                    "an answer to another question"
                );
            }
            QueryAction::Forward(_) => {
                assert!(
                    is_response_to(bytes, &server_failure(bytes)),
                    "a failure must answer the question"
                )
            }
            QueryAction::Follow { aliases, target } => {
                let query =
                    query_for_target(bytes, &target).expect("a checked target gives a valid query");
                assert!(merge_response(bytes, &aliases, &query, tcp).len() <= most);
            }
            QueryAction::Ignore => {}
        }
        // The same bytes as an upstream response.
        assert!(merge_response(OUT, &[], bytes, tcp).len() <= most);
    }
    let _ = cache_ttl(bytes);
}

/// `out.d.svc.cluster.local`, type A.
const OUT: &[u8] =
    b"\0\x07\x01\0\0\x01\0\0\0\0\0\0\x03out\x01d\x03svc\x07cluster\x05local\0\0\x01\0\x01";
