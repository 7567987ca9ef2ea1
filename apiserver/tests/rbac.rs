//! RBAC through the API: roles, escalation, impersonation and access reviews.

use crate::serve::{Reply, ask, ask_as, standalone};
use api::user::UserInfo;
use apiserver::server::ApiServer;
use serde_json::{Value, json};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const REVIEWS: &str = "/apis/authorization.k8s.io/v1";
const JSON: [&str; 1] = ["Content-Type: application/json"];
const MERGE: [&str; 1] = ["Content-Type: application/merge-patch+json"];

async fn admin(server: &ApiServer, method: &str, path: &str, body: Value) -> Reply {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    ask(server, method, path, &JSON, body).await
}

async fn by(server: &ApiServer, who: &UserInfo, method: &str, path: &str, body: Value) -> Reply {
    let headers = if method == "PATCH" { MERGE } else { JSON };
    let body = if body.is_null() { String::new() } else { body.to_string() };
    ask_as(server, Some(who.clone()), method, path, &headers, body).await
}

fn user(name: &str) -> UserInfo {
    UserInfo::new(name, &[])
}

fn message(reply: &Reply) -> String {
    reply.json()["message"].as_str().unwrap_or_default().to_owned()
}

fn role(name: &str, rules: Value) -> Value {
    json!({"metadata": {"name": name}, "rules": rules})
}

fn binding(name: &str, role: (&str, &str), subject: Value) -> Value {
    let role = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": role.0, "name": role.1});
    json!({"metadata": {"name": name}, "roleRef": role, "subjects": [subject]})
}

fn subject(user: &str) -> Value {
    json!({"kind": "User", "name": user, "apiGroup": "rbac.authorization.k8s.io"})
}

async fn made(server: &ApiServer, path: &str, body: Value) -> Value {
    let reply = admin(server, "POST", path, body).await;
    assert_eq!(reply.code, 201, "{path}: {}", reply.body);
    reply.json()
}

/// A namespace `a` in which `ann` may edit.
async fn with_editor() -> ApiServer {
    let server = standalone().await;
    for namespace in ["a", "b"] {
        made(&server, "/api/v1/namespaces", json!({"metadata": {"name": namespace}})).await;
    }
    let editor = binding("editors", ("ClusterRole", "edit"), subject("ann"));
    made(&server, &format!("{RBAC}/namespaces/a/rolebindings"), editor).await;
    server
}

#[tokio::test]
async fn an_editor_of_one_namespace_edits_there_and_nowhere_else() {
    let server = with_editor().await;
    let ann = user("ann");
    let deployment = json!({
        "metadata": {"name": "d"},
        "spec": {
            "selector": {"matchLabels": {"x": "y"}},
            "template": {
                "metadata": {"labels": {"x": "y"}},
                "spec": {"containers": [{"name": "c", "image": "i"}]},
            },
        },
    });
    let secret = json!({"metadata": {"name": "s"}, "stringData": {"k": "v"}});
    let event = json!({
        "metadata": {"name": "e"},
        "involvedObject": {"kind": "Pod", "namespace": "a", "name": "p"},
        "reason": "r", "message": "m",
    });
    let none = Value::Null;
    let scale = json!({"spec": {"replicas": 3}});
    let table = [
        ("GET", "/api", none.clone(), 200),
        ("GET", "/apis", none.clone(), 200),
        ("GET", "/openapi/v3", none.clone(), 200),
        ("GET", "/version", none.clone(), 200),
        ("GET", "/api/v1/namespaces/a", none.clone(), 200),
        ("POST", "/apis/apps/v1/namespaces/a/deployments", deployment.clone(), 201),
        (
            "PATCH",
            "/apis/apps/v1/namespaces/a/deployments/d",
            json!({"metadata": {"labels": {"l": "1"}}}),
            200,
        ),
        ("PATCH", "/apis/apps/v1/namespaces/a/deployments/d/scale", scale.clone(), 200),
        (
            "GET",
            "/apis/apps/v1/namespaces/a/deployments?watch=1&timeoutSeconds=1",
            none.clone(),
            200,
        ),
        ("POST", "/api/v1/namespaces/a/secrets", secret.clone(), 201),
        ("GET", "/api/v1/namespaces/a/secrets/s", none.clone(), 200),
        ("POST", "/api/v1/namespaces/a/events", event, 201),
        ("DELETE", "/apis/apps/v1/namespaces/a/deployments/d", none.clone(), 200),
        ("GET", "/api/v1/namespaces/a/resourcequotas", none.clone(), 200),
        // Requests that an editor may not make at all, or not in other namespaces.
        ("POST", "/api/v1/namespaces/a/resourcequotas", json!({"metadata": {"name": "q"}}), 403),
        ("PATCH", "/api/v1/namespaces/a/pods/p/status", json!({}), 403),
        (
            "POST",
            "/apis/rbac.authorization.k8s.io/v1/namespaces/a/roles",
            role("r", json!([])),
            403,
        ),
        ("GET", "/apis/rbac.authorization.k8s.io/v1/namespaces/a/rolebindings", none.clone(), 403),
        ("GET", "/api/v1/namespaces", none.clone(), 403),
        ("GET", "/api/v1/namespaces/b", none.clone(), 403),
        ("GET", "/api/v1/namespaces/b/pods", none.clone(), 403),
        ("GET", "/api/v1/pods", none.clone(), 403),
        ("POST", "/apis/apps/v1/namespaces/b/deployments", deployment, 403),
        ("GET", "/api/v1/namespaces/b/secrets", none.clone(), 403),
        ("GET", "/api/v1/nodes", none.clone(), 403),
        ("DELETE", "/api/v1/namespaces/a", none.clone(), 403),
        ("GET", "/metrics", none.clone(), 403),
        ("GET", "/", none.clone(), 403),
        ("GET", "/livez/ping", none.clone(), 200),
        ("GET", "/rutter/v1/log", none, 403),
    ];
    for (method, path, body, code) in table {
        let reply = by(&server, &ann, method, path, body).await;
        assert_eq!(reply.code, code, "{method} {path}: {}", reply.body);
    }
}

/// The server has no operations, so an authorized request gets 404.
#[tokio::test]
async fn a_backup_needs_the_right_to_all_objects_and_its_keys_need_all_rights() {
    let server = standalone().await;
    let on_all = |verbs| json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": verbs}]);
    for (name, rules, log, keys) in [
        ("monitor", json!([{"nonResourceURLs": ["*"], "verbs": ["get"]}]), 403, 403),
        ("lister", on_all(json!(["list"])), 403, 403),
        ("reader", on_all(json!(["get", "list"])), 404, 403),
        ("owner", on_all(json!(["*"])), 404, 404),
    ] {
        made(&server, &format!("{RBAC}/clusterroles"), role(name, rules)).await;
        let bound = binding(name, ("ClusterRole", name), subject(name));
        made(&server, &format!("{RBAC}/clusterrolebindings"), bound).await;
        for (part, code) in [("base", log), ("entries", log), ("keys", keys), ("keys/", keys)] {
            let path = format!("/rutter/v1/backup/{part}");
            let reply = by(&server, &user(name), "GET", &path, Value::Null).await;
            assert_eq!(reply.code, code, "{name} {part}: {}", reply.body);
        }
    }
}

#[tokio::test]
async fn a_denial_names_user_verb_resource_and_namespace() {
    let server = with_editor().await;
    let ann = user("ann");
    let refused = by(&server, &ann, "GET", "/api/v1/namespaces/b/pods", Value::Null).await;
    let want = concat!(
        r#"pods is forbidden: User "ann" cannot list resource "pods" in API group "" in the "#,
        r#"namespace "b""#,
    );
    assert_eq!(message(&refused), want);
    let refused = by(&server, &ann, "GET", "/api/v1/namespaces/b", Value::Null).await;
    let want = concat!(
        r#"namespaces "b" is forbidden: User "ann" cannot get resource "namespaces" in API "#,
        r#"group "" in the namespace "b""#,
    );
    assert_eq!(message(&refused), want);
}

#[tokio::test]
async fn a_role_change_applies_to_the_next_request() {
    let server = standalone().await;
    let bob = user("bob");
    let list = "/api/v1/namespaces/default/configmaps";
    let roles = format!("{RBAC}/namespaces/default/roles");
    let bindings = format!("{RBAC}/namespaces/default/rolebindings");
    let rule = |verbs: Value, names: Value| {
        json!([{
            "verbs": verbs,
            "apiGroups": [""],
            "resources": ["configmaps"],
            "resourceNames": names,
        }])
    };
    let code = async || by(&server, &bob, "GET", list, Value::Null).await.code;
    assert_eq!(code().await, 403);
    made(&server, &bindings, binding("b", ("Role", "r"), subject("bob"))).await;
    let refused = by(&server, &bob, "GET", list, Value::Null).await;
    let want = "configmaps is forbidden: User \"bob\" cannot list resource \"configmaps\" in API \
        group \"\" in the namespace \"default\": RBAC: role.rbac.authorization.k8s.io \"r\" not \
        found";
    assert_eq!(message(&refused), want);
    made(&server, &roles, role("r", rule(json!(["list"]), json!([])))).await;
    assert_eq!(code().await, 200);
    let patch = |rules: Value| {
        ask(
            &server,
            "PATCH",
            "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles/r",
            &MERGE,
            json!({"rules": rules}).to_string(),
        )
    };
    assert_eq!(patch(rule(json!(["get", "list"]), json!(["only"]))).await.code, 200);
    assert_eq!(code().await, 403);
    let named = by(
        &server,
        &bob,
        "GET",
        &format!("{list}?fieldSelector=metadata.name%3Donly"),
        Value::Null,
    )
    .await;
    assert_eq!(named.code, 200, "a selected name is a name: {}", named.body);
    let named = by(
        &server,
        &bob,
        "GET",
        &format!("{list}?fieldSelector=metadata.name%3Dother"),
        Value::Null,
    )
    .await;
    assert_eq!(named.code, 403);
    assert_eq!(patch(rule(json!(["*"]), json!([]))).await.code, 200);
    assert_eq!(code().await, 200);
    assert_eq!(admin(&server, "DELETE", &format!("{bindings}/b"), Value::Null).await.code, 200);
    assert_eq!(code().await, 403);
}

/// As `with_editor`, and `adam` is an administrator of namespace `a`, where he created the Role
/// `own`.
async fn with_namespace_admin() -> ApiServer {
    let server = with_editor().await;
    made(
        &server,
        &format!("{RBAC}/namespaces/a/rolebindings"),
        binding("admins", ("ClusterRole", "admin"), subject("adam")),
    )
    .await;
    let pods = json!([{"verbs": ["get", "delete"], "apiGroups": [""], "resources": ["pods"]}]);
    let roles = format!("{RBAC}/namespaces/a/roles");
    assert_eq!(by(&server, &user("adam"), "POST", &roles, role("own", pods)).await.code, 201);
    server
}

#[tokio::test]
async fn a_user_cannot_grant_permissions_that_they_lack() {
    let server = with_namespace_admin().await;
    let adam = user("adam");
    let roles = format!("{RBAC}/namespaces/a/roles");
    let bindings = format!("{RBAC}/namespaces/a/rolebindings");
    let more = json!([
        {"verbs": ["get", "update"], "apiGroups": [""], "resources": ["resourcequotas", "nodes"]},
        {"verbs": ["use"], "apiGroups": ["x.io"], "resources": ["things"], "resourceNames": ["t"]},
    ]);
    let refused = by(&server, &adam, "POST", &roles, role("more", more.clone())).await;
    let want = "roles.rbac.authorization.k8s.io \"more\" is forbidden: user \"adam\" \
        (groups=[\"system:authenticated\"]) is attempting to grant RBAC permissions not currently \
        held:\n\
        {APIGroups:[\"\"], Resources:[\"nodes\"], Verbs:[\"get\" \"update\"]}\n\
        {APIGroups:[\"\"], Resources:[\"resourcequotas\"], Verbs:[\"update\"]}\n\
        {APIGroups:[\"x.io\"], Resources:[\"things\"], ResourceNames:[\"t\"], Verbs:[\"use\"]}";
    assert_eq!((refused.code, message(&refused).as_str()), (403, want));
    let own = format!("{roles}/own");
    let refused = by(&server, &adam, "PATCH", &own, json!({ "rules": more })).await;
    assert_eq!(refused.code, 403, "{}", refused.body);
    assert_eq!(
        by(&server, &adam, "PATCH", &own, json!({"metadata": {"labels": {"x": "y"}}})).await.code,
        200
    );
    let table = [
        (("Role", "own"), 201, ""),
        (("ClusterRole", "view"), 201, ""),
        (
            ("ClusterRole", "cluster-admin"),
            403,
            "is attempting to grant RBAC permissions not currently held",
        ),
        (("ClusterRole", "system:node"), 403, "is attempting to grant"),
        (("ClusterRole", "none"), 404, "clusterroles.rbac.authorization.k8s.io \"none\" not found"),
        (("Role", "none"), 404, "roles.rbac.authorization.k8s.io \"none\" not found"),
    ];
    for (at, (of, code, want)) in table.into_iter().enumerate() {
        let reply =
            by(&server, &adam, "POST", &bindings, binding(&format!("b{at}"), of, subject("eve")))
                .await;
        assert!(
            reply.code == code && message(&reply).contains(want),
            "{of:?}: {} {}",
            reply.code,
            reply.body
        );
    }
}

/// `bind` and `escalate` can be granted for specific resource names.
#[tokio::test]
async fn bind_and_escalate_allow_granting_more() {
    let server = with_namespace_admin().await;
    let adam = user("adam");
    let roles = format!("{RBAC}/namespaces/a/roles");
    let bindings = format!("{RBAC}/namespaces/a/rolebindings");
    let own = format!("{roles}/own");
    let rules = json!([
        {
            "verbs": ["bind"],
            "apiGroups": ["rbac.authorization.k8s.io"],
            "resources": ["clusterroles"],
            "resourceNames": ["cluster-admin"],
        },
        {
            "verbs": ["escalate"],
            "apiGroups": ["rbac.authorization.k8s.io"],
            "resources": ["roles"],
            "resourceNames": ["own"],
        },
    ]);
    made(&server, &roles, role("binder", rules)).await;
    made(&server, &bindings, binding("binder", ("Role", "binder"), subject("adam"))).await;
    let reply = by(
        &server,
        &adam,
        "POST",
        &bindings,
        binding("c", ("ClusterRole", "cluster-admin"), subject("eve")),
    )
    .await;
    assert_eq!(reply.code, 201, "{}", reply.body);
    let all = json!([{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}]);
    assert_eq!(by(&server, &adam, "PATCH", &own, json!({ "rules": all })).await.code, 200);
    let refused = by(&server, &adam, "POST", &roles, role("new", all)).await;
    assert_eq!(
        refused.code, 403,
        "he may escalate only that one, and is not bound to it: {}",
        refused.body
    );
}

#[tokio::test]
async fn an_aggregation_rule_needs_cluster_admin() {
    let server = standalone().await;
    let rules = json!([{
        "verbs": ["create", "update", "patch"],
        "apiGroups": ["rbac.authorization.k8s.io"],
        "resources": ["clusterroles"],
    }]);
    made(&server, &format!("{RBAC}/clusterroles"), role("writer", rules)).await;
    made(
        &server,
        &format!("{RBAC}/clusterrolebindings"),
        binding("writer", ("ClusterRole", "writer"), subject("bob")),
    )
    .await;
    made(
        &server,
        &format!("{RBAC}/clusterrolebindings"),
        binding("root", ("ClusterRole", "cluster-admin"), subject("root")),
    )
    .await;
    let mut aggregate = role("all", json!([]));
    aggregate["aggregationRule"] = json!({"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]});
    let path = format!("{RBAC}/clusterroles");
    let refused = by(&server, &user("bob"), "POST", &path, aggregate.clone()).await;
    let want = "clusterroles.rbac.authorization.k8s.io \"all\" is forbidden: must have \
        cluster-admin privileges to use an aggregationRule";
    assert_eq!((refused.code, message(&refused).as_str()), (403, want));
    assert_eq!(by(&server, &user("root"), "POST", &path, aggregate).await.code, 201);
    let refused = by(
        &server,
        &user("bob"),
        "PATCH",
        &format!("{path}/all"),
        json!({"aggregationRule": null}),
    )
    .await;
    assert_eq!((refused.code, message(&refused).as_str()), (403, want));
}

/// A server on which `bob` may impersonate some users, groups, uids and extras.
async fn with_impersonator() -> ApiServer {
    let server = standalone().await;
    let rules = json!([
        {
            "verbs": ["impersonate"],
            "apiGroups": [""],
            "resources": ["users"],
            "resourceNames": ["jane"],
        },
        {
            "verbs": ["impersonate"],
            "apiGroups": [""],
            "resources": ["groups"],
            "resourceNames": ["devs"],
        },
        {"verbs": ["impersonate"], "apiGroups": [""], "resources": ["serviceaccounts"]},
        {
            "verbs": ["impersonate"],
            "apiGroups": ["authentication.k8s.io"],
            "resources": ["uids"],
            "resourceNames": ["u1"],
        },
        {
            "verbs": ["impersonate"],
            "apiGroups": ["authentication.k8s.io"],
            "resources": ["userextras/scopes"],
            "resourceNames": ["view"],
        },
    ]);
    made(&server, &format!("{RBAC}/clusterroles"), role("actor", rules)).await;
    made(
        &server,
        &format!("{RBAC}/clusterrolebindings"),
        binding("actor", ("ClusterRole", "actor"), subject("bob")),
    )
    .await;
    server
}

#[tokio::test]
async fn each_part_of_an_impersonated_identity_is_authorized() {
    let server = with_impersonator().await;
    let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    let jane = "Impersonate-User: jane";
    let cannot = |what: &str, resource: &str, group: &str| {
        format!(
            "{what} is forbidden: User \"bob\" cannot impersonate resource \"{resource}\" in API \
             group \"{group}\" at the cluster scope"
        )
    };
    let table: Vec<(Vec<&str>, u16, Value)> = vec![
        (vec![jane], 201, json!({"username": "jane", "groups": ["system:authenticated"]})),
        (
            vec![
                jane,
                "Impersonate-Group: devs",
                "Impersonate-Uid: u1",
                "Impersonate-Extra-Scopes: view",
            ],
            201,
            json!({
                "username": "jane", "uid": "u1",
                "groups": ["devs", "system:authenticated"],
                "extra": {"scopes": ["view"]},
            }),
        ),
        (
            vec!["Impersonate-User: system:serviceaccount:default:x"],
            201,
            json!({
                "username": "system:serviceaccount:default:x",
                "groups": [
                    "system:serviceaccounts", "system:serviceaccounts:default",
                    "system:authenticated",
                ],
            }),
        ),
        (vec!["Impersonate-User: joe"], 403, cannot("users \"joe\"", "users", "").into()),
        (vec!["Impersonate-User: Jörg"], 403, cannot("users \"Jörg\"", "users", "").into()),
        (
            vec!["Impersonate-User: "],
            400,
            "the request has Impersonate- headers, but they name no user, group, uid or extra"
                .into(),
        ),
        (
            vec![jane, "Impersonate-Group: system:masters"],
            403,
            cannot("groups \"system:masters\"", "groups", "").into(),
        ),
        (
            vec![jane, "Impersonate-Uid: u2"],
            403,
            cannot("uids.authentication.k8s.io \"u2\"", "uids", "authentication.k8s.io").into(),
        ),
        (
            vec![jane, "Impersonate-Extra-Scopes: edit"],
            403,
            cannot(
                "userextras.authentication.k8s.io \"edit\"",
                "userextras/scopes",
                "authentication.k8s.io",
            )
            .into(),
        ),
    ];
    for (headers, code, want) in table {
        let all = [&headers[..], &JSON[..]].concat();
        let reply = ask_as(&server, Some(user("bob")), "POST", path, &all, "{}").await;
        let returned = if code == 201 {
            reply.json()["status"]["userInfo"].clone()
        } else {
            message(&reply).into()
        };
        assert_eq!((reply.code, returned), (code, want), "{headers:?}");
    }
    let reply =
        ask_as(&server, Some(user("eve")), "GET", "/api", &["Impersonate-User: eve"], "").await;
    assert_eq!(reply.code, 403, "impersonating oneself needs the permission too");
}

#[tokio::test]
async fn impersonating_a_group_without_a_user_is_an_error() {
    let server = with_impersonator().await;
    let reply = ask_as(
        &server,
        Some(user("bob")),
        "GET",
        "https://h:1/api?a=b&c",
        &["Impersonate-Group: devs"],
        "",
    )
    .await;
    let want = "Internal Server Error: \"/api?a=b&amp;c\": requested [{Group  devs    }] without \
        impersonating a user\n";
    assert_eq!((reply.code, reply.body.as_str()), (500, want));
    let media =
        reply.headers.get(hyper::header::CONTENT_TYPE).and_then(|media| media.to_str().ok());
    assert_eq!(media, Some("text/plain; charset=utf-8"));
}

/// Ignoring an unreadable header would run the request as the proxy or as the anonymous user.
#[tokio::test]
async fn identity_headers_must_be_readable() {
    let server = standalone().await;
    for name in [
        "impersonate-user",
        "impersonate-group",
        "impersonate-uid",
        "impersonate-extra-scopes",
        "authorization",
    ] {
        let latin = hyper::header::HeaderValue::from_bytes(b"J\xf6rg").expect("a header value");
        let (head, ()) = hyper::Request::get("/version")
            .header(name, latin)
            .body(())
            .expect("a request")
            .into_parts();
        let request = apiserver::http::request::Request {
            method: head.method,
            uri: head.uri,
            headers: head.headers,
            body: bytes::Bytes::new(),
            user: Some(user("root")),
            from: None,
        };
        assert_eq!(server.handle(request).await.code, 400, "{name}");
    }
}

#[tokio::test]
async fn access_reviews_agree_with_the_authorization_of_requests() {
    let server = with_editor().await;
    let review = |attributes: Value| json!({ "spec": attributes });
    let resource = |verb: &str, namespace: &str| {
        json!({
            "resourceAttributes": {"verb": verb, "resource": "pods", "namespace": namespace}
        })
    };
    let own = format!("{REVIEWS}/selfsubjectaccessreviews");
    let reply = by(&server, &user("ann"), "POST", &own, review(resource("delete", "a"))).await;
    let want = json!({
        "allowed": true,
        "reason": "RBAC: allowed by RoleBinding \"editors/a\" of ClusterRole \"edit\" to User \
            \"ann\"",
    });
    assert_eq!((reply.code, &reply.json()["status"]), (201, &want));
    let reply = by(&server, &user("ann"), "POST", &own, review(resource("delete", "b"))).await;
    assert_eq!(reply.json()["status"], json!({"allowed": false}));
    let path = json!({"nonResourceAttributes": {"verb": "get", "path": "/openapi/v3"}});
    let reply = by(&server, &user("ann"), "POST", &own, review(path.clone())).await;
    let want = "RBAC: allowed by ClusterRoleBinding \"system:discovery\" of ClusterRole \
        \"system:discovery\" to Group \"system:authenticated\"";
    assert_eq!(reply.json()["status"]["reason"], want);

    let of_others = format!("{REVIEWS}/subjectaccessreviews");
    assert_eq!(
        by(&server, &user("ann"), "POST", &of_others, review(resource("get", "a"))).await.code,
        403
    );
    let mut on_resource = resource("get", "a");
    on_resource["user"] = "ann".into();
    on_resource["groups"] = json!(["x"]);
    on_resource["extra"] = json!({"k": ["v"]});
    on_resource["uid"] = "u".into();
    on_resource["resourceAttributes"]["fieldSelector"] =
        json!({"requirements": [{"key": "spec.nodeName", "operator": "In", "values": ["n1"]}]});
    let reply = admin(&server, "POST", &of_others, review(on_resource.clone())).await;
    assert_eq!(
        (reply.code, &reply.json()["status"]["allowed"]),
        (201, &json!(true)),
        "{}",
        reply.body
    );
    let local = format!("{REVIEWS}/namespaces/a/localsubjectaccessreviews");
    let reviewed = admin(&server, "POST", &local, review(on_resource.clone())).await.json();
    assert_eq!(reviewed["status"]["allowed"], true);

    let mut both = resource("get", "a");
    both["nonResourceAttributes"] = path["nonResourceAttributes"].clone();
    let mut elsewhere = on_resource.clone();
    elsewhere["resourceAttributes"]["namespace"] = "b".into();
    let mut named = review(resource("get", "a"));
    named["metadata"]["name"] = "x".into();
    let exactly = "exactly one of nonResourceAttributes or resourceAttributes must be specified";
    let table = [
        (&own, review(json!({})), exactly),
        (&own, review(both), "spec.nonResourceAttributes: Invalid value: "),
        (&own, named, "metadata: Invalid value: "),
        (
            &of_others,
            review(resource("get", "a")),
            "spec.user: Invalid value: \"\": at least one of user or group must be specified",
        ),
        (&of_others, review(json!({"user": "ann"})), exactly),
        (
            &local,
            review(elsewhere),
            "spec.resourceAttributes.namespace: Invalid value: \"b\": must match \
             metadata.namespace",
        ),
    ];
    for (path, body, want) in table {
        let reply = admin(&server, "POST", path, body.clone()).await;
        assert!(
            reply.code == 422 && message(&reply).contains(want),
            "{body}: {} {}",
            reply.code,
            reply.body
        );
    }
}

#[tokio::test]
async fn rules_reviews_list_the_rules_of_bound_roles() {
    let server = with_editor().await;
    let path = format!("{REVIEWS}/selfsubjectrulesreviews");
    let reply = by(&server, &user("ann"), "POST", &path, json!({"spec": {"namespace": "a"}})).await;
    let status = reply.json()["status"].clone();
    let has = |status: &Value, verb: &str, resource: &str| {
        let lists = |rule: &Value, field: &str, text: &str| {
            rule[field].as_array().is_some_and(|list| list.iter().any(|item| item == text))
        };
        status["resourceRules"]
            .as_array()
            .expect("rules")
            .iter()
            .any(|rule| lists(rule, "verbs", verb) && lists(rule, "resources", resource))
    };
    assert!(
        has(&status, "delete", "deployments") && has(&status, "create", "selfsubjectreviews"),
        "{status}"
    );
    assert_eq!((&status["incomplete"], status.get("evaluationError")), (&json!(false), None));
    assert!(status["nonResourceRules"].to_string().contains("/openapi/*"), "{status}");
    let reply = by(&server, &user("ann"), "POST", &path, json!({"spec": {"namespace": "b"}})).await;
    assert!(!has(&reply.json()["status"], "delete", "deployments"));
    let reply = admin(&server, "POST", &path, json!({"spec": {"namespace": "b"}})).await;
    assert!(has(&reply.json()["status"], "*", "*"));
    let reply = by(&server, &user("ann"), "POST", &path, json!({"spec": {}})).await;
    assert_eq!((reply.code, message(&reply).as_str()), (400, "no namespace on request"));
    let node = UserInfo::new("system:node:n1", &["system:nodes"]);
    let reply = by(&server, &node, "POST", &path, json!({"spec": {"namespace": "b"}})).await;
    assert_eq!(reply.json()["status"]["incomplete"], true);
}

#[tokio::test]
async fn default_roles_are_created_and_reconciled() {
    let server = standalone().await;
    let count = async |resource: &str| {
        admin(&server, "GET", &format!("{RBAC}/{resource}"), Value::Null).await.json()["items"]
            .as_array()
            .map(Vec::len)
    };
    assert_eq!(
        (count("clusterroles").await, count("clusterrolebindings").await),
        (Some(72), Some(50))
    );
    assert_eq!((count("roles").await, count("rolebindings").await), (Some(7), Some(7)));
    let revision = async || {
        let list = admin(&server, "GET", "/api/v1/namespaces", Value::Null).await.json();
        list["metadata"]["resourceVersion"].clone()
    };
    let before = revision().await;
    apiserver::bootstrap::ensure_default_policy(&server).await.expect("nothing is missing");
    assert_eq!(revision().await, before);
    let path = format!("{RBAC}/clusterroles/system:kube-dns");
    assert_eq!(ask(&server, "PATCH", &path, &MERGE, r#"{"rules": []}"#).await.code, 200);
    let deleted = format!("{RBAC}/clusterrolebindings/system:discovery");
    assert_eq!(admin(&server, "DELETE", &deleted, Value::Null).await.code, 200);
    assert_eq!(by(&server, &user("bob"), "GET", "/apis", Value::Null).await.code, 403);
    apiserver::bootstrap::ensure_default_policy(&server).await.expect("what is missing is made");
    assert_eq!(by(&server, &user("bob"), "GET", "/apis", Value::Null).await.code, 200);
    let role = admin(&server, "GET", &path, Value::Null).await.json();
    assert_eq!(role["rules"].as_array().map(Vec::len), Some(4), "{role}");
}

#[tokio::test]
async fn system_masters_needs_no_roles() {
    let parts = apiserver::state::ServerConfig::new(consensus::Member::standalone());
    let server = ApiServer::new(parts);
    assert_eq!(
        admin(&server, "POST", "/api/v1/namespaces", json!({"metadata": {"name": "x"}})).await.code,
        201
    );
    assert_eq!(admin(&server, "GET", "/apis", Value::Null).await.code, 200);
    assert_eq!(by(&server, &user("bob"), "GET", "/apis", Value::Null).await.code, 403);
    assert_eq!(ask_as(&server, None, "GET", "/livez", &[], "").await.code, 200);
}
