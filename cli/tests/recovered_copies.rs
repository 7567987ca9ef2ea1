//! A recovered cluster meets its former members: as a drill, and as their successor.
use crate::cluster::machines::Machines;
use crate::recovery::run;
use nix::sys::signal::Signal;
use testing::eventually;

const ORIGINAL_RUNS: &str = "a recovered copy of a cluster that was found running";
const SUPERSEDED: &str = "the cluster was recovered at";

fn recover(members: &Machines, flags: &str) {
    run(members.dir.path(), &format!("recover --yes {flags}"), "").expect(flags);
}

/// Asserts that the member's process is still the one that was started, and takes a write.
fn assert_serves(members: &mut Machines, name: &str, prefix: &str) {
    members.await_ready(name);
    let written = format!("{prefix}-0");
    eventually("a write succeeds", || {
        !members.create(name, prefix, 1, 10).is_empty() || members.names(name).contains(&written)
    });
}

#[test]
fn a_copy_stops_itself_beside_the_original_until_it_is_told_to_replace_it() {
    let mut members = Machines::new(21_610, &[]);
    members.begin("m1", &["--found"]);
    eventually("a backup begins", || run(members.dir.path(), "backup --dir m1 --to backup", ""));

    // The original is out of reach during the recovery, and has no write of a client since.
    members.signal("m1", Signal::SIGSTOP);
    recover(&members, "--from backup --to m2 --name m2");
    members.signal("m1", Signal::SIGCONT);
    members.start("m2");
    let error = members.await_failure("m2", 3);
    assert!(error.contains(ORIGINAL_RUNS) && error.contains("m1 at 127.0.0.1:21711"), "{error}");
    assert_serves(&mut members, "m1", "after-the-drill");

    // While the original restarts, a refused copy stays stopped, and a new one runs.
    members.stop("m1");
    members.start("m2");
    assert!(members.await_failure("m2", 3).contains(ORIGINAL_RUNS));
    recover(&members, "--from backup --to m3 --name m3");
    members.begin("m3", &[]);
    members.begin("m1", &[]);
    assert!(members.await_failure("m3", 3).contains(ORIGINAL_RUNS));
    assert_serves(&mut members, "m1", "after-the-restart");

    recover(&members, "--dir m3 --replace-running");
    members.begin("m3", &[]);
    assert!(members.await_failure("m1", 3).contains(SUPERSEDED));
    assert_serves(&mut members, "m3", "after-the-replacement");
}

#[test]
fn a_majority_that_was_cut_off_stays_and_one_that_was_down_gives_way() {
    let mut members = Machines::new(21_620, &[]);
    members.found();
    members.agree("m1", 3);

    members.kill("m3");
    for name in ["m1", "m2"] {
        members.signal(name, Signal::SIGSTOP);
    }
    recover(&members, "--dir m3");
    members.begin("m3", &[]);
    for name in ["m1", "m2"] {
        members.signal(name, Signal::SIGCONT);
    }
    assert!(members.await_failure("m3", 3).contains(ORIGINAL_RUNS));
    assert_serves(&mut members, "m1", "first");
    assert_serves(&mut members, "m2", "second");

    // Now the majority is really lost, and both of its members boot after the recovery.
    members.kill("m1");
    members.kill("m2");
    recover(&members, "--dir m3");
    members.begin("m3", &[]);
    assert_serves(&mut members, "m3", "third");
    members.start("m1");
    members.start("m2");
    for name in ["m1", "m2"] {
        assert!(members.await_failure(name, 3).contains(SUPERSEDED));
    }
    assert_serves(&mut members, "m3", "fourth");
}

#[test]
fn an_older_copy_and_an_older_replacement_stop_beside_a_later_recovery() {
    let mut members = Machines::new(21_630, &[]);
    members.begin("m1", &["--found"]);
    eventually("a backup begins", || run(members.dir.path(), "backup --dir m1 --to backup", ""));
    members.kill("m1");
    recover(&members, "--from backup --to m2 --name m2");
    recover(&members, "--from backup --to m3 --name m3 --replace-running");
    members.begin("m1", &[]);
    members.begin("m3", &[]);
    assert!(members.await_failure("m1", 3).contains(SUPERSEDED));

    // The operator goes back to the original.
    members.kill("m3");
    recover(&members, "--dir m1");
    members.begin("m1", &[]);
    assert_serves(&mut members, "m1", "newer");
    for stale in ["m2", "m3"] {
        members.start(stale);
        let error = members.await_failure(stale, 3);
        assert!(error.contains(ORIGINAL_RUNS) || error.contains(SUPERSEDED), "{error}");
        assert_serves(&mut members, "m1", stale);
    }
}
