//! The contract of `ClusterDns`. `dns.rs` runs it on the real server, and the simulation crate on
//! the simulated one.
use api::pod_range::Cidr;
use node::dns::DnsError;
use node::dns::DnsInputs;
use node::service_objects::{ServiceMap, service_map};
use serde_json::json;

/// The node's address in its pod range.
pub const OWN: &str = "10.244.201.1";

pub trait DnsFixture {
    async fn apply(&self, inputs: &DnsInputs) -> Result<Option<String>, DnsError>;
    async fn update(&self, changed: &ServiceMap) -> Result<Option<String>, DnsError>;
    async fn remove(&self) -> Result<(), DnsError>;
    /// Makes updates fail, or work again.
    fn set_broken(&self, broken: bool);
    /// The first address that a pod gets for the name, or `NameError`. `None` if no server answers.
    fn resolve(&self, name: &str) -> Option<String>;
}

/// A Service with the cluster IP `10.96.0.<host>`, and the headless Service `db` with a pod at
/// `10.244.9.<host>`.
fn inputs(name: &str, host: u8) -> DnsInputs {
    let service = |name, ip: &str| {
        json!({
            "metadata": {"namespace": "shop", "name": name},
            "spec": {"clusterIP": ip},
        })
    };
    let slice = json!({
        "metadata": {"namespace": "shop", "labels": {"kubernetes.io/service-name": "db"}},
        "endpoints": [{"addresses": [format!("10.244.9.{host}")], "hostname": "db-0"}],
    });
    DnsInputs {
        domain: "cluster.local".into(),
        range: Cidr::parse(&format!("{OWN}/24")).ok(),
        services: service_map(
            &[service(name, &format!("10.96.0.{host}")), service("db", "None")],
            &[slice],
        ),
        settings: None,
    }
}

pub async fn check(dns: &impl DnsFixture) {
    let resolve = |name| dns.resolve(&format!("{name}.shop.svc.cluster.local"));
    let answers =
        || ["old", "new", "db-0.db"].map(|name| resolve(name).expect("the server answers"));
    let old = ["10.96.0.7", "NameError", "10.244.9.7"];
    let new = ["NameError", "10.96.0.8", "10.244.9.8"];
    dns.remove().await.expect("nothing runs yet");
    assert_eq!(
        dns.apply(&DnsInputs { range: None, ..inputs("old", 7) }).await.expect("succeeds"),
        None
    );
    assert_eq!(resolve("old"), None, "the server needs a pod range");
    for _ in 0..2 {
        assert_eq!(dns.apply(&inputs("old", 7)).await.expect("succeeds"), None);
        assert_eq!(answers(), old);
    }
    dns.set_broken(true);
    assert!(dns.apply(&inputs("new", 8)).await.is_err());
    assert_eq!(answers(), old, "a failed update changes nothing");
    dns.set_broken(false);
    assert_eq!(dns.apply(&inputs("new", 8)).await.expect("succeeds"), None);
    assert_eq!(answers(), new);

    let invalid =
        DnsInputs { settings: Some(json!({"data": {"stubDomains": "{"}})), ..inputs("old", 7) };
    let warning = dns.apply(&invalid).await.expect("applies").expect("a warning");
    assert!(warning.contains("stubDomains is not valid JSON"), "{warning}");
    assert_eq!(answers(), old, "the records are applied despite the warning");

    let mut changed = inputs("new", 8).services;
    changed.remove("shop/db");
    assert_eq!(dns.update(&changed).await.expect("succeeds"), Some(warning));
    assert_eq!(answers(), [old[0], new[1], old[2]], "the other Services stay");
    let mut changed = inputs("new", 8).services;
    changed.insert("shop/old".into(), Default::default());
    dns.update(&changed).await.expect("succeeds");
    assert_eq!(answers(), new);
    for _ in 0..2 {
        dns.remove().await.expect("succeeds");
        assert_eq!(resolve("old"), None);
    }
    assert_eq!(dns.apply(&inputs("old", 7)).await.expect("succeeds"), None);
    assert_eq!(answers(), old, "the server starts again");
}
