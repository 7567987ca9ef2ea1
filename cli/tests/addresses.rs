//! Members and nodes change their addresses: real processes, each on a host (network namespace) of
//! its own. `network/ranges.rs` moves a node with its pods.
use crate::cluster::machines::Machines;
use crate::cluster::{rutter, text};
use serde_json::Value;
use std::process::{Command, Output};
use testing::netns::must;
use testing::{eventually, seen};

const MEMBERS: [&str; 3] = ["m1", "m2", "m3"];

struct Site(Machines);

fn ip(number: u8) -> String {
    format!("10.201.0.{number}")
}

impl Site {
    fn new() -> Option<Self> {
        Machines::on_hosts(&["m1", "m2", "m3", "n1"]).map(Self)
    }

    /// Runs `rutter LINE` on the host until it ends.
    fn run(&self, host: &str, line: &str) -> Output {
        self.0.run(host, self.0.client(&rutter(), &self.0.config(host)).args(line.split(' ')))
    }

    /// Repeats `rutter LINE` on a member's host until `check` accepts what it prints.
    fn until(&self, host: &str, line: &str, check: impl Fn(&Value) -> bool) -> Value {
        eventually(line, || {
            let output = self.run(host, &format!("{line} --output json"));
            serde_json::from_slice(&output.stdout).ok().filter(&check).ok_or(output)
        })
    }

    /// Repeats `kubectl get OBJECT` on a member's host until the field is `expected`.
    fn has(&self, host: &str, object: &str, field: &str, expected: &str) {
        let line = format!("get {object} --request-timeout=5s -o jsonpath={{{field}}}");
        eventually(&format!("{object} has {field} = {expected}"), || {
            let output = self.0.try_kubectl(host, &Vec::from_iter(line.split(' ')), "");
            seen(text(&output.stdout), |value| value == expected)
        });
    }

    /// Starts `rutter LINE` on the host.
    fn spawn(&mut self, host: &'static str, line: &str) {
        self.0.spawn_rutter(host, &Vec::from_iter(line.split_whitespace().chain(["--name", host])));
    }

    /// Like `spawn`, and waits until the process reports that it is serving.
    fn start(&mut self, host: &'static str, line: &str) {
        self.spawn(host, line);
        self.0.await_serving(host);
    }

    /// Gives the host the address with this number, and starts a member there.
    fn spawn_member(&mut self, host: &'static str, number: u8, flags: &str) {
        let ip = ip(number);
        self.0.topology.change_address(host, &format!("{ip}/24"));
        self.spawn(host, &format!("control --api {ip}:6443 --link {ip}:6543 {flags}"));
    }

    fn member(&mut self, host: &'static str, number: u8, flags: &str) {
        self.spawn_member(host, number, flags);
        self.0.await_serving(host);
    }

    /// Runs a command that makes a token, and returns the flag that passes it.
    fn token(&self, host: &str, line: &str) -> &'static str {
        let made = self.until(host, line, |made| made["token"].is_string());
        self.0.write_token(made["token"].as_str().expect("a token"))
    }

    /// Waits until the members and the Service `kubernetes` have the addresses with these numbers.
    fn members_are_at(&self, host: &str, numbers: &[u8]) {
        self.until(host, "member list", |list| {
            let members = list["members"].as_array().into_iter().flatten();
            let mut links: Vec<&str> = members.filter_map(|one| one["link"].as_str()).collect();
            links.sort_unstable();
            links.into_iter().eq(numbers.iter().map(|number| format!("{}:6543", ip(*number))))
        });
        let ips: Vec<String> = numbers.iter().map(|number| ip(*number)).collect();
        self.has(host, "endpointslice kubernetes", ".endpoints[*].addresses[0]", &ips.join(" "));
    }

    fn node_is_ready(&self, host: &str) {
        self.until(host, "status", |status| status["nodes"][0]["session"].is_object());
        self.has(host, "node n1", ".status.conditions[?(@.type==\"Ready\")].status", "True");
    }

    /// Waits until the node has saved the member with this number.
    fn node_has_saved(&self, number: u8) {
        eventually("the node saves the member", || {
            let saved = std::fs::read_to_string(self.0.home("n1/members/state")).ok()?;
            saved.contains(&ip(number)).then_some(())
        });
    }

    /// Checks that `rutter LINE` fails with `words`.
    fn refuses(&self, host: &str, line: &str, words: &str) {
        let output = self.run(host, line);
        assert!(!output.status.success() && text(&output.stderr).contains(words), "{output:?}");
    }
}

#[test]
fn a_node_follows_members_that_are_replaced_or_move() {
    let Some(mut site) = Site::new() else { return };
    site.member("m1", 21, "--found");
    let token = site.token("m1", "token --role node");
    site.start("n1", &format!("node --runtime process --join {}:6543 {token}", ip(21)));
    for (host, number, timeout) in [("m2", 22, "100ms"), ("m3", 23, "500ms")] {
        let token = site.token("m1", "token --role member");
        let flags = format!("--join {}:6543 {token} --election-timeout {timeout}", ip(21));
        site.member(host, number, &flags);
    }
    site.node_has_saved(23);

    println!("each member is replaced by one at a new address");
    for (host, number, other, at) in
        [("m1", 31, "m2", 22), ("m2", 32, "m1", 31), ("m3", 33, "m1", 31)]
    {
        let token = site.token(other, &format!("member replace {host} --force"));
        site.0.stop(host);
        std::fs::remove_dir_all(site.0.home(host)).expect("its disk is lost");
        site.member(host, number, &format!("--join {}:6543 {token}", ip(at)));
        site.node_is_ready(host);
        site.node_has_saved(number);
    }
    site.members_are_at("m1", &[31, 32, 33]);
    site.0.stop("n1");
    site.until("m1", "status", |status| status["nodes"][0]["session"].is_null());
    site.start("n1", "node --runtime process");
    site.node_is_ready("m1");

    println!("one member moves");
    site.0.stop("m2");
    site.member("m2", 42, "");
    site.members_are_at("m2", &[31, 33, 42]);

    println!("all members move, and are told of one");
    for host in ["n1", "m1", "m2", "m3"] {
        site.0.stop(host);
    }
    let hint = format!("--join {}:6543", ip(53));
    for (host, number) in MEMBERS.into_iter().zip(51..) {
        site.spawn_member(host, number, &hint);
    }
    site.0.await_serving("m1");
    site.0.await_serving("m2");
    site.members_are_at("m1", &[51, 52, 53]);
    site.start("n1", &format!("node --runtime process {hint}"));
    site.node_is_ready("m2");
}

#[test]
fn the_only_member_moves_and_other_ranges_are_refused() {
    let Some(mut site) = Site::new() else { return };
    site.member("m1", 21, "--found --service-cidr 10.43.0.0/16");
    site.members_are_at("m1", &[21]);
    site.0.stop("m1");

    let here = format!("control --name m1 --dir m1 --api {0}:6443 --link {0}:6543", ip(21));
    let files = |site: &Site| {
        site.0.run("m1", Command::new("find").args("m1 -type f -exec cksum {} +".split(' '))).stdout
    };
    let before = files(&site);
    site.refuses("m1", &format!("{here} --service-cidr 10.96.0.0/16"), "has 10.43.0.0/16");
    site.refuses("m1", &format!("{here} --cluster-cidr 10.42.0.0/16"), "has 10.224.0.0/11");
    assert_eq!(files(&site), before);

    println!("only the API moves, to a name that means this machine");
    let flags = "--api 0.0.0.0:7443 --advertise-api localhost:7443";
    site.start("m1", &format!("control {flags} --link {}:6543", ip(21)));
    site.has("m1", "endpointslice kubernetes", ".ports[0].port", "7443");
    site.has("m1", "service kubernetes", ".spec.ports[0].targetPort", "7443");
    site.members_are_at("m1", &[21]);
    site.0.stop("m1");

    site.member("m1", 31, "");
    site.members_are_at("m1", &[31]);
    let token = site.token("m1", "token --role member");
    let join = format!("--join {}:6543 {token}", ip(31));
    let other = format!("--api {0}:6443 --link {0}:6543", site.0.topology.address("m2"));
    let line = format!("control --name m2 --dir m2 {other} {join} --cluster-domain other.example");
    site.refuses("m2", &line, "the cluster has cluster.local");
    site.members_are_at("m1", &[31]);
    site.member("m2", 32, &join);
    site.members_are_at("m2", &[31, 32]);
}

#[test]
fn a_node_with_only_ipv6_registers_and_node_ip_chooses_its_address() {
    let Some(mut site) = Site::new() else { return };
    site.0.topology.change_address("m1", "fd00::1/64");
    site.0.topology.change_address("n1", "fd00::7/64");
    site.start("m1", "control --found --api [fd00::1]:6443 --link [fd00::1]:6543");
    let token = site.token("m1", "token --role node");
    site.start("n1", &format!("node --runtime process --join [fd00::1]:6543 {token}"));
    site.node_is_ready("m1");
    site.has("m1", "node n1", ".status.addresses[0].address", "fd00::7");

    site.0.stop("n1");
    site.0.topology.run("n1", || must("ip address add fd01::8/64 dev eth0 nodad"));
    site.start("n1", "node --runtime process --node-ip fd01::8");
    site.has("m1", "node n1", ".status.addresses[0].address", "fd01::8");
}
