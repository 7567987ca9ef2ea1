//! Tests of the simulated network: reordering, no duplicates, one-way cuts, and delivery after the
//! sender died.
use super::*;
use crate::world::Order;
use bytes::Bytes;

const SECOND: Nanos = 1_000_000_000;

/// Sends `count` requests from node 1 to node 2, which echoes; returns (requests that arrived,
/// answers, refusals).
fn echo(count: u64, setup: impl FnOnce(&World, &Network)) -> (Vec<Bytes>, usize, usize) {
    let world = World::new(3, Order::Fifo);
    let network = Network::new(&world, 1_000_000);
    let seen: Arc<Mutex<(Vec<Bytes>, usize, usize)>> = Arc::default();
    let (inbox, mut letters) = mpsc::unbounded_channel::<Message<(u64, Bytes), Bytes>>();
    let record = seen.clone();
    world.spawn_on(Node(2), "echo", async move {
        while let Some(((from, request), answer)) = letters.recv().await {
            assert_eq!(from, 1);
            record.lock().0.push(request.clone());
            // The caller may have stopped waiting.
            let _ = answer.send(request);
        }
    });
    setup(&world, &network);
    let record = seen.clone();
    let state = network.clone();
    world.spawn_on(Node(1), "asker", async move {
        for number in 0..count {
            let inbox = inbox.clone();
            let request = (1, Bytes::from(number.to_string()));
            let call = state.exchange((Node(1), Node(2)), number, request, move || Some(inbox));
            let record = record.clone();
            rt::spawn("call", async move {
                match rt::timeout(Duration::from_secs(1), call).await {
                    Some(Ok(_)) => record.lock().1 += 1,
                    Some(Err(_)) => record.lock().2 += 1,
                    None => {}
                }
            });
        }
    });
    world.run(10 * SECOND, |_| false);
    drop(network);
    let result = seen.lock().clone();
    assert!(world.panics().is_empty(), "{:?}", world.panics());
    result
}

#[test]
fn a_healthy_network_delivers_each_message_once_and_out_of_order() {
    let (mut seen, answers, refusals) = echo(200, |_, _| {});
    let arrived = seen.clone();
    seen.sort_by_key(|bytes| String::from_utf8_lossy(bytes).parse::<u64>().unwrap_or(0));
    assert_eq!((seen.len(), answers, refusals), (200, 200, 0));
    assert_ne!(arrived, seen, "delays differ, so messages overtake each other");
    seen.dedup();
    assert_eq!(seen.len(), 200, "no message is duplicated");
}

#[test]
fn a_cut_is_one_way() {
    let (seen, answers, refusals) = echo(200, |_, network| network.cut(Node(1), Node(2)));
    assert!(seen.is_empty() && answers == 0 && refusals > 0);
    let (seen, answers, _) = echo(200, |_, network| network.cut(Node(2), Node(1)));
    assert_eq!((seen.len(), answers), (200, 0), "requests arrive, answers do not");
    let (seen, answers, _) = echo(200, |_, network| network.set_loss(300));
    assert!((100..180).contains(&seen.len()) && answers < seen.len(), "{} {answers}", seen.len());
}

#[test]
fn a_message_in_flight_survives_its_sender_and_a_dead_receiver_refuses_it() {
    let (seen, answers, _) = echo(50, |world, _| {
        let inner = world.clone();
        world.spawn_on(Node(9), "reaper", async move {
            rt::sleep(Duration::from_micros(50)).await;
            inner.kill(Node(1));
        });
    });
    assert_eq!((seen.len(), answers), (50, 0));
    let (seen, answers, refusals) = echo(50, |world, _| world.kill(Node(2)));
    assert_eq!((seen.len(), answers, refusals), (0, 0, 50));
}
