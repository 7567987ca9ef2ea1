//! The checks of routes and DNS detect wrong states.
use super::dns::check_dns;
use super::routes::check_routes;
use api::command::{Change, Command, CommandId, Condition, Entry, Write};
use api::object::key::Key;
use api::revision::{Millis, Revision};
use node::dns::DnsInputs;
use node::network::address::Cidr;
use node::network::routes::{DesiredRoutes, Route};
use serde_json::{Value, json};
use store::view::View;

fn view(objects: &[(&str, Value)]) -> View {
    let write = |(resource, object): &(&str, Value)| {
        let text = |member: &str| object["metadata"][member].as_str().unwrap_or_default();
        let change = Change::Put(api::kinds::body(resource, object).expect("an object"));
        Write { key: Key::new(resource, text("namespace"), text("name")), condition: Condition::Absent, change }
    };
    let (actor, agent, note, writes) = ("test".into(), "test".into(), "".into(), objects.iter().map(write).collect());
    let command = Command { id: CommandId(1), actor, agent, cause: Revision(0), read: Revision(0), note, writes };
    let mut state = store::state::State::default();
    store::apply::apply(&mut state, 1, &Entry { time: Millis(1), epoch: 1, commands: vec![command] });
    state.view()
}

fn route(number: u8) -> Route {
    let range = Cidr::parse(&format!("10.244.{number}.0/24")).expect("a range");
    Route { node: format!("n{number}"), range, address: [192, 0, 2, number].into() }
}

fn node(number: u8) -> (&'static str, Value) {
    let Route { node, range, address } = route(number);
    let status = json!({"addresses": [{"type": "InternalIP", "address": address.to_string()}]});
    let spec = json!({"podCIDR": range.to_string()});
    ("nodes", json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": node}, "spec": spec, "status": status}))
}

#[test]
fn a_missing_route_a_stale_route_and_a_pod_outside_its_range_are_found() {
    let check = |address: &str, others: Vec<Route>| {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "d", "name": "p"},
            "spec": {"nodeName": "n2"}, "status": {"phase": "Running", "podIP": address}});
        let machines = [("n1".into(), Some(DesiredRoutes { own: Some(route(1).range), others }))];
        check_routes(&view(&[node(1), node(2), ("pods", pod)]), &machines.into())
    };
    assert_eq!(check("10.244.2.5", vec![route(2)]), Ok(()));
    for wrong in [vec![], vec![route(2), route(3)], vec![Route { address: route(3).address, ..route(2) }]] {
        assert!(check("10.244.2.5", wrong).is_err_and(|error| error.contains("has routes to")));
    }
    assert!(check("10.244.3.5", vec![route(2)]).is_err_and(|error| error.contains("is at 10.244.3.5")));
}

#[test]
fn a_missing_name_and_a_stale_address_are_found() {
    let service = |address: &str| json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "d", "name": "web"}, "spec": {"clusterIP": address}});
    let check = |services: Vec<Value>| {
        let known = DnsInputs { domain: "cluster.local".into(), services, ..DnsInputs::default() };
        check_dns(&view(&[node(1), ("services", service("10.96.0.7"))]), &[("n1".into(), Some(known))].into())
    };
    assert_eq!(check(vec![service("10.96.0.7")]), Ok(()));
    assert!(check(vec![]).is_err_and(|error| error.contains("does not exist")));
    assert!(check(vec![service("10.96.0.8")]).is_err_and(|error| error.contains("10.96.0.8")));
}
