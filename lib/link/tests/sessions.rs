//! Tests of sessions over loopback QUIC and in memory: authentication, calls, streams and
//! misbehaving peers.
use link::error::LinkError;
use link::limits::{IDLE_MAX, JOIN_FRAME_BYTES_MAX};
use link::peer::Peer;
use link::quic::Endpoint;
use link::session::Session;
use messages::limits::FRAME_BYTES_MAX;
use model::revision::Millis;
use pki::authority::{Authority, CertificateSubject, Identity, Key, cluster_of};
use pki::token::{Role, Token};
use std::assert_matches;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

fn now() -> Millis {
    rt::wall()
}

fn member(authority: &Authority, name: &str) -> Identity {
    authority
        .issue(&CertificateSubject::Member { name: name.into() }, now())
        .expect("a member's identity")
}

fn node(authority: &Authority, name: &str) -> Identity {
    authority
        .issue(&CertificateSubject::Node { name: name.into() }, now())
        .expect("a node's identity")
}

fn serve(identity: &Identity) -> (Endpoint, String) {
    let secret = Authority::generate("c1", now()).expect("founds").reset_secret("m1");
    let endpoint = Endpoint::serve("127.0.0.1:0".parse().expect("an address"), identity, secret)
        .expect("serves");
    let address = endpoint.local_address().expect("has an address").to_string();
    (endpoint, address)
}

/// Connects two endpoints and returns the result on each side.
async fn connect_pair(
    serving: &Endpoint,
    dialling: &Endpoint,
    address: &str,
) -> (Result<Session, LinkError>, Result<Session, LinkError>) {
    let serving = serving.clone();
    let accepted =
        rt::spawn("accept", async move { serving.accept().await.expect("open").session().await });
    let dialled = dialling.connect(address).await;
    (accepted.await.expect("no panic"), dialled)
}

/// Answers every call with `name: request`.
fn echo(session: Session, name: &'static str) {
    rt::spawn("echo", async move {
        while let Ok((mut sender, mut receiver)) = session.accept().await {
            if *session.peer() != Peer::Anonymous {
                receiver.allow_large_frames();
            }
            if let Ok(Some(body)) = receiver.frame().await {
                let _ = sender.frame(&[name.as_bytes(), b": ", &body].concat()).await;
            }
        }
    });
}

/// Short bodies are copied and long ones are not, and one is larger than the stream's window.
async fn check_frames_sent_together(from: &Session, to: &Session) {
    let lengths = [5_000, 0, 3, 1_000_000, 2_000, 1].into_iter().zip(0..);
    let bodies: Vec<_> = lengths.map(|(length, byte)| vec![byte; length].into()).collect();
    let (mut sender, _receiver) = from.open().await.expect("opens");
    let receiving = async {
        let (_sender, mut receiver) = to.accept().await.expect("accepts");
        for body in &bodies {
            assert!(receiver.frame().await.expect("arrives").as_ref() == Some(body));
        }
    };
    let (sent, ()) = tokio::join!(sender.send_frames(&bodies), receiving);
    sent.expect("is sent");
}

async fn check_session_contract(held_by_node: Session, held_by_member: Session) {
    check_reset(&held_by_node, &held_by_member).await;
    assert_eq!(held_by_member.peer(), &Peer::Node("n1".into()));
    assert_eq!(held_by_node.peer(), &Peer::Member("m1".into()));
    check_frames_sent_together(&held_by_member, &held_by_node).await;
    echo(held_by_member.clone(), "m1");
    echo(held_by_node.clone(), "n1");
    // Calls both ways, many at once, more than streams are allowed at a time.
    let calls = (0..100).map(|number: u32| {
        let node = held_by_node.clone();
        let member = held_by_member.clone();
        rt::spawn("call", async move {
            let text = number.to_string();
            assert_eq!(node.call(text.as_bytes()).await.expect("answers"), format!("m1: {text}"));
            assert_eq!(member.call(text.as_bytes()).await.expect("answers"), format!("n1: {text}"));
        })
    });
    for call in calls.collect::<Vec<_>>() {
        call.await.expect("no panic");
    }
    // A body far larger than the windows, and one that is too large.
    let long = vec![7; 5_000_000];
    assert_eq!(held_by_node.call(&long).await.expect("answers").len(), long.len() + 4);
    let refused = held_by_node.call(&vec![0; FRAME_BYTES_MAX + 1]).await;
    assert_matches!(refused, Err(LinkError::Frame(_)));
    // The session continues until one side closes it with a reason.
    assert_eq!(held_by_node.call(b"still").await.expect("answers"), "m1: still");
    held_by_member.close("the member stops");
    assert_eq!(held_by_node.closed().await, LinkError::Closed("the member stops".into()));
    assert!(held_by_node.call(b"late").await.is_err());
}

/// A sender that asks for it resets its stream, unless it has finished before it is dropped.
async fn check_reset(from: &Session, to: &Session) {
    for finishes in [true, false] {
        let (mut sender, _answer) = from.open().await.expect("opens");
        sender.reset_unless_finished();
        sender.write_all(b"a part").await.expect("writes");
        let (_answering, mut receiver) = to.accept().await.expect("accepts");
        if finishes {
            sender.finish().await.expect("finishes");
        }
        drop(sender);
        assert_eq!(receiver.read_to_end(&mut Vec::new()).await.is_ok(), finishes);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_over_quic() {
    let authority = Authority::generate("c1", now()).expect("founds");
    let (serving, address) = serve(&member(&authority, "m1"));
    let dialling = Endpoint::dial(&node(&authority, "n1")).expect("dials");
    let (accepted, dialled) = connect_pair(&serving, &dialling, &address).await;
    check_session_contract(dialled.expect("connects"), accepted.expect("accepts")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_that_nobody_reads_block_no_other() {
    let authority = Authority::generate("c1", now()).expect("founds");
    let (serving, address) = serve(&member(&authority, "m1"));
    let dialling = Endpoint::dial(&node(&authority, "n1")).expect("dials");
    let (accepted, dialled) = connect_pair(&serving, &dialling, &address).await;
    let member = accepted.expect("accepts");
    let node = dialled.expect("connects");
    let body = vec![0; link::limits::STREAM_WINDOW_BYTES as usize - 16];
    let mut unread = Vec::new();
    let filling = async {
        for _ in 0..16 {
            let mut ours = member.open().await.expect("opens");
            ours.0.frame(&body).await.expect("sends");
            let mut theirs = node.accept().await.expect("accepts");
            theirs.0.frame(&body).await.expect("sends");
            unread.push((ours, theirs));
        }
    };
    assert!(rt::timeout(IDLE_MAX * 3, filling).await.is_some(), "after {}", unread.len());
}

#[tokio::test]
async fn sessions_in_memory() {
    let (held_by_node, held_by_member) =
        link::memory::pair(Peer::Node("n1".into()), Peer::Member("m1".into()));
    check_session_contract(held_by_node, held_by_member).await;
}

#[tokio::test]
async fn a_stream_carries_unframed_bytes_after_its_frames() {
    let (left, right) = link::memory::pair(Peer::Node("n1".into()), Peer::Member("m1".into()));
    let (mut sender, _keep) = left.open().await.expect("opens");
    let (_, mut receiver) = right.accept().await.expect("accepts");
    sender.frame(b"head").await.expect("sends");
    sender.write_all(b"raw bytes").await.expect("sends");
    sender.finish().await.expect("ends");
    assert_eq!(receiver.frame().await.expect("reads").expect("a frame"), "head");
    let mut rest = String::new();
    receiver.read_to_string(&mut rest).await.expect("reads");
    assert_eq!(rest, "raw bytes");
}

#[tokio::test]
async fn a_stream_that_ends_inside_a_frame_is_an_error() {
    let (left, right) = link::memory::pair(Peer::Node("n1".into()), Peer::Member("m1".into()));
    let (mut sender, _keep) = left.open().await.expect("opens");
    let (_, mut receiver) = right.accept().await.expect("accepts");
    sender.write_all(&[0, 0, 0, 9, 1, 2]).await.expect("sends");
    sender.finish().await.expect("ends");
    assert_matches!(receiver.frame().await, Err(LinkError::Frame(_)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_of_another_cluster_is_rejected() {
    let ours = Authority::generate("c1", now()).expect("founds");
    let theirs = Authority::generate("c2", now()).expect("founds");
    let (serving, address) = serve(&member(&ours, "m1"));
    // A node of another cluster rejects our member.
    let stranger = Endpoint::dial(&node(&theirs, "n1")).expect("dials");
    let (accepted, dialled) = connect_pair(&serving, &stranger, &address).await;
    assert!(accepted.is_err());
    assert_matches!(dialled, Err(LinkError::ForeignCluster(_)));
    // Our member rejects a node that trusts our CA but has a certificate from another cluster.
    let liar = Identity { authority_pem: ours.certificate_pem().into(), ..node(&theirs, "n1") };
    let (accepted, _) =
        connect_pair(&serving, &Endpoint::dial(&liar).expect("dials"), &address).await;
    assert_matches!(accepted, Err(LinkError::ForeignCluster(_)));
    // A user certificate of this cluster is not valid for link.
    let person = CertificateSubject::Client {
        user: "kubernetes-admin".into(),
        groups: vec!["system:masters".into()],
    };
    let person = ours.issue(&person, now()).expect("issues");
    let (accepted, _) =
        connect_pair(&serving, &Endpoint::dial(&person).expect("dials"), &address).await;
    assert_matches!(accepted, Err(LinkError::ForeignCluster(_)));
    // A user certificate with a member's name, as earlier versions could issue, is rejected.
    let user = "system:rutter:member:m9".to_owned();
    let named = ours
        .issue(&CertificateSubject::Client { user, groups: Vec::new() }, now())
        .expect("issues");
    let (accepted, _) =
        connect_pair(&serving, &Endpoint::dial(&named).expect("dials"), &address).await;
    assert_matches!(accepted, Err(LinkError::ForeignCluster(_)));
    // A node that listens is not accepted as a member.
    let (pretender, address) = serve(&node(&ours, "n2"));
    let (_, dialled) =
        connect_pair(&pretender, &Endpoint::dial(&node(&ours, "n1")).expect("dials"), &address)
            .await;
    assert_matches!(dialled, Err(LinkError::ForeignCluster(_)));
}

/// Builds a node certificate that is valid for the members' server name, as earlier versions issued
/// on request.
fn node_with_a_members_server_name(authority: &Authority) -> Identity {
    let key = rcgen::KeyPair::from_pem(authority.key_pem()).expect("a key");
    let issuer =
        rcgen::Issuer::from_ca_cert_pem(authority.certificate_pem(), key).expect("an authority");
    let mut params =
        rcgen::CertificateParams::new(vec!["member.rutter".to_owned()]).expect("a name");
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(rcgen::DnType::CommonName, "system:node:n2");
    params.distinguished_name.push(rcgen::DnType::OrganizationName, "system:nodes");
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    let own = rcgen::KeyPair::generate().expect("a key");
    let certificate_pem = params.signed_by(&own, &issuer).expect("signs").pem();
    Identity {
        authority_pem: authority.certificate_pem().into(),
        certificate_pem,
        key_pem: own.serialize_pem(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_members_are_dialled() {
    let authority = Authority::generate("c1", now()).expect("founds");
    let (serving, address) = serve(&node_with_a_members_server_name(&authority));
    let pin = authority.pin().expect("a pin");
    for dialling in [Endpoint::dial(&node(&authority, "n1")), Endpoint::join(pin)] {
        let (_, dialled) = connect_pair(&serving, &dialling.expect("dials"), &address).await;
        let message = dialled.expect_err("the peer is not a member").to_string();
        assert!(message.contains("node n2, not a member"), "{message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_from_1970_and_from_next_year_open_sessions() {
    for time in [Millis(1_000), Millis(now().0 + 400 * 86_400_000)] {
        let authority = Authority::generate("c1", time).expect("founds");
        let issue = |holder| authority.issue(&holder, time).expect("issues");
        let (serving, address) = serve(&issue(CertificateSubject::Member { name: "m1".into() }));
        let dialling = Endpoint::dial(&issue(CertificateSubject::Node { name: "n1".into() }));
        let (accepted, _) = connect_pair(&serving, &dialling.expect("dials"), &address).await;
        assert!(accepted.expect("accepts").certificate().is_some());
    }
}

/// The members of earlier versions have certificates that expire.
#[tokio::test(flavor = "multi_thread")]
async fn both_sides_name_the_clock_if_a_server_certificate_is_not_valid_now() {
    let authority = Authority::generate("c1", now()).expect("founds");
    let holder = CertificateSubject::ApiServer { names: vec!["member.rutter".into()] };
    for time in [Millis(1_000), Millis(now().0 + 400 * 86_400_000)] {
        let (serving, address) = serve(&authority.issue(&holder, time).expect("issues"));
        let dialling = Endpoint::dial(&node(&authority, "n1")).expect("dials");
        let (accepted, dialled) = connect_pair(&serving, &dialling, &address).await;
        for result in [accepted, dialled] {
            let message = result.expect_err("is refused").to_string();
            assert!(message.contains("a clock is probably wrong"), "{message}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_authority_counts_until_its_rotation_ends() {
    use link::sessions::Sessions as _;
    let old = Authority::generate("c1", now()).expect("founds");
    let both = old.successor(1, now()).expect("rotates");
    let (serving, address) = serve(&member(&old, "m1"));
    serving.renew(&member(&both, "m1")).expect("renews");
    let [of_old, of_both] =
        [&old, &both].map(|authority| Endpoint::dial(&node(authority, "n1")).expect("dials"));
    let mut open = Vec::new();
    for dialling in [&of_old, &of_both, &Endpoint::join(old.pin().expect("a pin")).expect("dials")]
    {
        let (accepted, dialled) = connect_pair(&serving, dialling, &address).await;
        open.push((accepted.expect("accepts"), dialled.expect("connects")));
    }

    let new = both.with_lineage(both.finished_lineage(String::new()));
    serving.renew(&member(&new, "m1")).expect("renews");
    for (_, dialled) in &open {
        assert!(dialled.closed().await.to_string().contains("authority was replaced"));
    }
    assert!(connect_pair(&serving, &of_both, &address).await.0.is_ok());
    let (accepted, dialled) = connect_pair(&serving, &of_old, &address).await;
    assert_matches!(accepted, Err(LinkError::ForeignCluster(_)));
    let error = match dialled {
        Ok(session) => session.closed().await,
        Err(error) => error,
    };
    assert!(error.to_string().contains("join again with a new token"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_pins_the_authority() {
    let authority = Authority::generate("c1", now()).expect("founds");
    assert_eq!(cluster_of(authority.certificate_pem()), Ok("c1".to_owned()));
    let (serving, address) = serve(&member(&authority, "m1"));
    let token =
        Token::new(Role::Node, 1, 2, Millis(now().0 + 60_000), authority.pin().expect("a pin"));
    let (accepted, dialled) =
        connect_pair(&serving, &Endpoint::join(token.pin).expect("dials"), &address).await;
    let accepted = accepted.expect("accepts");
    let dialled = dialled.expect("connects");
    assert_eq!((accepted.peer(), dialled.peer()), (&Peer::Anonymous, &Peer::Member("m1".into())));
    echo(accepted.clone(), "m1");
    assert_eq!(dialled.call(b"join").await.expect("answers"), "m1: join");
    // An anonymous peer has a small frame limit.
    assert!(dialled.call(&vec![0; JOIN_FRAME_BYTES_MAX + 1]).await.is_err());
    // The joining machine generates the key. The signed public key then authenticates it.
    let key = Key::generate().expect("makes");
    let certificate_pem = authority
        .sign(&CertificateSubject::Node { name: "n7".into() }, &key.public_pem, now())
        .expect("signs");
    let authority_pem = authority.certificate_pem().to_owned();
    let identity = Identity { authority_pem, certificate_pem, key_pem: key.private_pem };
    let (accepted, _) =
        connect_pair(&serving, &Endpoint::dial(&identity).expect("dials"), &address).await;
    assert_eq!(accepted.expect("accepts").peer(), &Peer::Node("n7".into()));
    // With another pin, the handshake fails.
    let (accepted, dialled) =
        connect_pair(&serving, &Endpoint::join([9; 32]).expect("dials"), &address).await;
    assert!(accepted.is_err());
    assert_matches!(dialled, Err(LinkError::ForeignCluster(_)));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_datagrams_do_not_disturb_sessions() {
    let authority = Authority::generate("c1", now()).expect("founds");
    let (serving, address) = serve(&member(&authority, "m1"));
    let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.expect("binds");
    for number in 0..200u8 {
        let packet: Vec<u8> =
            (0..1_200u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 7) as u8 ^ number).collect();
        socket.send_to(&packet, &address).await.expect("sends");
    }
    let (accepted, dialled) =
        connect_pair(&serving, &Endpoint::dial(&node(&authority, "n1")).expect("dials"), &address)
            .await;
    assert!(accepted.is_ok() && dialled.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_peer_is_noticed() {
    let authority = Authority::generate("c1", now()).expect("founds");
    let (serving, address) = serve(&member(&authority, "m1"));
    // The client has its own runtime. Stopping it acts like a crash: no close is sent.
    let machine = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let identity = node(&authority, "n1");
    let dialled = machine
        .spawn(async move { Endpoint::dial(&identity).expect("dials").connect(&address).await });
    let accepted = serving.accept().await.expect("open").session().await.expect("accepts");
    let open_session = dialled.await.expect("no panic").expect("connects");
    // The client's keep-alives keep the idle session open.
    assert!(rt::timeout(IDLE_MAX + Duration::from_secs(1), accepted.closed()).await.is_none());
    machine.shutdown_background();
    let end = rt::timeout(IDLE_MAX + Duration::from_secs(2), accepted.closed()).await;
    assert_matches!(end, Some(LinkError::Closed(_)));
    drop(open_session);
}

/// After a crash and restart, a member resets its old sessions at once.
#[tokio::test(flavor = "multi_thread")]
async fn sessions_from_before_a_restart_end_at_the_first_packet() {
    let authority = Authority::generate("c1", now()).expect("founds");
    let identity = member(&authority, "m1");
    let first_runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let own = identity.clone();
    let secret = authority.reset_secret("m1");
    let started =
        first_runtime.spawn(async move {
            let serving = Endpoint::serve("127.0.0.1:0".parse().expect("an address"), &own, secret)
                .expect("serves");
            let address = serving.local_address().expect("an address");
            let accepting = serving.clone();
            let accepted = rt::spawn("accept", async move {
                accepting.accept().await.expect("open").session().await
            });
            (serving, address, accepted)
        });
    let (serving, address, accepted) = started.await.expect("no panic");
    let dialling = Endpoint::dial(&node(&authority, "n1")).expect("dials");
    let session = dialling.connect(&address.to_string()).await.expect("connects");
    let open_session = accepted.await.expect("no panic").expect("accepts");
    // Crash without sending a close. Dropping the endpoint closes the socket.
    first_runtime.shutdown_background();
    drop((serving, open_session));
    let again = loop {
        match Endpoint::serve(address, &identity, secret) {
            Ok(again) => break again,
            Err(_) => rt::sleep(Duration::from_millis(10)).await,
        }
    };
    let began = rt::now();
    while rt::timeout(Duration::from_millis(50), session.closed()).await.is_none() {
        let _ = rt::timeout(Duration::from_millis(50), session.call(&[7; 1_000])).await;
        assert!(rt::now().since(began) < IDLE_MAX / 3, "the session outlives its peer");
    }
    drop(again);
}

#[tokio::test]
async fn members_and_nodes_reach_different_endpoints_of_one_port() {
    let authority = Authority::generate("c1", now()).expect("founds");
    let thread = rt::PriorityThread::start("members", 2 << 20);
    let serve = |name| {
        let address = "127.0.0.1:0".parse().expect("an address");
        let identity = member(&authority, name);
        let secret = authority.reset_secret(name);
        let (general, members) =
            Endpoint::serve_members_apart(address, &identity, secret, thread.spawner())
                .expect("serves");
        (general, members.expect("the kernel steers packets"))
    };
    let (general, members) = serve("m1");
    let (_, other) = serve("m2");
    let address = general.local_address().expect("an address").to_string();
    let node = Endpoint::dial(&node(&authority, "n1")).expect("dials");

    let mut sessions = Vec::new();
    for (serving, dialling, peer) in
        [(&general, &node, Peer::Node("n1".into())), (&members, &other, Peer::Member("m2".into()))]
    {
        let pair = rt::timeout(IDLE_MAX, connect_pair(serving, dialling, &address)).await;
        let (accepted, dialled) = pair.expect("this endpoint gets the session");
        let accepted = accepted.expect("accepts");
        assert_eq!(accepted.peer(), &peer);
        sessions.push((accepted, dialled.expect("connects")));
    }

    general.close("stopping").await;
    for (_, dialled) in sessions {
        // On a busy machine, a stateless reset may take the place of the close.
        let end = dialled.closed().await.to_string();
        assert!(end.ends_with("stopping") || end.ends_with("reset by peer"), "{end}");
    }
}

#[tokio::test]
async fn unreachable_and_invalid_addresses_are_errors() {
    let authority = Authority::generate("c1", now()).expect("founds");
    let dialling = Endpoint::dial(&node(&authority, "n1")).expect("dials");
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").expect("binds");
    let address = socket.local_addr().expect("an address");
    let unanswered = dialling.connect(&address.to_string()).await;
    assert_matches!(unanswered, Err(LinkError::Unreachable { .. }));
    assert_matches!(dialling.connect("no-port").await, Err(LinkError::Address { .. }));
    let taken = Endpoint::serve(address, &member(&authority, "m1"), authority.reset_secret("m1"));
    assert!(matches!(taken, Err(LinkError::AddressInUse { .. })));
}

#[test]
fn damaged_files_are_errors() {
    let ours = Authority::generate("c1", now()).expect("founds");
    let theirs = Authority::generate("c2", now()).expect("founds");
    assert!(Authority::open(ours.certificate_pem(), ours.key_pem()).is_ok());
    assert!(Authority::open(ours.certificate_pem(), theirs.key_pem()).is_err());
    assert!(Authority::open("", ours.key_pem()).is_err());
    assert!(Authority::open(&ours.certificate_pem()[..200], ours.key_pem()).is_err());
    assert!(ours.sign(&CertificateSubject::Node { name: "n1".into() }, "garbage", now()).is_err());
    assert!(
        ours.sign(
            &CertificateSubject::Node { name: "../n1".into() },
            &Key::generate().expect("a key").public_pem,
            now()
        )
        .is_err()
    );
    assert!(Endpoint::dial(&Identity { key_pem: String::new(), ..node(&ours, "n1") }).is_err());
}
