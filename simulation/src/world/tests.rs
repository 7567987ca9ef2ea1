//! Tests of the executor: virtual time, node clocks, kill, pause, livelock and determinism.
use super::*;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::mpsc;

const LONG: Nanos = 1_000 * SECOND;

fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

#[test]
fn timers_fire_in_order_without_real_delay() {
    let world = World::new(1, Order::Fifo);
    let seen = Arc::new(Mutex::new(Vec::new()));
    for (number, days) in [(1, 300), (2, 7), (3, 365)] {
        let seen = seen.clone();
        world.spawn_on(Node(1), "sleeper", async move {
            rt::sleep(Duration::from_secs(days * 86_400)).await;
            lock(&seen).push(number);
        });
    }
    assert_eq!(world.run(Nanos::MAX / 4, |_| false), Step::Idle);
    assert_eq!(*lock(&seen), [2, 1, 3]);
    assert!(world.time() >= 365 * 86_400 * SECOND);
}

#[test]
fn a_killed_node_drops_its_tasks_and_starts_none() {
    struct Last(World);
    impl Drop for Last {
        fn drop(&mut self) {
            // A destructor of a killed task may call the world, but cannot start a task.
            rt::spawn("ghost", async { panic!("a killed node kept running") });
            self.0.note("dropped", 0, 0);
        }
    }
    let world = World::new(1, Order::Random);
    let ticks = Arc::new(AtomicU64::new(0));
    let count = ticks.clone();
    let last = Last(world.clone());
    world.spawn_on(Node(1), "parent", async move {
        rt::spawn("child", async move {
            let _last = last;
            loop {
                rt::sleep(millis(10)).await;
                count.fetch_add(1, Ordering::Relaxed);
            }
        });
    });
    let inner = world.clone();
    world.spawn_on(Node(9), "reaper", async move {
        rt::sleep(millis(105)).await;
        inner.kill(Node(1));
    });
    assert_eq!(world.run(LONG, |_| false), Step::Idle);
    assert_eq!(ticks.load(Ordering::Relaxed), 10);
    assert!(world.panics().is_empty());
    assert_eq!(world.incarnation(Node(1)), 1);
}

#[test]
fn a_node_that_kills_itself_ends_when_it_yields() {
    let world = World::new(1, Order::Fifo);
    let inner = world.clone();
    let after = Arc::new(AtomicU64::new(0));
    let count = after.clone();
    world.spawn_on(Node(1), "suicide", async move {
        inner.kill(Node(1));
        assert!(inner.dying(Node(1)));
        rt::sleep(millis(1)).await;
        count.fetch_add(1, Ordering::Relaxed);
    });
    assert_eq!(world.run(LONG, |_| false), Step::Idle);
    assert_eq!((after.load(Ordering::Relaxed), world.dying(Node(1))), (0, false));
}

/// Returns the virtual time at which a sleep of 100 ms ends if its node is stopped from 50 ms to
/// 250 ms.
fn stopped(stop: fn(&World, Node)) -> Nanos {
    let world = World::new(1, Order::Fifo);
    let inner = world.clone();
    let woke = Arc::new(AtomicU64::new(0));
    let when = woke.clone();
    world.spawn_on(Node(1), "sleeper", async move {
        rt::sleep(millis(100)).await;
        when.store(inner.time(), Ordering::Relaxed);
    });
    let inner = world.clone();
    world.spawn_on(Node(9), "operator", async move {
        rt::sleep(millis(50)).await;
        stop(&inner, Node(1));
        rt::sleep(millis(200)).await;
        inner.resume(Node(1));
    });
    world.run(LONG, |_| false);
    woke.load(Ordering::Relaxed) / 1_000_000
}

#[test]
fn pause_parks_tasks_and_suspension_stops_the_clock() {
    assert_eq!(stopped(World::pause), 250);
    assert_eq!(stopped(World::suspend), 300);
}

#[test]
fn a_livelock_and_a_panic_are_detected() {
    let world = World::new(1, Order::Fifo);
    world.spawn_on(Node(2), "panicking", async { panic!("lost {}", 7) });
    world.spawn_on(
        Node(1),
        "circle",
        std::future::poll_fn(|context| {
            context.waker().wake_by_ref();
            Poll::Pending
        }),
    );
    assert_eq!(world.run(LONG, |_| false), Step::Livelock("circle"));
    let panics = world.panics();
    assert!(
        panics.len() == 1 && panics[0].task == "panicking" && panics[0].message.contains("lost 7"),
        "{panics:?}"
    );
}

/// Returns the trace of three nodes that pass a token around at random.
fn ring(seed: u64, order: Order) -> Trace {
    let world = World::new(seed, order);
    let (senders, receivers): (Vec<_>, Vec<_>) =
        (0..3).map(|_| mpsc::unbounded_channel::<u64>()).unzip();
    for (number, mut inbox) in (1..).zip(receivers) {
        let inner = world.clone();
        let senders = senders.clone();
        world.spawn_on(Node(number), "passer", async move {
            while let Some(token) = inbox.recv().await {
                inner.note("token", token, rt::wall().0);
                rt::sleep(Duration::from_nanos(rt::random() % 1_000_000)).await;
                let next = usize::try_from(rt::random() % 3).unwrap_or(0);
                if token < 2_000 && senders[next].send(token + 1).is_err() {
                    break;
                }
            }
        });
    }
    for sender in senders {
        assert!(sender.send(0).is_ok());
    }
    world.run(LONG, |_| false);
    world.with_trace(|trace| trace.clone())
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for order in [Order::Fifo, Order::Random] {
        let one = ring(7, order);
        let two = ring(7, order);
        assert_eq!((one.last_common_checkpoint(&two), one.digest()), (None, two.digest()));
        assert!(one.count() > 6_000);
        assert!(one.last_common_checkpoint(&ring(8, order)).is_some());
    }
}

#[test]
fn with_sorted_wakeups_their_order_does_not_change_the_trace() {
    let digest = |is_sorted: bool, order: [usize; 3]| {
        let world = World::new(1, Order::Fifo);
        if is_sorted {
            world.sort_wakeups();
        }
        let (senders, receivers): (Vec<_>, Vec<_>) =
            (0..3).map(|_| mpsc::unbounded_channel::<()>()).unzip();
        for mut inbox in receivers {
            world.spawn_on(Node(1), "waiting", async move { _ = inbox.recv().await });
        }
        world.spawn_on(Node(1), "waking", async move {
            for number in order {
                senders[number].send(()).expect("the task waits");
            }
        });
        assert_eq!(world.run(LONG, |_| false), Step::Idle);
        world.with_trace(|trace| trace.digest())
    };
    assert_ne!(digest(false, [0, 1, 2]), digest(false, [2, 0, 1]));
    assert_eq!(digest(true, [0, 1, 2]), digest(true, [2, 0, 1]));
}

#[test]
fn a_panic_that_its_task_catches_is_detected() {
    let world = World::new(1, Order::Fifo);
    world.spawn_on(Node(1), "catching", async { _ = std::panic::catch_unwind(|| panic!("lost")) });
    world.run(LONG, |_| false);
    assert_eq!(world.panics().len(), 1);
}
