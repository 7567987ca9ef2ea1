//! The chains that the tables of Docker, ufw and administrators get.
use super::render::{self, Chains};
use super::saved::{FORWARD, INPUT, SavedTable};
use crate::firewall::openings::{Openings, PodOpenings};
use api::pod_range::Cidr;
use model::ip_family::IpFamily;
use node::service_proxy::table::Protocol;

const PREFIX: &str = "RUTTER-a-";

/// The structure of ufw's rules, after some `ufw allow`, `ufw deny` and `ufw limit`.
const UFW: &str = r#"*filter
:INPUT DROP [0:0]
:FORWARD DROP [0:0]
:OUTPUT ACCEPT [0:0]
-A INPUT -j before
-A INPUT -j logging
-A INPUT -j track
-A before -i lo -j ACCEPT
-A before -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A before -m conntrack --ctstate INVALID -j DROP
-A before -p icmp -m icmp --icmp-type 8 -j ACCEPT
-A before -j not-local
-A before -j ufw-user-input
-A not-local -m addrtype --dst-type LOCAL -j RETURN
-A not-local -j DROP
-A ufw-user-input -s 192.0.2.66/32 -j DROP
-A ufw-user-input -m set --match-set banned src -j DROP
-A ufw-user-input -m iprange ! --src-range 192.0.0.1-198.255.0.0 -j DROP
-A ufw-user-input -p tcp -m multiport --dports 80,8000:8080 -m comment --comment "a -j b" -j ACCEPT
-A ufw-user-input -s 192.0.2.0/24 -p udp -m udp --dport 30053 -j ACCEPT
-A ufw-user-input -s 198.51.100.0/24 -j ACCEPT
-A ufw-user-input -p tcp -m tcp --dport 22 -m conntrack --ctstate NEW -m recent --set
-A ufw-user-input -p tcp -m tcp --dport 22 -m recent --update --seconds 30 -j limit
-A ufw-user-input -p tcp -m tcp --dport 22 -j limit-accept
-A ufw-user-input -p tcp -m tcp --dport 23 -m set --match-set friends dst -j ACCEPT
-A limit -j REJECT --reject-with icmp-port-unreachable
-A limit-accept -j ACCEPT
-A logging -m limit --limit 3/min --limit-burst 10 -j LOG --log-prefix "[UFW BLOCK] "
COMMIT
"#;

const DOCKER: &str = "*filter
:INPUT ACCEPT [0:0]
:FORWARD DROP [0:0]
-A FORWARD -j DOCKER-USER
-A FORWARD -o docker0 -j DOCKER
-A FORWARD -i docker0 ! -o docker0 -j ACCEPT
-A DOCKER-USER -j RETURN
COMMIT
";

fn range() -> Cidr {
    Cidr::parse("10.244.0.0/24").expect("a range")
}

fn chains(table: &SavedTable) -> Chains {
    let pods = PodOpenings {
        range: range(),
        bridge: Some("rub1".into()),
        tunnel: None,
        other_pods: Vec::new(),
        services: Vec::new(),
        routed: Vec::new(),
        ports: Default::default(),
    };
    let openings = Openings { pods: vec![pods], ..Openings::default() };
    render::chains(PREFIX, IpFamily::Ipv4, &openings, table)
}

fn jumps(text: &str) -> String {
    let table = SavedTable::parse(text);
    render::jumps(PREFIX, &chains(&table), &table)
}

#[test]
fn a_table_that_drops_nothing_by_default_gets_no_chain() {
    for text in ["", ":INPUT ACCEPT [0:0]\n-A INPUT -s 192.0.2.1/32 -j DROP\n"] {
        assert_eq!(chains(&SavedTable::parse(text)), Chains::new());
    }
}

#[test]
fn the_jump_follows_the_administrators_rules_and_precedes_logging_and_the_last_drop() {
    assert_eq!(jumps(UFW), "-I INPUT 2 -j RUTTER-a-INPUT\n-I FORWARD 1 -j RUTTER-a-FORWARD\n");
    assert_eq!(jumps(DOCKER), "-I FORWARD 4 -j RUTTER-a-FORWARD\n");

    let own = "-A INPUT -j RUTTER-a-INPUT\n";
    let reject = "-A INPUT -j REJECT --reject-with icmp-host-prohibited\n";
    assert_eq!(jumps(&format!("{own}-A INPUT -j RUTTER-b-INPUT\n{reject}")), "");
    let moved = "-D INPUT -j RUTTER-a-INPUT\n-I INPUT 1 -j RUTTER-a-INPUT\n";
    assert_eq!(jumps(&format!("{reject}{own}")), moved);
    assert_eq!(jumps(own), "-D INPUT -j RUTTER-a-INPUT\n");
}

#[test]
fn the_ports_of_services_follow_the_rules_of_input() {
    assert_eq!(chains(&SavedTable::parse(DOCKER))["RUTTER-a-PUBLIC"], ["-j ACCEPT"]);
    let expected = [
        "-i lo -j ACCEPT",
        "-s 192.0.2.66/32 -j RETURN",
        "-m set --match-set banned src -j RETURN",
        "-m iprange ! --src-range 192.0.0.1-198.255.0.0 -j RETURN",
        "-p tcp -m conntrack --ctorigdstport 80:80 -j ACCEPT",
        "-p tcp -m conntrack --ctorigdstport 8000:8080 -j ACCEPT",
        "-s 192.0.2.0/24 -p udp -m conntrack --ctorigdstport 30053:30053 -j ACCEPT",
        "-s 198.51.100.0/24 -j ACCEPT",
        "-p tcp -m conntrack --ctorigdstport 22:22 -m recent --set",
        "-p tcp -m conntrack --ctorigdstport 22:22 -m recent --update --seconds 30 -j RETURN",
        "-p tcp -m conntrack --ctorigdstport 22:22 -j ACCEPT",
        "-j RETURN",
    ];
    assert_eq!(chains(&SavedTable::parse(UFW))["RUTTER-a-PUBLIC"], expected);
}

#[test]
fn a_port_counts_as_open_if_a_rule_names_it() {
    let table = SavedTable::parse(UFW);
    for (protocol, port, is_open) in [
        (Protocol::Tcp, 80, true),
        (Protocol::Udp, 80, false),
        (Protocol::Tcp, 8080, true),
        (Protocol::Tcp, 8081, false),
        (Protocol::Udp, 30053, true),
        (Protocol::Tcp, 22, true),
        (Protocol::Tcp, 23, false),
    ] {
        assert_eq!(table.admits(INPUT, protocol, port), is_open, "{protocol:?} {port}");
    }
    assert!(SavedTable::parse(DOCKER).admits(INPUT, Protocol::Tcp, 1));
}

#[test]
fn a_client_that_input_drops_reaches_no_service() {
    let ports = |range| format!("-p tcp -m conntrack --ctorigdstport {range} -j RETURN");
    let all = || vec!["-j RETURN".to_owned()];
    for (rules, expected, is_open) in [
        (
            "-A INPUT -m recent --rcheck --name bad --rsource -j DROP",
            vec!["-m recent --rcheck --name bad --rsource -j RETURN".to_owned()],
            true,
        ),
        (
            "-A INPUT -p tcp -m multiport ! --dports 443,22 -j DROP",
            vec![ports("0:21"), ports("23:442"), ports("444:65535")],
            false,
        ),
        ("-A INPUT ! -p udp -j DROP", vec!["! -p udp -j RETURN".to_owned()], false),
        ("-A INPUT -m set --match-set closed dst -j DROP", all(), false),
        ("-A INPUT -m bpf --bytecode \"1,6 0 0 1\" -j DROP", all(), false),
        ("-A INPUT -j NFQUEUE --queue-num 1", all(), false),
        ("-A INPUT -m comment --comment -j -m mark --mark 0x1 -j DROP", all(), false),
        (
            "-A INPUT -s 192.0.2.0/24 -j a\n-A a -s 192.0.2.7/32 -j DROP",
            vec!["-s 192.0.2.7/32 -j RETURN".to_owned()],
            true,
        ),
        (
            "-A INPUT -p tcp -m tcp --dport 70:90 -j a\n-A a -p tcp -m tcp --dport 80:99 -j DROP",
            vec![ports("80:90")],
            false,
        ),
        (
            "-A INPUT -j a\n-A a -s 192.0.2.7/32 -j RETURN\n-A a -i eth0 -j ACCEPT",
            vec!["-s 192.0.2.7/32 -i eth0 -j RETURN".to_owned(), "-i eth0 -j ACCEPT".to_owned()],
            true,
        ),
        (
            "-A INPUT -i eth0 -j a\n-A a -s 192.0.2.7/32 -j RETURN\n-A a -j DROP",
            vec!["-i eth0 -j RETURN".to_owned()],
            false,
        ),
        ("-A INPUT -m string --string curl --algo bm -j DROP", all(), false),
        // These never hold for the first packet of a connection.
        ("-A INPUT -p tcp -m tcp ! --tcp-flags FIN,SYN,RST,ACK SYN -j DROP", vec![], true),
        ("-A INPUT -p tcp -m tcp --tcp-flags FIN,SYN FIN,SYN -j DROP", vec![], true),
        ("-A INPUT -m addrtype --dst-type BROADCAST -j DROP", vec![], true),
        ("-A INPUT -f -j DROP", vec![], true),
    ] {
        let table = SavedTable::parse(&format!(
            ":INPUT DROP [0:0]\n:FORWARD DROP [0:0]\n{rules}\n\
             -A INPUT -p tcp -m tcp --dport 80 -j ACCEPT\n"
        ));
        let public = &chains(&table)["RUTTER-a-PUBLIC"];
        assert_eq!(public[..public.len() - 2], expected, "{rules}");
        assert_eq!(table.admits(INPUT, Protocol::Tcp, 80), is_open, "{rules}");
    }
}

#[test]
fn only_a_rule_that_matches_pods_is_suspected() {
    for (rule, is_against) in [
        ("-s 10.0.0.0/8 -j DROP", true),
        ("! -s 192.0.2.0/24 -j DROP", true),
        ("-i rub+ -j REJECT", true),
        ("-p udp -m udp --dport 53 -j DROP", true),
        ("-s 192.0.2.0/24 -j DROP", false),
        ("-i eth0 -j DROP", false),
        ("-p udp -m udp --dport 137 -j DROP", false),
        ("-j DROP", false),
    ] {
        let table = SavedTable::parse(&format!(":FORWARD DROP [0:0]\n-A FORWARD {rule}\n"));
        assert_eq!(table.has_rule_against(FORWARD, "rub1", range()), is_against, "{rule}");
    }
}
