//! The simulated disk passes the contract test of `Disk`, and guarantees only synced data after a
//! power loss.
use super::*;
use crate::world::Order;
use model::cluster::Format;
use model::injected_bugs::{Bug, inject};
use model::revision::Millis;
use store::history::History;
use store::log::frame::{Frame, Kind};
use store::log::{Log, Options};

fn device(seed: u64) -> (World, Device) {
    let world = World::new(seed, Order::Fifo);
    let device = Device::new(&world, Node(1), 200_000);
    (world, device)
}

/// Advances the time by the disk's accumulated latency.
fn wait_for_latency(world: &World, disk: &Arc<dyn Disk>) {
    let owed = disk.simulated_latency();
    world.spawn_on(Node(1), "owner", async move { rt::sleep(owed).await });
    world.run(Nanos::MAX / 4, |_| false);
}

#[test]
fn the_simulated_disk_passes_the_contract_test() {
    let (_world, device) = device(1);
    store::disk::contract_tests::run(&mut || device.open());
}

#[test]
fn synced_data_is_kept_and_the_rest_is_torn() {
    let mut outcomes = std::collections::BTreeSet::new();
    for seed in 0..200 {
        let (world, device) = device(seed);
        let disk = device.open();
        disk.create("log").expect("healthy");
        disk.append("log", &[7; 1_000]).expect("healthy");
        disk.sync("log").expect("healthy");
        wait_for_latency(&world, &disk);
        disk.append("log", &[9; 3_000]).expect("healthy");
        device.lose_power();
        assert!(disk.len("log").is_err(), "the handle of a dead process fails");
        let disk = device.open();
        let found = disk.read_at("log", 0, 10_000).expect("healthy");
        assert!(
            found.len() >= 1_000 && found[..1_000] == [7; 1_000],
            "seed {seed} lost synced data"
        );
        let zeros = found[1_000..].iter().filter(|byte| **byte == 0).count();
        assert!(found[1_000..].iter().all(|byte| matches!(byte, 0 | 9)));
        outcomes.insert((found.len() > 1_000, found.len() < 4_000, zeros > 0));
        device.lose_power();
        assert_eq!(device.open().read_at("log", 0, 10_000), Ok(found), "surviving data is durable");
    }
    let all =
        [(false, true, false), (true, false, false), (true, true, false), (true, false, true)];
    assert!(
        all.iter().all(|kind| outcomes.contains(kind)),
        "lost, kept, cut and torn all occur: {outcomes:?}"
    );
}

#[test]
fn directory_changes_become_durable_in_order() {
    let mut none = 0;
    let mut one = 0;
    let mut both = 0;
    for seed in 0..200 {
        let (world, device) = device(seed);
        let disk = device.open();
        disk.create("a").expect("healthy");
        disk.rename("a", "b").expect("healthy");
        if seed % 2 == 0 {
            wait_for_latency(&world, &disk);
        }
        device.lose_power();
        match device.open().list().expect("healthy").as_slice() {
            [] => none += 1,
            [name] if name == "a" => one += 1,
            [name] if name == "b" => both += 1,
            other => panic!("seed {seed} invented {other:?}"),
        }
    }
    assert!(both >= 100 && none > 0 && one > 0, "{none} {one} {both}");
}

/// The key file is preloaded while the removal of its predecessor may still be pending.
#[test]
fn a_change_that_becomes_durable_late_never_alters_what_a_reader_sees() {
    const NAMES: [&str; 3] = ["a", "b", "c"];
    for seed in 0..200 {
        let (world, device) = device(seed);
        let mut random = world.stream("calls");
        let mut disk = device.open();
        let mut expected = BTreeMap::new();
        for step in 0..40_u8 {
            let name = random.pick(&NAMES).to_string();
            match (random.below(8), expected.remove(&name)) {
                (0, _) => {
                    device.preload(&vec![(name.clone(), vec![step])]);
                    expected.insert(name, vec![step]);
                }
                (1, _) => {
                    disk.overwrite(&name, &[step]).expect("healthy");
                    expected.insert(name, vec![step]);
                }
                (_, None) => {
                    disk.create(&name).expect("healthy");
                    expected.insert(name, Vec::new());
                }
                (2..5, Some(_)) => disk.remove(&name).expect("healthy"),
                (_, Some(bytes)) => {
                    let to = *random.pick(&NAMES);
                    disk.rename(&name, to).expect("healthy");
                    expected.insert(to.to_owned(), bytes);
                }
            }
            assert_eq!(device.files(), Files::from_iter(expected.clone()), "seed {seed}");

            if random.chance(200) {
                wait_for_latency(&world, &disk);
            } else if random.chance(50) {
                device.lose_power();
                disk = device.open();
                expected = device.files().into_iter().collect();
            }
        }
    }
}

/// The log's thread begins a segment while another task still waits for a long compression.
#[test]
fn finished_calls_are_durable_while_another_task_waits_for_earlier_ones() {
    for seed in 0..50 {
        let (world, device) = device(seed);
        let disk = device.open();
        for number in 0..100 {
            disk.create("new").expect("healthy");
            disk.append("new", b"old entries").expect("healthy");
            disk.sync("new").expect("healthy");
            disk.rename("new", &format!("old-{number}")).expect("healthy");
        }
        disk.append("old-0", b", and more").expect("healthy");
        disk.sync("old-0").expect("healthy");
        let other_task_waits = disk.simulated_latency();
        assert!(other_task_waits > Duration::from_millis(50));

        disk.create("segment").expect("healthy");
        for name in ["segment", "old-0"] {
            disk.append(name, b".").expect("healthy");
            disk.sync(name).expect("healthy");
        }
        wait_for_latency(&world, &disk);
        device.lose_power();

        let disk = device.open();
        let read = |name| disk.read_at(name, 0, 100).map(String::from_utf8);
        assert_eq!(read("segment"), Ok(Ok(".".into())), "seed {seed}");
        assert_eq!(read("old-0"), Ok(Ok("old entries, and more.".into())), "seed {seed}");
        // The directory changes in order, and a renamed file has what was synced before.
        assert_eq!(read("old-99"), Ok(Ok("old entries".into())), "seed {seed}");
    }
}

#[test]
fn a_crash_of_the_process_loses_nothing() {
    let (_world, device) = device(4);
    let disk = device.open();
    disk.create("f").expect("healthy");
    disk.append("f", b"not synced").expect("healthy");
    device.stop();
    assert!(disk.append("f", b"more").is_err());
    assert_eq!(device.open().read_at("f", 0, 100), Ok(b"not synced".to_vec()));
}

#[test]
fn each_disk_fault_has_its_effect() {
    let (world, device) = device(5);
    let disk = device.open();
    disk.create("f").expect("healthy");
    device.set_free_bytes(Some(3));
    assert_eq!(disk.append("f", b"12345"), Err(DiskError::Full));
    assert_eq!(disk.len("f"), Ok(3), "a part was written");
    device.set_free_bytes(None);
    device.set_read_only(true);
    assert_eq!(disk.append("f", b"x"), Err(DiskError::ReadOnly));
    device.set_read_only(false);
    wait_for_latency(&world, &disk);
    device.stall(world.time() + 5_000_000_000);
    disk.sync("f").expect("healthy");
    assert!(disk.simulated_latency() >= Duration::from_secs(5));
    assert!(device.flip_bit());
    assert_ne!(disk.read_at("f", 0, 9), Ok(b"123".to_vec()));
    device.set_ignoring_syncs(true);
    let mut lost = false;
    for number in 0..20_u64 {
        let disk = device.open();
        disk.append("f", b"word").expect("healthy");
        disk.sync("f").expect("healthy");
        let length = disk.len("f").expect("healthy");
        device.lose_power();
        lost |= device.open().len("f").expect("healthy") < length;
        assert!(number < 20);
    }
    assert!(lost, "a disk that ignores syncs loses synced data");
}

#[test]
fn ignored_syncs_are_recorded_as_silent_loss_at_a_power_loss() {
    let (world, device) = device(7);
    let disk = device.open();
    disk.create("f").expect("healthy");
    disk.sync("f").expect("healthy");
    wait_for_latency(&world, &disk);
    device.set_ignoring_syncs(true);
    disk.append("f", b"word").expect("healthy");
    disk.sync("f").expect("healthy");
    wait_for_latency(&world, &disk);
    device.stop();
    assert!(
        !device.lost_data_silently() && device.open().len("f") == Ok(4),
        "cached data is readable until the power loss"
    );
    device.lose_power();
    assert!(device.lost_data_silently());
    device.clear_silent_loss();
    device.set_ignoring_syncs(false);
    device.lose_power();
    assert!(!device.lost_data_silently());
}

#[test]
fn a_misdirected_write_lands_elsewhere_and_leaves_zeros() {
    let mut hosts = std::collections::BTreeSet::new();
    for seed in 0..50 {
        let (_world, device) = device(seed);
        let disk = device.open();
        for name in ["a", "b"] {
            disk.create(name).expect("healthy");
            disk.append(name, &[7; 2_000]).expect("healthy");
        }
        device.set_misdirect(true);
        disk.append("a", &[9; 100]).expect("the cache returns the write");
        disk.append("a", &[8; 100]).expect("only one write is misdirected");
        let [a, b] = ["a", "b"].map(|name| disk.read_at(name, 0, 9_999).expect("healthy"));
        assert_eq!(
            (a.len(), b.len(), &a[2_100..]),
            (2_200, 2_000, &[8; 100][..]),
            "the file length is as expected"
        );
        let nines = |bytes: &[u8]| bytes.iter().filter(|byte| **byte == 9).count();
        assert!(
            nines(&a) + nines(&b) > 0 && a[2_000..2_100].iter().all(|byte| matches!(byte, 0 | 9))
        );
        hosts.insert(nines(&a) > 0);
        assert!(!device.lost_data_silently(), "a reader sees a hole before a later write");
        disk.truncate("a", 2_000).expect("healthy");
        assert!(device.lost_data_silently(), "truncating the hole makes the loss undetectable");
    }
    assert_eq!(hosts.len(), 2, "the same file and another");
}

#[test]
fn a_scheduled_power_loss_interrupts_a_sync() {
    let (world, device) = device(6);
    let disk = device.open();
    disk.create("f").expect("healthy");
    device.lose_power_after(Some(1));
    disk.append("f", b"one").expect("not yet");
    assert!(disk.sync("f").is_err(), "the power failed during the sync");
    assert_eq!(world.incarnation(Node(1)), 1, "the node was killed");
    assert!(disk.append("f", b"two").is_err());
}

/// Compresses the sealed segment of a small log, and loses power during the write with this number,
/// or else after the last. Returns whether all entries can be read afterwards.
fn log_survives_power_loss_during_compression(seed: u64, write: u32) -> bool {
    let (world, device) = device(seed);
    let disk = device.open();
    let log = Log::open(disk.clone(), Options::default()).expect("opens");
    let entry = |index| {
        let payload = format!("entry {index} ").repeat(100).into();
        Frame { index, term: 1, leader: 0, time: Millis(0), kind: Kind::Normal, flags: 0, payload }
    };
    log.append(&Vec::from_iter((0..20).map(entry))).expect("appends");
    log.seal().and_then(|()| log.flush()).expect("flushes");
    wait_for_latency(&world, &disk);

    let history = History::open(log.reader().clone()).expect("opens");
    let file = history.next_uncompressed(Format::MAX).expect("a segment is sealed");
    device.lose_power_after(Some(write));
    if history.compress(file).is_ok() {
        device.lose_power();
    }
    let log = Log::open(device.open(), Options::default()).expect("opens");
    (0..20).all(|index| log.reader().entry(index) == Ok(Some(entry(index))))
}

#[test]
fn a_power_loss_at_any_write_of_a_compression_loses_nothing_unless_the_sync_is_left_out() {
    let always_survives = || {
        (0..6).all(|write| {
            (0..30).all(|seed| log_survives_power_loss_during_compression(seed, write))
        })
    };
    assert!(always_survives());
    inject(Some(Bug::CompressedFileNotSynced));
    assert!(!always_survives());
}
