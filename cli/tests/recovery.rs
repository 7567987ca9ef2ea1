//! `rutter backup` and `rutter recover` with real processes.
#![allow(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]

use crate::cluster::machines::Machines;
use crate::cluster::members::replay;
use crate::cluster::{Cluster, count_marked_processes, rutter, text};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use testing::{Process, eventually, seen};

const PASSPHRASE: (&str, &str) = ("RUTTER_BACKUP_PASSPHRASE", "correct horse");
const NAMES: [&str; 3] = ["m1", "m2", "m3"];
/// What the recovery of a backup at an earlier moment prints, in the form of `general`.
const REPORT_OF_BACKUP: &str = "\
    Cluster _ continues with m4 alone, at revision _ of _, with _ objects.\n\
    The changes up to revision _ of _ are lost: _ objects vanish, _ go back, and _ deleted \
    ones return.\n\
    What the cluster wrote after the end of the backup is lost, and not listed here.\n\
    If that includes a rotation of the authority, run `rutter authority rotate` again, and \
    only then give the nodes new tokens.\n\
    Repeat each lost revocation: tokens, bindings and nodes that return are valid.\n\
    Nodes whose join is lost need a new token. Members whose join is lost are unknown \
    here, so stop them yourself.\n\
    Volumes do not go back: they keep their newest data, and a deleted one may be gone.\n\
    A lost pod runs until its node reaches the recovered cluster. Another node may start a \
    pod with its name or claim before it has stopped.\n\
    m1, m2 and m3 can never come back: keep them stopped.\n\
    The former members are stopped for good, even if they run with a majority.\n\
    Start m4 with --dir m4, then add members with `rutter member add`.\n\
    Clients will list anew.\n";

/// `line` has the arguments, separated by spaces.
fn command(dir: &Path, line: &str) -> Command {
    let mut command = Command::new(rutter());
    command.args(line.split(' ')).env(PASSPHRASE.0, PASSPHRASE.1).current_dir(dir);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Returns the standard output of a success, or the standard error of a failure.
pub(crate) fn run(dir: &Path, line: &str, answer: &str) -> Result<String, String> {
    let mut child = command(dir, line).spawn().expect("rutter runs");
    // The command may end without reading.
    let _ = child.stdin.take().expect("it is piped").write_all(answer.as_bytes());
    let output = child.wait_with_output().expect("rutter ends");
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

fn json(dir: &Path, line: &str) -> Value {
    let printed = run(dir, &format!("{line} -o json"), "").expect(line);
    serde_json::from_str(&printed).expect("JSON")
}

/// All files below `dir`, with their bytes.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()) {
        found.extend(files(&path));
        found.insert(path.clone(), std::fs::read(path).unwrap_or_default());
    }
    found
}

/// Asserts that the command fails with `reason`, and changes no file of the `folders`.
fn refuses(dir: &Path, line: &str, reason: &str, folders: &[&str]) {
    let all = || folders.iter().map(|folder| files(&dir.join(folder))).collect::<Vec<_>>();
    let before = all();
    let error = run(dir, line, "n\n").expect_err(line);
    assert!(error.lines().last().is_some_and(|last| last.contains(reason)), "{line}: {error}");
    assert!(all() == before, "{line} has changed a file");
}

/// Replaces the numbers, times and ids of a transcript.
fn general(transcript: &str) -> String {
    let word = |word: &str| {
        let bare = word.trim_end_matches(['.', ',', ':']);
        let varies = bare.starts_with(|c: char| c.is_ascii_digit()) || bare.starts_with("rutter-");
        if varies { format!("_{}", &word[bare.len()..]) } else { word.to_owned() }
    };
    let line = |line: &str| line.split(' ').map(word).collect::<Vec<_>>().join(" ") + "\n";
    transcript.lines().map(line).collect()
}

fn follow(dir: &Path) -> Process {
    let printed = std::fs::File::create(dir.join("backup.out")).expect("a file");
    let mut command = command(dir, "backup --dir m1 --to backup --follow -o json");
    Process::spawn(command.stdout(printed).stderr(Stdio::inherit()))
}

/// Waits until the backup says that it has the cluster's state, and returns its revision and hash.
fn await_backup(members: &Machines) -> (u64, String) {
    eventually("the backup has the cluster's state", || {
        let (revision, hash) = members.agree("m1", 3);
        let printed = std::fs::read_to_string(members.dir.path().join("backup.out")).ok()?;
        let last: Value = serde_json::from_str(printed.lines().last()?).ok()?;
        (last["revision"] == revision && last["hash"] == hash).then_some((revision, hash))
    })
}

/// Kills the leader in each round, and the backup in every second one, while a client writes.
/// Returns the acknowledged names.
fn write_under_kills(members: &mut Machines, backup: &mut Process, rounds: usize) -> Vec<String> {
    let dir = members.dir.path().to_owned();
    let mut acknowledged = Vec::new();
    for round in 0..rounds {
        let leader = eventually("a member leads", || {
            let status = members.try_rutter("m1", &["status"]).stdout;
            Some(serde_json::from_slice::<Value>(&status).ok()?["leader"].as_str()?.to_owned())
        });
        let other = NAMES.into_iter().find(|name| *name != leader).expect("there are three");
        let pid = members.pid(&leader);
        let shared = &*members;
        acknowledged.extend(std::thread::scope(|scope| {
            let writing = scope.spawn(|| shared.create(other, &format!("r{round}"), 20, 100));
            let size = || files(&dir.join("backup/log")).values().map(Vec::len).sum::<usize>();
            let before = size();
            while size() == before && !writing.is_finished() {
                std::thread::sleep(std::time::Duration::from_millis(5));
            }
            nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL).expect("it runs");
            if round % 2 == 1 {
                backup.0.kill().and_then(|()| backup.0.wait()).expect("it runs");
                *backup = follow(&dir);
            }
            writing.join().expect("the client ends")
        }));
        members.kill(&leader);
        members.begin(&leader, &[]);
        assert_eq!(backup.0.try_wait().expect("it can be polled"), None, "the backup runs");
    }
    acknowledged
}

/// `RUTTER_BACKUP_KILLS=200` kills the leader 200 times, and the backup 100 times.
#[test]
fn a_backup_follows_through_kills_and_is_recovered_at_a_new_address() {
    let rounds =
        std::env::var("RUTTER_BACKUP_KILLS").map_or(2, |text| text.parse().expect("a number"));
    let mut members = Machines::new(21_310, &[]);
    members.found();
    let dir = &members.dir.path().to_owned();
    let login = ["create", "secret", "generic", "login", "--from-literal=password=correct-horse"];
    assert!(members.try_kubectl("m1", &login, "").status.success());
    let mut backup = follow(dir);
    await_backup(&members);
    let kept = write_under_kills(&mut members, &mut backup, rounds);
    assert!(!kept.is_empty());
    let (moment, _) = await_backup(&members);
    let lost = members.create("m1", "lost", 3, 10);
    let (end, hash) = await_backup(&members);
    refuses(dir, "recover --from backup --to m4", "in use by another `rutter backup`", &["m4"]);
    drop(backup);
    let copied = replay(&dir.join("backup"), &["--at", &end.to_string()]).expect("replays");
    assert_eq!(copied["hash"], hash);
    let key = std::fs::read_to_string(dir.join("m1/authority.key")).expect("reads");
    let secret = key.lines().nth(1).expect("a line of the key");
    let password = api::format::base64::encode(b"correct-horse");
    for hidden in [secret, "correct-horse", &password] {
        assert!(files(&dir.join("backup")).values().all(|bytes| !text(bytes).contains(hidden)));
    }

    let restore = format!("recover --from backup --to m4 --name m4 --at {moment} --yes");
    refuses(dir, &restore, "member m1 answers at 127.0.0.1:21411", &["backup", "m4"]);
    members.kill("m1");
    refuses(dir, "recover --dir m1 --yes", "member m2 answers", &["m1"]);
    refuses(dir, "recover --dir m2 --yes", "is running", &[]);
    members.kill("m2");
    members.kill("m3");

    // An interrupted recovery starts no member, and can be repeated.
    let mut interrupted = Process(command(dir, &restore).spawn().expect("rutter runs"));
    while !dir.join("m4/log").exists() && interrupted.0.try_wait().expect("polls").is_none() {
        std::thread::sleep(std::time::Duration::from_micros(200));
    }
    drop(interrupted);
    if dir.join("m4/recovering").exists() {
        members.start("m4");
        assert!(
            members.await_failure("m4", 1).contains("`rutter recover --from` has not finished")
        );
    } else {
        std::fs::remove_dir_all(dir.join("m4")).expect("the recovery has ended");
    }
    let replace = format!("{restore} --replace-running");
    assert_eq!(general(&run(dir, &replace, "").expect("recovers")), REPORT_OF_BACKUP);

    members.start("m2");
    members.start("m3");
    members.begin("m4", &[]);
    assert!(
        text(&members.try_rutter("m4", &["status"]).stdout).contains("fewer than three voters")
    );
    let names = members.names("m4");
    assert!(kept.iter().all(|name| names.contains(name)), "{names:?}");
    assert!(lost.len() == 3 && lost.iter().all(|name| !names.contains(name)), "{names:?}");
    assert_eq!(members.create("m4", "new", 1, 10).len(), 1);
    let login = ["get", "secret", "login", "-o", "jsonpath={.data.password}"];
    assert_eq!(text(&members.try_kubectl("m4", &login, "").stdout), password);
    assert!(members.agree("m4", 1).0 > end + 1_000_000_000);
    let watch = format!("/api/v1/configmaps?watch=1&timeoutSeconds=60&resourceVersion={end}");
    let events = text(&members.try_kubectl("m4", &["get", "--raw", &watch], "").stdout);
    assert!(events.contains(r#""code":410"#), "{events}");
    for name in ["m2", "m3"] {
        assert!(members.await_failure(name, 3).contains("keep the directory"));
    }
    refuses(dir, "backup --dir m4 --to backup", "was recovered or restored without", &["backup"]);
    return_to_superseded_member(members, &lost);
}

fn return_to_superseded_member(mut members: Machines, lost: &[String]) {
    members.kill("m4");
    members.start("m2");
    assert!(members.await_failure("m2", 3).contains("only copy of the newest writes"));
    json(members.dir.path(), "recover --dir m2 --yes");
    members.begin("m2", &[]);
    assert!(members.names("m2").contains(&lost[0]));
}

#[test]
fn bad_backups_are_refused_and_a_damaged_only_member_is_recovered() {
    let mut members = Machines::new(21_320, &[]);
    let mut others = Machines::new(21_330, &[]);
    members.begin("m1", &["--found"]);
    others.begin("m1", &["--found"]);
    let dir = &members.dir.path().to_owned();
    members.create("m1", "kept", 1, 10);
    let printed = run(dir, "backup --dir m1 --to backup", "").expect("backs up");
    assert_eq!(general(&printed), "up to revision _, _ MB\n");
    json(dir, "backup --dir m1 --to report --no-keys");
    std::fs::write(dir.join("wrong"), "another passphrase\n").expect("writes");
    let other = format!("backup --dir {} --to backup", others.home("m1").display());
    for (line, reason) in [
        (other.as_str(), "but the server belongs to cluster"),
        ("backup --dir m1 --to backup --passphrase-file wrong", "the passphrase is wrong"),
        ("backup --dir m1 --to backup --no-keys", "the backup has keys"),
        ("backup --dir m1 --to m1 --no-keys", "m1 is not a backup"),
        ("recover --from backup --to new --passphrase-file wrong", "the passphrase is wrong"),
        ("recover --from backup --to new --at 1000000", "the backup ends before that moment"),
        ("recover --from backup --to m1", "m1 is not empty"),
        ("recover --from report --to new", "the backup has no keys"),
    ] {
        refuses(dir, line, reason, &["backup", "report", "new"]);
    }
    drop(others);
    let segment = |number: u8| dir.join(format!("backup/log/segment-{number:016}.log"));
    std::fs::copy(segment(1), segment(3)).expect("copies");
    refuses(dir, "recover --from backup --to new", "the log has a gap", &["backup", "new"]);

    members.create("m1", "damaged", 1, 10);
    members.create("m1", "later", 1, 10);
    members.kill("m1");
    for (path, mut bytes) in files(&dir.join("m1/log")) {
        if let Some(at) = bytes.windows(9).position(|bytes| bytes == b"damaged-0") {
            bytes[at] ^= 1;
            std::fs::write(path, bytes).expect("writes");
        }
    }
    members.start("m1");
    assert!(members.await_failure("m1", 4).contains("run `rutter recover`"));
    let report = json(dir, "recover --dir m1 --yes");
    assert!(report["damage"]["entries"].as_u64() >= Some(2), "{report}");
    members.begin("m1", &[]);
    members.create("m1", "new", 1, 10);
    let mut names = members.names("m1");
    names.retain(|name| name.ends_with("-0"));
    assert_eq!(names, ["kept-0", "new-0"]);
}

#[test]
fn a_backup_follows_the_rotations_of_secrets_and_of_the_authority() {
    let mut members = Machines::new(21_350, &[]);
    members.begin("m1", &["--found"]);
    let dir = &members.dir.path().to_owned();
    let create = ["create", "secret", "generic", "s", "--from-literal=password=abc"];
    assert!(members.try_kubectl("m1", &create, "").status.success());
    let backup = follow(dir);
    let keys = || std::fs::read(dir.join("backup/keys.json")).ok();
    eventually("the backup has keys", keys);

    let (before, _) = members.agree("m1", 1);
    members.rutter("m1", &["secrets", "rotate"]);
    members.rutter("m1", &["secrets", "forget"]);
    let old_config = std::fs::read(members.config("m1")).ok();
    members.rutter("m1", &["authority", "rotate"]);
    eventually("the kubeconfig is of the new authority", || {
        std::fs::read(members.config("m1")).ok() != old_config
    });
    refuses(dir, "backup --dir m1 --to second", "is being rotated", &["second"]);
    members.rutter("m1", &["authority", "finish"]);
    let key = std::fs::read(dir.join("m1/authority.key")).ok();
    eventually("the member hands out the new key", || run(dir, "backup --dir m1 --to second", ""));
    // The keys are stored before the entries of this write.
    assert_eq!(members.create("m1", "last", 1, 10).len(), 1);
    let (revision, _) = members.agree("m1", 1);
    eventually("the backup has the last write", || {
        let printed = std::fs::read_to_string(dir.join("backup.out")).ok()?;
        let last: Value = serde_json::from_str(printed.lines().last()?).ok()?;
        (last["revision"].as_u64()? >= revision).then_some(())
    });
    drop(backup);
    members.kill("m1");

    let early = format!("recover --from backup --to m2 --dry-run --at {before}");
    assert!(run(dir, &early, "").expect("reads").contains("was forgotten: default/s."));
    let report = json(dir, &format!("recover --from backup --to m2 --name m2 --yes --at {before}"));
    assert!(report["truncatedFrom"].is_null(), "{report}");
    assert_eq!(std::fs::read(dir.join("m2/authority.key")).ok(), key);
    let file =
        |member: &str| std::fs::read(dir.join(member).join("encryption.yaml")).expect("reads");
    assert_eq!(file("m2"), file("m1"), "the forgotten key is not in the backup");
    members.begin("m2", &[]);
    let read = ["get", "secret", "s", "-o", "jsonpath={.data.password}"];
    assert_eq!(text(&members.try_kubectl("m2", &read, "").stdout), "YWJj");
}

#[test]
fn a_cluster_that_is_recovered_from_the_time_of_a_rotation_can_rotate_again() {
    let mut members = Machines::new(21_380, &[]);
    members.begin("m1", &["--found"]);
    let dir = &members.dir.path().to_owned();
    let back_up = || run(dir, "backup --dir m1 --to backup", "").ok();
    eventually("a backup begins", back_up);
    eventually("a rotation begins", || {
        members.try_rutter("m1", &["authority", "rotate"]).status.success()
    });
    eventually("the backup continues with the old key", back_up);
    members.kill("m1");

    json(dir, "recover --from backup --to m2 --name m2 --yes");
    members.begin("m2", &[]);
    let status = || text(&members.try_rutter("m2", &["status"]).stdout);
    eventually("the member lacks the key", || {
        seen(status(), |now| now.contains("authority-behind"))
    });
    for step in ["rotate", "finish"] {
        eventually(step, || members.try_rutter("m2", &["authority", step]).status.success());
    }
    eventually("the member has the key", || {
        let status = status();
        status.contains("m2") && !status.contains("authority-behind")
    });
}

#[test]
fn the_cluster_of_rutter_up_is_recovered_from_a_member_and_from_a_backup() {
    let mut cluster = Cluster::start(21_340, &["--runtime", "process"]);
    let dir = &cluster.dir().to_owned();
    let mark = |name: &str| format!("MARK={name}-{}", std::process::id());
    let run_pod = |cluster: &Cluster, name: &str| {
        cluster.kubectl(&["run", name, "--image=rutter.dev/hello", "--env", &mark(name)]);
        eventually("the pod runs", || count_marked_processes(&mark(name)) == 1);
    };
    run_pod(&cluster, "kept");
    refuses(dir, "recover --dir home", "`rutter up` is running", &[]);
    cluster.stop();
    for name in ["m1", "m3"] {
        std::fs::remove_dir_all(dir.join("home/members").join(name)).expect("removes");
    }
    refuses(dir, "recover --dir home", "nothing was changed", &["home/members"]);
    assert_eq!(
        general(&run(dir, "recover --dir home", "y\n").expect("recovers")),
        "Cluster _ continues with m2 alone, at revision _ of _, with _ objects.\n\
         What m1 and m3 wrote without m2 is lost.\n\
         Repeat each lost revocation: tokens, bindings and nodes that return are valid.\n\
         Nodes whose join is lost need a new token. Members whose join is lost are unknown \
         here, so stop them yourself.\n\
         Volumes do not go back: they keep their newest data, and a deleted one may be gone.\n\
         A lost pod runs until its node reaches the recovered cluster. Another node may start a \
         pod with its name or claim before it has stopped.\n\
         m1 and m3 can never come back: keep them stopped.\n\
         Go on? [y/N] Run `rutter up --dir home` as before.\n\
         Clients will list anew.\n"
    );
    cluster.up();
    assert_eq!(cluster.members().len(), 3);

    json(dir, "backup --dir home --to backup");
    run_pod(&cluster, "lost");
    cluster.stop();
    let generation = json(dir, "recover --from backup --to home --yes")["generation"].as_u64();
    cluster.up();
    let status = cluster.rutter(&["member", "list"]);
    let ids = status["members"].as_array().into_iter().flatten().map(|one| one["id"].as_u64());
    assert_eq!(ids.filter(|id| *id >= generation).count(), 3, "no old member runs: {status}");
    eventually("the lost pod ends", || count_marked_processes(&mark("lost")) == 0);
    assert_eq!(cluster.kubectl(&["get", "pods", "-o", "name"]), "pod/kept\n");
    assert_eq!(count_marked_processes(&mark("kept")), 1);
}

#[test]
fn a_copy_of_a_backup_that_lacks_its_end_is_reported() {
    let mut members = Machines::new(21_390, &[]);
    members.begin("m1", &["--found"]);
    let dir = &members.dir.path().to_owned();
    eventually("a backup begins", || run(dir, "backup --dir m1 --to backup", ""));
    let earlier = files(&dir.join("backup/log"));
    members.create("m1", "later", 1, 10);
    let reached = json(dir, "backup --dir m1 --to backup")["revision"].clone();

    for (path, bytes) in earlier {
        std::fs::write(path, bytes).expect("writes");
    }
    let reason = format!("it is not intact: it once had revision {reached}");
    refuses(dir, "recover --from backup --to m2 --dry-run", &reason, &["backup"]);
}

#[test]
fn a_damaged_backup_fails_a_dry_run_and_repairs_itself_at_its_start_and_while_it_follows() {
    let mut members = Machines::new(21_290, &[]);
    members.begin("m1", &["--found"]);
    let dir = &members.dir.path().to_owned();
    members.create("m1", "needle", 1, 10);
    eventually("a backup begins", || run(dir, "backup --dir m1 --to backup", ""));
    let segment = dir.join("backup/log/segment-0000000000000001.log");
    let mut bytes = std::fs::read(&segment).expect("reads");
    let at = bytes.windows(6).position(|bytes| bytes == b"needle").expect("the write is there");
    bytes[at] ^= 1;
    std::fs::write(&segment, bytes).expect("writes");
    let dry_run = "recover --from backup --to m2 --dry-run";
    refuses(dir, dry_run, "it is not intact", &["backup"]);

    let _backup = follow(dir);
    eventually("the backup is complete", || {
        std::fs::read(dir.join("backup.out")).is_ok_and(|printed| !printed.is_empty())
    });
    let revision = json(dir, dry_run)["revision"].clone();

    std::fs::write(dir.join("backup/keys.json"), "damaged").expect("writes");
    std::fs::remove_file(&segment).expect("removes");
    eventually("the damage is reported", || {
        run(dir, "status --dir m1", "").is_err_and(|error| error.contains("has found damage"))
    });
    let repaired = json(dir, &format!("{dry_run} --all-history --at {revision}"));
    assert_eq!(repaired["revision"], revision);
}

#[test]
fn a_backup_renews_its_copy_of_the_kubeconfig_and_is_missed_when_it_stops() {
    let mut members = Machines::new(21_360, &[]);
    members.begin("m1", &["--found"]);
    let dir = &members.dir.path().to_owned();
    std::fs::copy(members.config("m1"), dir.join("copy")).expect("copies");
    let mut backup = command(dir, "backup --kubeconfig copy --to backup --follow --max-age 5s");
    let backup = Process::spawn(backup.stderr(Stdio::inherit()));
    let status = || run(dir, "status --kubeconfig copy", "");
    eventually("a backup is recorded", || {
        status().ok().filter(|text| text.contains("last backup"))
    });

    let keys = || std::fs::read(dir.join("backup/keys.json")).expect("reads");
    members.rutter("m1", &["authority", "rotate"]);
    let old = keys();
    members.rutter("m1", &["authority", "finish"]);
    eventually("the backup has the new key", || keys() != old);
    drop(backup);

    members.kill("m1");
    members.begin("m1", &[]);
    eventually("it is missed", || status().err().filter(|text| text.contains("no backup was")));
    json(dir, "backup --kubeconfig copy --to backup --max-age 0s");
    eventually("no backup is expected", status);
}

#[test]
fn a_lost_end_of_the_log_and_a_lost_identity_stop_a_member_until_it_is_recovered() {
    let mut members = Machines::new(21_370, &[]);
    members.begin("m1", &["--found"]);
    members.create("m1", "kept", 1, 10);
    let dir = &members.dir.path().to_owned();
    for loss in ["segment", "tail", "identity"] {
        members.stop("m1");
        members.begin("m1", &[]);
        members.create("m1", loss, 3, 10);
        members.kill("m1");
        let (newest, bytes) = files(&dir.join("m1/log")).pop_last().expect("a segment");
        let damaged = match loss {
            "segment" => std::fs::remove_file(newest),
            "identity" => std::fs::write(dir.join("m1/identity.json"), ""),
            _ => {
                let write = bytes.windows(6).position(|bytes| bytes == b"tail-2");
                std::fs::write(newest, &bytes[..write.expect("the segment has the last write")])
            }
        };
        damaged.expect("the file changes");

        members.start("m1");
        assert!(members.await_failure("m1", 4).contains("run `rutter recover`"), "{loss}");
        let report = json(dir, "recover --dir m1 --yes");
        assert_eq!(report["damage"].is_null(), loss == "identity", "{report}");
        members.begin("m1", &[]);
        assert!(members.names("m1").contains(&"kept-0".into()), "{loss}");
    }
}

#[test]
fn a_recovery_at_a_moment_keeps_a_deleted_node_out() {
    let mut members = Machines::new(21_300, &[]);
    members.begin("m1", &["--found"]);
    let dir = &members.dir.path().to_owned();
    for name in ["kept", "stolen"] {
        let node = format!("apiVersion: v1\nkind: Node\nmetadata: {{name: {name}}}");
        assert!(members.try_kubectl("m1", &["create", "-f", "-"], &node).status.success());
    }
    let (moment, _) = members.agree("m1", 1);
    assert!(members.try_kubectl("m1", &["delete", "node", "stolen"], "").status.success());
    json(dir, "backup --dir m1 --to backup");
    members.kill("m1");

    let recover = format!("recover --from backup --to m2 --name m2 --yes --at {moment}");
    assert!(run(dir, &recover, "").expect("recovers").contains("stay shut out: stolen."));
    members.begin("m2", &[]);
    assert_eq!(
        members.try_kubectl("m2", &["get", "nodes", "-o", "name"], "").stdout,
        b"node/kept\n"
    );
}
