//! The contract of `Routes`. `routes.rs` runs it on the tunnel and on direct routes, and the
//! simulation crate on the simulated routes. Machines and pod ranges have the numbers 1 to 3.
use api::pod_range::Cidr;
use node::network::routes::RoutesError;
use node::network::routes::{DesiredRoutes, Route, RouteChanges};

/// The routes of machine 1.
pub trait RoutesFixture {
    fn apply(&self, desired: &DesiredRoutes) -> Result<Option<String>, RoutesError>;
    fn update(&self, changed: &RouteChanges) -> Result<bool, RoutesError>;
    fn remove(&self) -> Result<(), RoutesError>;
    /// Deletes the routes, as another program may.
    fn flush(&self);
    /// The address of the machine that gets the packets for this pod range.
    fn next_hop(&self, pods: u8) -> Option<String>;
}

pub fn range(number: u8) -> Cidr {
    Cidr::parse(&format!("10.244.{number}.0/24")).expect("a range")
}

pub fn address(number: u8) -> String {
    format!("10.201.0.{number}")
}

pub fn route(pods: u8, machine: u8) -> Route {
    Route {
        node: format!("n{pods}"),
        range: range(pods),
        address: address(machine).parse().expect("an address"),
    }
}

pub fn check(routes: &dyn RoutesFixture) {
    let apply = |others: &[Route]| {
        routes.apply(&DesiredRoutes {
            own: Some(range(1)),
            others: others.to_vec(),
            ..DesiredRoutes::default()
        })
    };
    let expect = |machines: [Option<u8>; 2], when: &str| {
        assert_eq!(
            [2, 3].map(|pods| routes.next_hop(pods)),
            machines.map(|machine| machine.map(address)),
            "{when}"
        );
    };
    let both = [route(2, 2), route(3, 3)];
    for (others, machines, when) in [
        (&both[..], [Some(2), Some(3)], "at first"),
        (&both, [Some(2), Some(3)], "without a change"),
        (&[route(2, 3)], [Some(3), None], "after a range has moved and a node has left"),
        (&[], [None, None], "after all nodes have left"),
    ] {
        assert_eq!(apply(others).expect("succeeds"), None, "{when}");
        expect(machines, when);
    }
    assert_eq!(apply(&both[..1]).expect("succeeds"), None);
    let update =
        |node: &str, route| routes.update(&[(node.into(), route)].into()).expect("succeeds");
    for (node, route, machines, when) in [
        ("n3", Some(route(3, 3)), [Some(2), Some(3)], "after a node has joined"),
        ("n2", None, [None, Some(3)], "after a node has left"),
        ("n3", Some(route(3, 2)), [None, Some(2)], "after a node has moved"),
    ] {
        assert!(update(node, route), "{when}");
        expect(machines, when);
    }
    assert!(!update("n2", Some(Route { range: range(3), ..route(2, 3) })), "the ranges overlap");

    for (invalid, problem) in [
        (Route { range: range(2), ..route(3, 3) }, "overlaps podCIDR 10.244.2.0/24"),
        (Route { address: [127, 0, 0, 1].into(), ..route(3, 3) }, "a loopback address"),
        (Route { address: range(2).gateway(), ..route(3, 3) }, "a pod address"),
    ] {
        let warning = apply(&[route(2, 2), invalid]).expect("applies").expect("a warning");
        assert!(warning.contains("node n3") && warning.contains(problem), "{warning}");
        expect([Some(2), None], problem);
    }
    assert_eq!(apply(&both).expect("succeeds"), None);
    routes.flush();
    expect([None, None], "after a flush");
    assert_eq!(apply(&both).expect("succeeds"), None);
    expect([Some(2), Some(3)], "after the same update again");
    for _ in 0..2 {
        routes.remove().expect("succeeds");
        expect([None, None], "after the removal");
    }
    assert_eq!(
        routes
            .apply(&DesiredRoutes { own: None, others: both.to_vec(), ..DesiredRoutes::default() })
            .expect("succeeds"),
        None
    );
    expect([None, None], "without a pod range");
}
