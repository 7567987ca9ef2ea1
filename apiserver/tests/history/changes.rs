//! The kinds that say what changed tell nobody what they may not read today.
use super::{HOUR, MAPS, MERGE, RBAC, SECRETS, bind, by, get, made, now, revision, with_roles};
use crate::serve::ask;
use crate::serve::clock::with_clock;
use apiserver::server::ApiServer;
use serde_json::{Value, json};
use std::assert_matches;

const HISTORY: &str = "/apis/history.rutter.dev/v1";
const IN_A: &str = "/apis/history.rutter.dev/v1/namespaces/a";

/// All answers that `user` gets about the namespace `a`, about `object`, and about one revision.
async fn answers(api: &ApiServer, user: &str, object: &str, revision: u64) -> String {
    let mut paths = vec![format!("changes/{revision}"), format!("versions/{revision}")];
    for plural in ["changes", "versions", "differences", "blames"] {
        for terms in ["", ",all=true", ",deleted=true", &format!(",all=true,object={object}")] {
            paths.push(format!("{plural}?fieldSelector=since=1{terms}"));
        }
        paths.push(format!("{plural}?fieldSelector=since={revision},all=true"));
    }
    let mut text = String::new();
    for path in paths {
        let reply = get(api, user, &format!("{IN_A}/{path}")).await;
        assert_matches!(reply.code, 200 | 400 | 404, "{path}: {}", reply.body);
        text += &reply.body;
    }
    text
}

#[tokio::test]
async fn the_lists_need_the_rights_of_a_namespace() {
    let api = with_roles().await;
    for plural in ["changes", "versions", "differences", "blames", "timelines"] {
        for (user, prefix, code) in [
            ("admin", IN_A, 200),
            ("edit", IN_A, 200),
            ("view", IN_A, 403),
            ("admin", HISTORY, 403),
            ("admin", &format!("{HISTORY}/namespaces/default"), 403),
            ("root", HISTORY, 200),
        ] {
            let reply = get(&api, user, &format!("{prefix}/{plural}")).await;
            assert_eq!(reply.code, code, "{user} {prefix} {plural}: {}", reply.body);
        }
    }
    let table = "Accept: application/json;as=Table;v=v1;g=meta.k8s.io";
    let minutes = ask(&api, "GET", &format!("{IN_A}/timelines"), &[table], "").await.json();
    assert_eq!(minutes["columnDefinitions"][2]["name"], "Clients");
    for query in ["fieldSelector=a=b", "fieldSelector=by!=a", "fieldSelector=field=[", "continue=x"]
    {
        assert_eq!(
            get(&api, "edit", &format!("{IN_A}/changes?{query}")).await.code,
            400,
            "{query}"
        );
    }
}

#[tokio::test]
async fn only_objects_that_the_user_may_read_today_appear() {
    let api = with_roles().await;
    let rule = |verb: &str, group: &str, resource: &str, names: &[&str]| {
        json!({
            "verbs": [verb], "apiGroups": [group], "resources": [resource], "resourceNames": names,
        })
    };
    let rules = [
        rule("*", "history.rutter.dev", "*", &[]),
        rule("get", "", "configmaps", &["public"]),
        // This allows reading a Secret whose name the user knows, and not finding one.
        rule("get", "", "secrets", &[]),
        rule("list", "", "serviceaccounts", &[]),
    ];
    let role = json!({"metadata": {"name": "narrow"}, "rules": rules});
    made(&api, &format!("{RBAC}/clusterroles"), role).await;
    bind(&api, "a", "narrow").await;
    let named = |name| json!({"metadata": {"name": name}});
    made(&api, MAPS, named("public")).await;
    made(&api, SECRETS, named("unlisted")).await;
    made(&api, "/api/v1/namespaces/a/serviceaccounts", named("listed")).await;
    made(&api, "/api/v1/namespaces/default/configmaps", named("foreign")).await;
    let hidden = revision(&by(&api, "edit", "POST", MAPS, &named("private")).await.json());
    assert_eq!(
        by(&api, "edit", "DELETE", &format!("{MAPS}/private"), &Value::Null).await.code,
        200
    );

    let seen = answers(&api, "narrow", "cm/privat", hidden).await;
    assert!(seen.contains("configmap/public") && seen.contains("serviceaccount/listed"));
    for word in ["private", "\"edit\"", "foreign", "rolebinding", "unlisted"] {
        assert!(!seen.contains(word), "{word}: {seen}");
    }
    assert!(answers(&api, "admin", "cm/privat", hidden).await.contains("is configmap/private"));

    let path = format!("{IN_A}/timelines?fieldSelector=since={}", hidden - 1);
    assert!(get(&api, "admin", &path).await.json()["items"][0].is_object());
    assert!(get(&api, "narrow", &path).await.json()["items"][0].is_null());

    // A forbidden object cannot be told from one that never existed.
    let mut errors = Vec::new();
    for name in ["private", "foreign", "nothing"] {
        let path = format!("{IN_A}/changes?fieldSelector=object=cm/{name}");
        errors.push(get(&api, "narrow", &path).await.body.replace(name, "NAME"));
    }
    assert!(errors.iter().all(|error| *error == errors[2]), "{errors:#?}");
}

#[tokio::test]
async fn under_asof_the_history_ends_at_the_moment() {
    let api = with_roles().await;
    let then = revision(&made(&api, MAPS, json!({"metadata": {"name": "earlier"}})).await);
    let later = revision(&made(&api, MAPS, json!({"metadata": {"name": "later"}})).await);

    for (path, code) in [
        ("changes".to_owned(), 200),
        ("changes?fieldSelector=until=-0s".to_owned(), 200),
        (format!("changes?fieldSelector=until={later}"), 400),
        (format!("differences?fieldSelector=since={},until=-0s", then - 1), 200),
        (format!("versions/{then}"), 200),
        (format!("versions/{later}"), 404),
        (format!("traces/{later}"), 404),
        (format!("moments/{later}"), 400),
    ] {
        let reply = get(&api, "edit", &format!("/asof/{then}{IN_A}/{path}")).await;
        assert_eq!(reply.code, code, "{path}: {}", reply.body);
        assert!(!reply.body.contains("configmap/later"), "{path}: {}", reply.body);
        assert!(code != 200 || reply.body.contains("configmap/earlier"), "{path}: {}", reply.body);
    }
    let moment = get(&api, "edit", &format!("/asof/{then}{IN_A}/moments/-0s")).await;
    assert_eq!(revision(&moment.json()), then);
}

#[tokio::test]
async fn a_secret_shows_only_which_keys_changed() {
    let api = with_roles().await;
    let secret = |value: &str| {
        let annotations = json!({super::LAST_APPLIED: value, "copy": value});
        let data = json!({"password": value, "user": "c2FtZQ=="});
        json!({"metadata": {"name": "db", "annotations": annotations}, "data": data})
    };
    let first = revision(&made(&api, SECRETS, secret("b2xkb2xk")).await);
    let patch = secret("bmV3bmV3").to_string();
    assert_eq!(ask(&api, "PATCH", &format!("{SECRETS}/db"), &[MERGE], patch).await.code, 200);

    let seen = answers(&api, "root", "secret/db", first).await;
    assert!(seen.contains("data.password: changed") && !seen.contains("data.user:"), "{seen}");
    assert!(seen.contains("user: (hidden)"), "{seen}");
    for value in ["b2xkb2xk", "bmV3bmV3", "c2FtZQ"] {
        assert!(!seen.contains(value), "{value}: {seen}");
    }
}

/// While the clock is behind the log, all objects have the same creation time.
#[test]
fn an_earlier_namespace_stays_hidden_after_the_clock_is_set_back() {
    with_clock(|clock| async move {
        let api = with_roles().await;
        clock.set_back(HOUR);
        let earlier = revision(&made(&api, MAPS, json!({"metadata": {"name": "earlier"}})).await);
        let namespace = "/api/v1/namespaces/a";
        for path in [&format!("{MAPS}/earlier"), namespace] {
            assert_eq!(ask(&api, "DELETE", path, &[], "").await.code, 200);
        }
        let finalized = json!({"metadata": {"name": "a"}, "spec": {"finalizers": []}}).to_string();
        ask(&api, "PUT", &format!("{namespace}/finalize"), &[], finalized).await;
        ask(&api, "DELETE", namespace, &[], "").await;

        // The bindings remain, because no controller runs here.
        let deleted = now(&api).await;
        made(&api, "/api/v1/namespaces", json!({"metadata": {"name": "a"}})).await;
        made(&api, MAPS, json!({"metadata": {"name": "later"}})).await;
        ask(&api, "DELETE", &format!("{MAPS}/later"), &[], "").await;
        let labels = json!({"metadata": {"labels": {"a": "b"}}}).to_string();
        assert_eq!(ask(&api, "PATCH", namespace, &[MERGE], labels).await.code, 200);

        let seen = answers(&api, "admin", "cm/earlie", earlier).await;
        assert!(seen.contains("configmap/later") && !seen.contains("earlier"), "{seen}");
        assert!(answers(&api, "root", "cm/earlie", earlier).await.contains("configmap/earlier"));
        made(&api, MAPS, json!({"metadata": {"name": "earlier", "labels": {"a": "b"}}})).await;
        let path = format!("{IN_A}/differences?labelSelector=!a&fieldSelector=since={earlier}");
        assert!(!get(&api, "admin", &path).await.body.contains("earlier"));
        let watch = format!("{MAPS}?watch=1&timeoutSeconds=1&resourceVersion={earlier}");
        let events = get(&api, "admin", &watch).await.body;
        assert!(events.contains("\"ERROR\"") && !events.contains("earlier"), "{events}");
        let path = format!("{IN_A}/timelines?fieldSelector=since={earlier},until={deleted}");
        assert!(get(&api, "root", &path).await.json()["items"][0].is_object());
        assert!(get(&api, "admin", &path).await.json()["items"][0].is_null());
    });
}
