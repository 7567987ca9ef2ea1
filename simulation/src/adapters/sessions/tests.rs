//! The contract test of simulated sessions and of QUIC, under packet loss, partitions and process
//! crashes.
use super::*;
use crate::adapters::network::Network;
use crate::adapters::quic::{Identities, Quic, Sockets};
use crate::harness::authority::{CERTIFICATE, KEY};
use crate::world::{Order, Step, World};
use link::limits::IDLE_MAX;
use link::sessions::Sessions;
use parking_lot::Mutex;
use pki::authority::Authority;
use std::time::Duration;
use tokio::io::AsyncReadExt as _;

const SERVER: Node = Node(1);
const DIALLER: Node = Node(2);
const AT: &str = "10.0.0.1:7443";

/// The implementation under test.
#[derive(Clone, Copy, Debug)]
enum Implementation {
    Simulated,
    Quic,
}

const KINDS: [Implementation; 2] = [Implementation::Simulated, Implementation::Quic];

#[derive(Clone)]
struct Fixture {
    world: World,
    addresses: Addresses,
    quic: Arc<Quic>,
    kind: Implementation,
    reported: Arc<Mutex<Vec<String>>>,
}

fn fixture(kind: Implementation, seed: u64) -> Fixture {
    let world = World::new(seed, Order::Random);
    let network = Network::new(&world, 1_000_000);
    let authority =
        Arc::new(Authority::open(CERTIFICATE, KEY).expect("the fixed authority can be read"));
    let quic =
        Quic { sockets: Sockets::new(&world, &network), identities: Identities::new(&authority) };
    Fixture {
        addresses: Addresses::new(&world, &network),
        world,
        quic: Arc::new(quic),
        kind,
        reported: Arc::default(),
    }
}

impl Fixture {
    fn say(&self, text: impl std::fmt::Display) {
        self.reported.lock().push(text.to_string());
    }

    fn endpoint(&self, node: Node, peer: Peer, address: &str) -> Arc<dyn Sessions> {
        let serves = (node == SERVER).then_some(address);
        match self.kind {
            Implementation::Simulated => {
                Arc::new(Endpoint::new(&self.addresses, node, peer, serves))
            }
            Implementation::Quic => {
                let address = address.parse().expect("an address");
                Arc::new(self.quic.endpoint(node, &peer, address).expect("an endpoint"))
            }
        }
    }

    fn dialler(&self, peer: Peer) -> Arc<dyn Sessions> {
        self.endpoint(DIALLER, peer, "10.0.0.2:7443")
    }

    /// An echo server.
    fn serve(&self) {
        let fixture = self.clone();
        self.world.spawn_on(SERVER, "server", async move {
            let endpoint = fixture.endpoint(SERVER, Peer::Member("m1".into()), AT);
            while let Some(incoming) = endpoint.accept().await {
                rt::spawn("session", async move {
                    let Ok(session) = incoming.await else { return };
                    while let Ok((mut sender, mut receiver)) = session.accept().await {
                        rt::spawn("echo", async move {
                            let mut bytes = Vec::new();
                            if receiver.read_to_end(&mut bytes).await.is_ok()
                                && sender.frame(&bytes).await.is_ok()
                            {
                                let _ = sender.finish().await;
                            }
                        });
                    }
                });
            }
        });
    }

    fn run(&self, seconds: u64) {
        let last = self.world.run(seconds * 1_000_000_000, |_| false);
        assert!(!matches!(last, Step::Livelock(_)), "{last:?}");
        assert!(self.world.panics().is_empty(), "{:?}", self.world.panics());
    }

    fn reported(&self) -> Vec<String> {
        self.reported.lock().clone()
    }
}

async fn echo(session: &Session, bytes: &[u8]) -> Result<usize, LinkError> {
    let (mut sender, mut receiver) = session.open().await?;
    sender.frame(bytes).await?;
    sender.finish().await?;
    Ok(receiver.frame().await?.map_or(0, |back| back.len()))
}

#[test]
fn streams_deliver_all_bytes_in_order_under_packet_loss() {
    for (kind, seed) in KINDS.into_iter().flat_map(|kind| (0..20).map(move |seed| (kind, seed))) {
        let fixture = fixture(kind, seed);
        // QUIC has five seconds for a handshake of several datagrams.
        fixture.addresses.network.set_loss(if matches!(kind, Implementation::Simulated) {
            200
        } else {
            60
        });
        fixture.serve();
        let inside = fixture.clone();
        fixture.world.spawn_on(DIALLER, "dialler", async move {
            let endpoint = inside.dialler(Peer::Node("n1".into()));
            let session = endpoint.connect(AT).await.expect("connects");
            inside.say(session.peer());
            // More than the window, so that the writer waits for the reader.
            let bytes: Vec<u8> = (0..400_000_u32).map(|number| number as u8).collect();
            inside.say(format!("{:?}", echo(&session, &bytes).await));
        });
        fixture.run(60);
        assert_eq!(fixture.reported(), ["member m1", "Ok(400004)"], "{kind:?}, seed {seed}");
    }
}

#[test]
fn an_idle_timeout_closes_a_session_on_both_sides() {
    for kind in KINDS {
        let fixture = fixture(kind, 1);
        fixture.serve();
        let inside = fixture.clone();
        fixture.world.spawn_on(DIALLER, "dialler", async move {
            let endpoint = inside.dialler(Peer::Member("m2".into()));
            let session = endpoint.connect(AT).await.expect("connects");
            // Wait until the other side has received it.
            rt::sleep(Duration::from_millis(100)).await;
            inside.addresses.network.cut(DIALLER, SERVER);
            let began = rt::now();
            inside.say(session.closed().await);
            // QUIC's idle timer starts at the last received packet, and the server keeps sending
            // for one idle timeout.
            assert!(rt::now().since(began) <= IDLE_MAX * 3);
            inside.addresses.network.heal();
            let session = endpoint.connect(AT).await.expect("connects again");
            inside.world.kill(SERVER);
            inside.say(endpoint.connect(AT).await.expect_err("the server is unreachable"));
            inside.say(session.closed().await);
        });
        fixture.run(60);
        let reported = fixture.reported();
        assert!(reported[0].contains("no packet was received for 7 seconds"), "{reported:?}");
        assert!(reported[1].contains("no answer in 5 seconds"), "{reported:?}");
        assert!(reported[2].contains("no packet was received"), "{reported:?}");
    }
}

#[test]
fn a_restarted_process_resets_its_earlier_sessions() {
    for kind in KINDS {
        let fixture = fixture(kind, 2);
        fixture.serve();
        let inside = fixture.clone();
        fixture.world.spawn_on(DIALLER, "dialler", async move {
            let endpoint = inside.dialler(Peer::Member("m2".into()));
            let session = endpoint.connect(AT).await.expect("connects");
            inside.say("connected");
            inside.say(session.closed().await);
        });
        fixture.run(3);
        assert_eq!(fixture.reported(), ["connected"]);
        fixture.world.enter(|| fixture.world.kill(SERVER));
        fixture.serve();
        fixture.run(9);
        assert!(fixture.reported()[1].contains("reset by peer"), "{:?}", fixture.reported());
    }
}

#[test]
fn quic_sends_the_same_bytes_at_every_run() {
    let digest = || {
        let fixture = fixture(Implementation::Quic, 3);
        fixture.addresses.network.set_loss(50);
        fixture.serve();
        let inside = fixture.clone();
        fixture.world.spawn_on(DIALLER, "dialler", async move {
            let endpoint = inside.dialler(Peer::Node("n1".into()));
            let session = endpoint.connect(AT).await.expect("connects");
            inside.say(format!("{:?}", echo(&session, &[7; 100_000]).await));
        });
        fixture.run(20);
        assert_eq!(fixture.reported(), ["Ok(100004)"]);
        fixture.world.with_trace(|trace| (trace.digest(), trace.count()))
    };
    assert_eq!(digest(), digest());
}

#[test]
fn a_quic_session_survives_a_change_of_the_client_address() {
    let fixture = fixture(Implementation::Quic, 4);
    fixture.serve();
    let inside = fixture.clone();
    fixture.world.spawn_on(DIALLER, "dialler", async move {
        let endpoint = inside.dialler(Peer::Node("n1".into()));
        let session = endpoint.connect(AT).await.expect("connects");
        inside.say(format!("{:?}", echo(&session, &[7; 100]).await));
        inside.quic.sockets.migrate(DIALLER);
        inside.say(format!("{:?}", echo(&session, &[7; 300_000]).await));
    });
    fixture.run(30);
    assert_eq!(fixture.reported(), ["Ok(104)", "Ok(300004)"]);
}
