//! Tests with encoded queries and responses, and with arbitrary bytes.
use super::*;
use node::dns::DnsInputs;
use proptest::prelude::*;
use serde_json::{Value, json};
use simple_dns::rdata::OPT;

fn zone(endpoints: usize) -> Zone {
    let service = |name: &str, spec: Value| {
        json!({
            "metadata": {"name": name, "namespace": "d"},
            "spec": spec,
        })
    };
    let addresses =
        (0..endpoints).map(|n| json!({"addresses": [format!("10.1.{}.{}", n / 200, n % 200 + 1)]}));
    let slice = json!({
        "metadata": {"namespace": "d", "labels": {"kubernetes.io/service-name": "many"}},
        "ports": [{"name": "web", "port": 80}],
        "endpoints": addresses.collect::<Vec<_>>(),
    });
    let alias = |to: &str| json!({"type": "ExternalName", "externalName": to});
    let services = vec![
        service("web", json!({"clusterIP": "10.96.0.7", "ports": [{"name": "http", "port": 80}]})),
        service("many", json!({"clusterIP": "None"})),
        service("out", alias("www.example.com")),
        service("near", alias("web.d.svc.cluster.local")),
        service("self", alias("self.d.svc.cluster.local")),
    ];
    Zone::new(&DnsInputs {
        domain: "cluster.local".into(),
        services: node::service_objects::service_map(&services, &[slice]),
        ..DnsInputs::default()
    })
}

fn question(name: &str, kind: u16, size: Option<u16>) -> Vec<u8> {
    let mut packet = Packet::new_query(7);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    let kind = QTYPE::TYPE(TYPE::from(kind));
    packet.questions.push(Question::new(
        Name::new(name).expect("a name"),
        kind,
        QCLASS::CLASS(CLASS::IN),
        false,
    ));
    *packet.opt_mut() =
        size.map(|size| OPT { opt_codes: Vec::new(), udp_packet_size: size, version: 0, flags: 0 });
    packet.build_bytes_vec().expect("bytes")
}

fn ask(zone: &Zone, name: &str, kind: u16) -> Vec<u8> {
    match answer(zone, &question(name, kind, None), false, 0) {
        QueryAction::Reply(reply) => reply,
        step => panic!("{name}: {step:?}"),
    }
}

#[test]
fn queries_get_records_by_name_and_type_or_a_negative_response() {
    let zone = zone(2);
    let table = [
        ("web.d.svc.cluster.local", 1, RCODE::NoError, 1, 0),
        ("WEB.d.svc.Cluster.local", 1, RCODE::NoError, 1, 0),
        // Musl takes NXDOMAIN for another type as "there is no such name".
        ("web.d.svc.cluster.local", 28, RCODE::NoError, 0, 1),
        ("nobody.d.svc.cluster.local", 1, RCODE::NameError, 0, 1),
        ("near.d.svc.cluster.local", 1, RCODE::NoError, 2, 0),
        ("near.d.svc.cluster.local", 28, RCODE::NoError, 0, 1),
        ("near.d.svc.cluster.local", 5, RCODE::NoError, 1, 0),
        ("_web._tcp.many.d.svc.cluster.local", 33, RCODE::NoError, 2, 0),
        ("7.0.96.10.in-addr.arpa", 12, RCODE::NoError, 1, 0),
        ("cluster.local", 6, RCODE::NoError, 1, 0),
        ("cluster.local", 252, RCODE::Refused, 0, 0),
        ("self.d.svc.cluster.local", 1, RCODE::NoError, 0, 1),
        ("web.d.svc.cluster.local", 65, RCODE::NoError, 0, 1),
    ];
    for (name, kind, code, answers, authorities) in table {
        let bytes = ask(&zone, name, kind);
        let reply = Packet::parse(&bytes).expect("an answer");
        let found = (reply.rcode(), reply.answers.len(), reply.name_servers.len());
        assert_eq!(found, (code, answers, authorities), "{name} {kind}");
        assert!(reply.answers.iter().chain(&reply.name_servers).all(|record| record.ttl == 5));
        assert_eq!((reply.id(), reply.opt().is_some()), (7, false));
    }
    let bytes = ask(&zone, "WEB.d.svc.cluster.local", 1);
    let reply = Packet::parse(&bytes).expect("an answer");
    assert_eq!(
        reply.answers[0].name.to_string(),
        "WEB.d.svc.cluster.local",
        "the case is the client's"
    );
    let bytes = ask(&zone, "_web._tcp.many.d.svc.cluster.local", 33);
    assert_eq!(
        Packet::parse(&bytes).expect("an answer").additional_records.len(),
        2,
        "the hosts' addresses come with them"
    );
}

#[test]
fn long_responses_are_truncated_to_the_size_limit_of_the_client() {
    let zone = zone(1_000);
    let name = "many.d.svc.cluster.local";
    for (size, tcp, size_max, whole) in
        [(None, false, 512, false), (Some(9_000), false, 4_096, false), (None, true, 65_535, true)]
    {
        let QueryAction::Reply(bytes) = answer(&zone, &question(name, 1, size), tcp, 0) else {
            panic!("no answer")
        };
        let reply = Packet::parse(&bytes).expect("an answer");
        assert!(
            bytes.len() <= size_max && reply.answers.len() >= size_max.min(16_000) / 20,
            "{} in {}",
            reply.answers.len(),
            bytes.len()
        );
        assert_eq!(
            (reply.has_flags(PacketFlag::TRUNCATION), reply.answers.len() == 1_000),
            (!whole, whole)
        );
        assert_eq!(reply.opt().is_some(), size.is_some());
    }
    let first = |rotation| {
        let QueryAction::Reply(bytes) = answer(&zone, &question(name, 1, None), false, rotation)
        else {
            panic!("no answer")
        };
        Packet::parse(&bytes).expect("an answer").answers[0].rdata.clone().into_owned()
    };
    assert_ne!(first(0), first(1), "each client gets another first address");
}

#[test]
fn names_outside_the_cluster_are_forwarded() {
    let zone = zone(0);
    let query = question("Example.com", 64_000, Some(1_232));
    assert_eq!(
        answer(&zone, &query, false, 0),
        QueryAction::Forward("example.com".into()),
        "of unknown types too"
    );
    let query = question("out.d.svc.cluster.local", 1, None);
    let QueryAction::Follow { aliases, target } = answer(&zone, &query, false, 0) else {
        panic!("it leads outside")
    };
    assert_eq!(target, "www.example.com");
    let next = query_for_target(&query, &target).expect("a question");
    let mut upstream = Packet::parse(&next).expect("a packet").into_reply();
    let name = Name::new("www.example.com").expect("a name");
    upstream.answers.push(ResourceRecord::new(
        name,
        CLASS::IN,
        60,
        RData::A(A::from(std::net::Ipv4Addr::LOCALHOST)),
    ));
    let upstream = upstream.build_bytes_vec().expect("bytes");
    assert!(
        is_response_to(&next, &upstream)
            && !is_response_to(&query, &upstream)
            && !is_response_to(&next, &next)
    );
    assert_eq!(cache_ttl(&upstream), 60);
    let whole = merge_response(&query, &aliases, &upstream, false);
    let whole = Packet::parse(&whole).expect("an answer");
    let names: Vec<String> = whole.answers.iter().map(|record| record.name.to_string()).collect();
    assert_eq!(names, ["out.d.svc.cluster.local", "www.example.com"]);
    let failure = server_failure(&query);
    assert_eq!(
        (Packet::parse(&failure).expect("an answer").rcode(), cache_ttl(&failure)),
        (RCODE::ServerFailure, 0)
    );
}

#[test]
fn invalid_queries_are_refused_or_ignored() {
    let zone = zone(0);
    let good = question("web.d.svc.cluster.local", 1, None);
    let changed = |at: usize, value: u8| {
        let mut bytes = good.clone();
        bytes[at] = value;
        bytes
    };
    let code = |bytes: &[u8]| match answer(&zone, bytes, false, 0) {
        QueryAction::Reply(reply) => Some(reply[3] & 15),
        _ => None,
    };
    assert_eq!(code(&good), Some(0));
    assert_eq!((code(&good[..11]), code(&changed(2, 0x80))), (None, None), "too short; an answer");
    assert_eq!(
        (code(&changed(2, 0x28)), code(&changed(5, 2)), code(&changed(12, 64))),
        (Some(4), Some(1), Some(1))
    );
    assert_eq!(
        (code(&good[..20]), code(&changed(good.len() - 1, 3))),
        (Some(1), Some(5)),
        "unfinished; another class"
    );
    // The dot is part of the label, so no record matches.
    let mut dotted = good.clone();
    dotted[12 + 4] = b'.';
    dotted[12] = 5;
    dotted.splice(13..17, *b"web.d");
    assert!(!matches!(answer(&zone, &dotted, false, 0), QueryAction::Reply(reply) if reply[7] > 0));
}

proptest! {
    #[test]
    fn arbitrary_bytes_get_a_valid_response_or_none(
        bytes in prop::collection::vec(any::<u8>(), 0..80),
        tcp: bool,
        rotation: usize,
    ) {
        let zone = zone(3);
        if let QueryAction::Reply(reply) = answer(&zone, &bytes, tcp, rotation) {
            prop_assert!(reply.len() >= 12 && reply[..2] == bytes[..2] && reply[2] & 0x80 != 0);
        }
        let _ = (merge_response(&bytes, &[], &bytes, tcp), server_failure(&bytes));
        let _ = (cache_ttl(&bytes), is_response_to(&bytes, &bytes));
    }

    #[test]
    fn every_response_fits_and_matches_its_query(
        name in "([a-z]{1,9}[.]){0,4}(d[.]svc[.])?cluster[.]local",
        kind in 1_u16..300,
        size: Option<u16>,
    ) {
        let query = question(&name, kind, size);
        if let QueryAction::Reply(reply) = answer(&zone(40), &query, false, 0) {
            prop_assert!(reply.len() <= usize::from(size.unwrap_or(512).clamp(512, 4_096)));
            prop_assert!(is_response_to(&query, &reply));
        }
    }
}
