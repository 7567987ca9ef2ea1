//! How sure an answer is. Most of these are days on which an innocent change looks guilty.
use super::{CONTAINER, Shop, object};
use crate::testing::objects;
use crate::why::answer::{Explanation, Verdict};
use serde_json::json;
use std::time::Duration;

const HOUR: Duration = Duration::from_hours(1);
const OUTSIDE: &str = "dial tcp 192.0.2.7:5432: connection refused";

fn evidence(answer: &Explanation) -> Vec<&str> {
    let of_changes = answer.suspects.iter().flat_map(|suspect| &suspect.evidence);
    of_changes.chain(&answer.outside).map(|item| item.name.as_str()).collect()
}

#[test]
fn the_error_decides_about_the_only_change() {
    use Verdict::{Confirmed, External, Likely, Unknown};
    for (name, value, output, expected) in [
        ("MODE", "fast", "fatal: bad MODE", Confirmed),
        ("MODE", "fast", r#"unknown mode "fast""#, Confirmed),
        ("MODE", "fast", "", Likely),
        ("MODE", "fast", "error: clients come too fast", Likely),
        ("MODE", "fast", "WARN MODE is not used any more\npanic: index out of range", Likely),
        ("MODE", "v2.4.1", r#"level=error release=v2.4.1 msg="disk failure""#, Likely),
        ("MODE", "fast", "cannot use MODE, going on\npanic: index out of range", Likely),
        ("MODE", "fast", r#""GET /fast HTTP/1.1" 404 Not Found"#, Likely),
        ("MODE", "fast", "bad MODE\nfatal: exiting", Confirmed),
        ("LEVEL", "error", "LEVEL is error", Likely),
        ("MODE", "1.4.2", "shop 1.4.2 fatal: invalid licence", Likely),
        ("MODE", "5000", "fatal: quota of 5000 requests exceeded", Likely),
        ("app.py", "new", "error at /code/app.py:12: upstream returned 503", Likely),
        ("SMTP_PASSWORD", "b", "password authentication failed for user shop", Likely),
        ("DB_PASSWORD", "b", "password authentication failed for user shop", Confirmed),
        ("STATUS_URL", "https://192.0.2.7/status", OUTSIDE, Likely),
        ("a.conf", "gzip on", "[emerg] host not found in /etc/a.conf:2", Unknown),
        ("DB", "http://db.shop:80/?json_v2", "Get /?json_v2: connection refused", Likely),
        ("MODE", "30s", "ValueError: invalid literal for int(): '30s'", Confirmed),
        ("MODE", "", "IllegalArgumentException: Could not resolve placeholder 'MODE'", Confirmed),
        (
            "MODE",
            "x_1",
            "failed to connect to 192.0.2.7: no such database x_1 (SQLSTATE)",
            Confirmed,
        ),
        ("MODE", "fast", OUTSIDE, External),
        ("MODE", "fast", "cannot connect to db.example.com in MODE fast", External),
        ("MODE", "fast", "lost the connection", Unknown),
        ("DB", "192.0.2.7:5432", OUTSIDE, Confirmed),
        ("LEVEL", "debug", "open /data/db: permission denied", Unknown),
        ("HOME", "/srv", "open /data/db: permission denied", Likely),
    ] {
        let mut shop = Shop::new();
        shop.set("cm/settings", &format!("/data/{name}"), value);
        shop.restart();
        shop.crash();
        let answer = shop.why_with_output("deploy/web", output);
        assert_eq!(answer.verdict, expected, "{name}={value}: {output}");
        assert_eq!(answer.alternatives.is_empty(), matches!(expected, Confirmed | External));
        assert_eq!(answer.suspects[0].confirmed, expected == Confirmed);
    }
}

#[test]
fn of_two_settings_the_one_that_the_error_is_about_is_likely() {
    for (name, output, expected) in [
        ("DB_NAME", "fatal: could not open the database", Verdict::Likely),
        ("API_TOKEN", "error: 401 Unauthorized", Verdict::Likely),
        ("API_TOKEN", "fatal: could not open the database", Verdict::Tie),
        ("DB_NAME", "panic: index out of range", Verdict::Tie),
    ] {
        let mut shop = Shop::new();
        let edit = shop.set("cm/settings", &format!("/data/{name}"), "b");
        shop.set("cm/settings", "/data/GREETING", "hello");
        shop.restart();
        shop.crash();
        let answer = shop.why_with_output("deploy/web", output);
        assert_eq!(answer.verdict, expected, "{name}: {output}");
        assert!(expected == Verdict::Tie || answer.suspects[0].change.revision == edit);
    }
}

#[test]
fn the_first_line_has_the_symptom_and_the_cause() {
    let mut shop = Shop::new();
    shop.set("cm/settings", "/data/MODE", "fast");
    shop.restart();
    shop.crash();
    assert_eq!(
        shop.why_with_output("svc/web", "bad MODE").headline,
        "deployment/web crashes, because bob changed MODE in configmap/settings."
    );
}

#[test]
fn an_input_that_has_worked_is_not_proved_by_its_name() {
    let mut shop = Shop::new();
    shop.set("deploy/web", &format!("{CONTAINER}/env"), json!([{"name": "TOKEN", "value": "b"}]));
    shop.cluster.advance(HOUR);
    shop.crash();
    let answer = shop.why_with_output("deploy/web", "fatal: TOKEN has expired");
    assert_eq!((answer.verdict, evidence(&answer)), (Verdict::Unknown, vec!["run_worked_with_it"]));
}

#[test]
fn a_repeated_mistake_is_blamed_on_its_second_author() {
    let mut shop = Shop::new();
    shop.cluster.set_pods_start(false);
    let field = format!("{CONTAINER}/args");
    for _ in 0..2 {
        let edit = shop.set("deploy/web", &field, json!(["--turbo"]));
        shop.crash();
        let answer = shop.why_with_output("deploy/web", "unknown flag --turbo");
        assert_eq!(
            (answer.verdict, answer.suspects[0].change.revision),
            (Verdict::Confirmed, edit)
        );
        shop.cluster.edit("bob", "helm", &shop.key("deploy/web"), |web| {
            api::unstructured::unset(
                &mut web["spec"]["template"]["spec"]["containers"][0],
                &["args"],
            );
        });
        shop.cluster.advance(HOUR);
    }
}

#[test]
fn only_a_clearly_lower_limit_is_proved_by_a_kill() {
    for (limit, expected) in [("16Mi", Verdict::Confirmed), ("60Mi", Verdict::Likely)] {
        let mut shop = Shop::new();
        let field = format!("{CONTAINER}/resources/limits/memory");
        shop.set("deploy/web", &field, "64Mi");
        shop.cluster.advance(HOUR);
        shop.cluster.set_pods_start(false);
        shop.set("deploy/web", &field, limit);
        shop.crash();
        shop.cluster.overwrite("system:node:n1", "", &shop.newest_pod(), |pod| {
            let container = &mut pod["status"]["containerStatuses"][0];
            container["lastState"]["terminated"]["reason"] = "OOMKilled".into();
        });
        let answer = shop.why("deploy/web");
        assert_eq!(answer.verdict, expected);
        super::assert_finds(&answer, &format!("runs out of memory at its limit of {limit}"));
    }
}

#[test]
fn a_release_is_innocent_while_its_registry_is_down() {
    for (image, error, expected) in [
        ("web:2", "manifest unknown", Verdict::Confirmed),
        ("other.example/web:2", "connection refused", Verdict::Confirmed),
        ("web:2", "connection refused", Verdict::External),
        ("web:2", "429 Too Many Requests", Verdict::External),
    ] {
        let mut shop = Shop::new();
        shop.cluster.set_pods_start(false);
        shop.set("deploy/web", &format!("{CONTAINER}/image"), image);
        shop.wait("ErrImagePull", &format!("cannot pull {image}: {error}"));
        assert_eq!(shop.why("deploy/web").verdict, expected, "{image}: {error}");
    }
}

#[test]
fn a_stopped_dependency_is_proved_only_by_an_error_that_names_it() {
    let mut shop = Shop::new();
    shop.set("deploy/db", "/spec/replicas", 0);
    shop.crash();
    let verdict = |shop: &Shop, output| shop.why_with_output("deploy/web", output).verdict;
    assert_eq!(verdict(&shop, "cannot reach db:80"), Verdict::Confirmed);
    assert_eq!(verdict(&shop, "panic: index out of range"), Verdict::Likely);
    assert_eq!(verdict(&shop, "cannot reach db:80\nfatal: no licence"), Verdict::Likely);
    assert_eq!(verdict(&shop, OUTSIDE), Verdict::External);

    // New pods work without the dependency, although they complain.
    shop.set("deploy/web", "/spec/template/metadata/annotations/restart", "1");
    shop.cluster.advance(HOUR);
    shop.crash();
    assert_eq!(verdict(&shop, "cannot reach db:80"), Verdict::Unknown);
}

#[test]
fn a_lost_right_is_proved_only_by_a_refusal_of_its_resource() {
    let mut shop = Shop::new();
    shop.delete("rolebinding/reads");
    shop.crash();
    let verdict = |output| shop.why_with_output("deploy/web", output).verdict;
    assert_eq!(verdict(r#"pods "a" is forbidden"#), Verdict::Confirmed);
    assert_eq!(verdict("the bank answers 403 Forbidden"), Verdict::Likely);
}

#[test]
fn a_scaling_is_innocent_if_its_pods_would_fit_a_lost_node() {
    let mut shop = Shop::new();
    shop.create("system:node:n3", objects::node("n3"));
    shop.lose_node("n3");
    shop.set("deploy/web", "/spec/replicas", 10);
    let answer = shop.why("deploy/web");
    assert_eq!((answer.verdict, evidence(&answer)), (Verdict::External, vec!["node_is_lost"]));
    assert!(answer.scheduling.expect("nodes").placement.remedies.is_empty());
}

#[test]
fn a_job_that_has_used_the_same_database_is_a_suspect_without_an_undo() {
    let mut shop = Shop::new();
    let container = json!({"name": "c", "image": "migrate:2", "args": ["db:80"]});
    let template = json!({"spec": {"restartPolicy": "Never", "containers": [container]}});
    shop.create(
        "bob",
        object("batch/v1", "Job", "migrate", json!({"spec": {"template": template}})),
    );
    shop.crash();
    let answer = shop.why_with_output("deploy/web", "error: no column price");
    assert_eq!(
        (answer.verdict, &*answer.suspects[0].change.object),
        (Verdict::Likely, "job/migrate")
    );
    assert!(answer.repair.expect("advice").commands.is_empty());
}

#[test]
fn a_probe_that_has_killed_each_reported_run_explains_any_exit_code() {
    for (kills, end) in [(5, "is stopped by its probe"), (1, "exits with 1")] {
        let mut shop = Shop::new();
        let long_ago = shop.cluster.now();
        shop.cluster.advance(Duration::from_secs(60));
        shop.cluster.set_pods_start(false);
        shop.restart();
        shop.crash();
        let key = shop.newest_pod();
        let uid = shop.cluster.past().present.get_key(&key).expect("it exists").uid.to_string();
        let about = json!({
            "kind": "Pod", "namespace": "shop", "name": &*key.name, "uid": uid,
            "fieldPath": "spec.containers{web}",
        });
        for (r#type, reason, count, message) in [
            ("Normal", "Started", 6, "Started container web"),
            ("Normal", "Killing", kills, "Container web failed liveness probe, will be restarted"),
            ("Warning", "Unhealthy", kills, "Liveness probe failed: connection refused"),
        ] {
            // The node's limit has dropped the Events that followed the last start.
            let last = if reason == "Started" { shop.cluster.now() } else { long_ago };
            let name = format!("{}.{}", key.name, reason.to_lowercase());
            let event = json!({
                "apiVersion": "v1", "kind": "Event",
                "metadata": {"namespace": "shop", "name": name},
                "involvedObject": about, "type": r#type, "reason": reason, "message": message,
                "count": count, "lastTimestamp": last.rfc3339(),
            });
            let write = api::writes::create("events", &event).expect("the object is valid");
            shop.cluster.write("system:node:n1", "", vec![write]);
        }
        let answer = shop.why("deploy/web");
        assert!(answer.findings.iter().any(|finding| finding.text.contains(end)), "{end}");
    }
}
