//! Legacy and aggregated discovery, compared with Kubernetes' resource table; and the OpenAPI
//! endpoints.

use crate::serve;
use crate::serve::{ask, ask_as, standalone};
use apiserver::server::ApiServer;
use serde_json::{Value, json};
use std::assert_matches;
use std::collections::BTreeMap;

const VERBS: &str = "create,delete,deletecollection,get,list,patch,update,watch";

/// The expected legacy discovery entry of each resource and subresource, by group version and name.
fn expected_resources() -> BTreeMap<(String, String), Value> {
    let mut found = BTreeMap::new();
    let mut at = (String::new(), String::new(), false);
    let list =
        |text: &str| Value::from(text.split(',').filter(|word| *word != "-").collect::<Vec<_>>());
    for line in
        include_str!("discovery/resources.txt").lines().filter(|line| !line.starts_with('#'))
    {
        let words: Vec<&str> = line.split_whitespace().collect();
        if line.starts_with(' ') {
            let mut entry = json!({
                "name": format!("{}/{}", at.1, words[0]), "singularName": "", "namespaced": at.2,
                "kind": words[2], "verbs": list(words[3]),
            });
            if words[1] != at.0 {
                let (group, version) = words[1].split_once('/').unwrap_or(("", words[1]));
                entry["group"] = group.into();
                entry["version"] = version.into();
            }
            found.insert((at.0.clone(), format!("{}/{}", at.1, words[0])), entry);
            continue;
        }
        at = (words[0].to_owned(), words[1].to_owned(), words[4] == "Namespaced");
        let verbs = if words[5] == "*" { VERBS } else { words[5] };
        let mut entry = json!({
            "name": words[1], "singularName": words[3], "namespaced": at.2, "kind": words[2],
            "verbs": list(verbs),
        });
        for (field, text) in [("shortNames", words[6]), ("categories", words[7])] {
            if text != "-" {
                entry[field] = list(text);
            }
        }
        found.insert((at.0.clone(), at.1.clone()), entry);
    }
    found
}

async fn get(server: &ApiServer, path: &str, accept: &str) -> serve::Reply {
    ask(server, "GET", path, &[&format!("Accept: {accept}")], "").await
}

fn list(value: &Value) -> &Vec<Value> {
    value.as_array().expect("a list")
}

/// Storage version hashes as kube-apiserver reports them.
const HASHES: [(&str, &str, &str); 7] = [
    ("v1", "configmaps", "qFsyl6wFWjQ="),
    ("v1", "endpoints", "fWeeMqaN/OA="),
    ("v1", "pods", "xPOwRZ+Yhw8="),
    ("v1", "events", "r2yiGXH7wu8="),
    ("events.k8s.io/v1", "events", "r2yiGXH7wu8="),
    ("apps/v1", "deployments", "8aSe+NMegvE="),
    ("autoscaling/v1", "horizontalpodautoscalers", "qwQve8ut294="),
];

#[tokio::test]
async fn legacy_discovery_matches_kubernetes() {
    let server = standalone().await;
    let wanted = expected_resources();
    let mut versions: Vec<&str> = wanted.keys().map(|(version, _)| &**version).collect();
    versions.dedup();
    for version in versions {
        let root = if version.contains('/') { "/apis" } else { "/api" };
        let returned = get(&server, &format!("{root}/{version}"), "application/json").await.json();
        assert_eq!(
            (&returned["kind"], &returned["groupVersion"]),
            (&json!("APIResourceList"), &json!(version))
        );
        let names: Vec<&str> = list(&returned["resources"])
            .iter()
            .filter_map(|entry| entry["name"].as_str())
            .collect();
        assert!(names.is_sorted(), "{names:?}");
        let ours: BTreeMap<&str, &Value> = list(&returned["resources"])
            .iter()
            .zip(names)
            .map(|(entry, name)| (name, entry))
            .collect();
        let theirs = wanted.iter().filter(|((known, _), _)| known == version);
        for ((_, name), entry) in theirs.clone() {
            let mut here =
                (*ours.get(&**name).unwrap_or_else(|| panic!("{version} {name} is missing")))
                    .clone();
            let hash = here.as_object_mut().and_then(|here| here.remove("storageVersionHash"));
            let stored = list(&entry["verbs"]).len() >= 7 && !name.contains('/');
            assert_eq!(hash.is_some(), stored, "{version} {name}: {hash:?}");
            if let Some((.., known)) =
                HASHES.iter().find(|(of, named, _)| *of == version && *named == name)
            {
                assert_eq!(hash, Some(json!(known)), "{version} {name}");
            }
            assert_eq!(&here, entry, "{version}");
        }
        assert_eq!(ours.len(), theirs.count(), "{version}");
    }
}

#[tokio::test]
async fn aggregated_discovery_matches_legacy_discovery() {
    let server = standalone().await;
    for form in ["v2", "v2beta1"] {
        let accept = format!(
            "application/json;g=apidiscovery.k8s.io;v={form};as=APIGroupDiscoveryList,\
             application/json"
        );
        let mut returned = BTreeMap::new();
        let mut groups = Vec::new();
        for path in ["/api", "/apis"] {
            let reply = get(&server, path, &accept).await;
            assert_eq!(reply.headers["cache-control"], "public");
            assert_eq!(reply.headers["vary"], "Accept");
            let tag = reply.headers["etag"].to_str().expect("text").to_owned();
            let again = ask(
                &server,
                "GET",
                path,
                &[&format!("Accept: {accept}"), &format!("If-None-Match: {tag}")],
                "",
            )
            .await;
            assert_eq!((again.code, again.body.len()), (304, 0));
            let value = reply.json();
            assert_eq!(value["apiVersion"], format!("apidiscovery.k8s.io/{form}"));
            for group in list(&value["items"]) {
                let name = group["metadata"]["name"].as_str().unwrap_or_default();
                groups.push(name.to_owned());
                for version in list(&group["versions"]) {
                    assert_eq!(version["freshness"], "Current");
                    let number = version["version"].as_str().expect("a version");
                    let version_of = if name.is_empty() {
                        number.to_owned()
                    } else {
                        format!("{name}/{number}")
                    };
                    for entry in list(&version["resources"]) {
                        returned.insert(
                            (
                                version_of.clone(),
                                entry["resource"].as_str().expect("a name").to_owned(),
                            ),
                            entry.clone(),
                        );
                    }
                }
            }
        }
        assert_eq!(groups[..4], ["", "apiregistration.k8s.io", "apps", "events.k8s.io"]);
        for ((version, name), entry) in expected_resources() {
            let plural = name.split('/').next().unwrap_or_default().to_owned();
            let here = returned
                .get(&(version.clone(), plural))
                .unwrap_or_else(|| panic!("{version} {name} is missing"));
            let kind = json!({
                "group": entry.get("group").unwrap_or(&json!("")),
                "version": entry.get("version").unwrap_or(&json!("")), "kind": entry["kind"],
            });
            if let Some((_, below)) = name.split_once('/') {
                let sub = list(&here["subresources"])
                    .iter()
                    .find(|sub| sub["subresource"] == below)
                    .expect("a subresource");
                assert_eq!(
                    sub,
                    &json!({"subresource": below, "responseKind": kind, "verbs": entry["verbs"]}),
                    "{version} {name}"
                );
                continue;
            }
            let scope = if entry["namespaced"] == true { "Namespaced" } else { "Cluster" };
            assert_eq!(
                (&here["responseKind"], &here["scope"], &here["singularResource"]),
                (&kind, &json!(scope), &entry["singularName"])
            );
            for field in ["verbs", "shortNames", "categories"] {
                assert_eq!(here.get(field), entry.get(field), "{version} {name}");
            }
        }
    }
}

fn definition(property: &str) -> String {
    let schema = json!({
        "type": "object",
        "properties": {
            "spec": {
                "type": "object",
                "required": ["n", "m"],
                "properties": {
                    property: {"type": "string", "nullable": true},
                    "n": {"type": "integer", "minimum": 1.0},
                    "m": {"type": "string", "nullable": true},
                    "any": {
                        "type": "object", "x-kubernetes-preserve-unknown-fields": true,
                        "properties": {"a": {"type": "string"}},
                    },
                    "list": {
                        "type": "array", "x-kubernetes-list-type": "map",
                        "x-kubernetes-list-map-keys": ["k"],
                        "items": {
                            "type": "object",
                            "required": ["k"],
                            "properties": {
                                "k": {"type": "string", "enum": ["a", "b"], "default": "a"}
                            },
                        },
                    },
                    "port": {
                        "x-kubernetes-int-or-string": true,
                        "anyOf": [{"type": "integer"}, {"type": "string"}],
                    },
                    "pod": {
                        "type": "object", "x-kubernetes-embedded-resource": true,
                        "x-kubernetes-preserve-unknown-fields": true,
                    },
                },
            }
        },
    });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "widgets.example.com"},
        "spec": {
            "group": "example.com", "scope": "Namespaced",
            "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{
                "name": "v1", "served": true, "storage": true,
                "schema": {"openAPIV3Schema": schema},
                "subresources": {"status": {}},
            }],
        },
    })
    .to_string()
}

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

#[tokio::test]
async fn openapi_v2_has_custom_kinds_while_they_are_defined() {
    let server = standalone().await;
    let before = get(&server, "/openapi/v2", "application/json").await;
    let tag = before.headers["etag"].to_str().expect("text").to_owned();
    let same = ask(&server, "GET", "/openapi/v2", &[&format!("If-None-Match: {tag}")], "").await;
    assert_eq!((before.code, same.code), (200, 304));
    assert_eq!(ask(&server, "POST", DEFINITIONS, &[], definition("p")).await.code, 201);
    let after = ask(&server, "GET", "/openapi/v2", &[&format!("If-None-Match: {tag}")], "").await;
    assert_eq!(
        (after.code, &after.headers["content-type"]),
        (200, &"application/json".parse().expect("a value"))
    );
    let after = after.json();
    let widget = &after["definitions"]["com.example.v1.Widget"];
    assert_eq!(
        widget["x-kubernetes-group-version-kind"],
        json!([{"group": "example.com", "version": "v1", "kind": "Widget"}])
    );
    assert_eq!(
        widget["properties"]["metadata"]["$ref"],
        "#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"
    );
    let spec = &widget["properties"]["spec"];
    assert_eq!(spec["required"], json!(["n"]), "what may be null is not required");
    assert_eq!(spec["properties"]["p"], json!({}), "a nullable field has no type");
    assert_eq!(spec["properties"]["any"], json!({"x-kubernetes-preserve-unknown-fields": true}));
    assert_eq!(spec["properties"]["port"], json!({"x-kubernetes-int-or-string": true}));
    assert_eq!(spec["properties"]["list"]["x-kubernetes-list-map-keys"], json!(["k"]));
    assert_eq!(
        spec["properties"]["list"]["items"]["properties"]["k"],
        json!({"type": "string", "enum": ["a", "b"], "default": "a"})
    );
    let path =
        &after["paths"]["/apis/example.com/v1/namespaces/{namespace}/widgets/{name}"]["patch"];
    assert_eq!(path["operationId"], "patchExampleComV1NamespacedWidget");
    assert!(!list(&path["consumes"]).contains(&json!("application/strategic-merge-patch+json")));
    let merge = ["Content-Type: application/merge-patch+json"];
    let open = concat!(
        r#"{"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": "#,
        r#"{"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": "#,
        r#"true}}}]}}"#,
    );
    let one = format!("{DEFINITIONS}/widgets.example.com");
    assert_eq!(ask(&server, "PATCH", &one, &merge, open).await.code, 200);
    let open = get(&server, "/openapi/v2", "*/*").await.json();
    let mut widget = open["definitions"]["com.example.v1.Widget"].clone();
    widget["x-kubernetes-group-version-kind"].take();
    assert_eq!(widget, json!({"type": "object", "x-kubernetes-group-version-kind": null}));
    assert_eq!(get(&server, "/openapi/v2", "text/html").await.code, 406);
    let nobody = ask_as(&server, None, "GET", "/openapi/v2", &[], "").await;
    assert_matches!(nobody.code, 401 | 403, "{}", nobody.code);
}

#[tokio::test]
async fn openapi_v3_is_cached_by_its_hash() {
    let server = standalone().await;
    let index = get(&server, "/openapi/v3", "application/json").await.json();
    let url =
        index["paths"]["apis/apps/v1"]["serverRelativeURL"].as_str().expect("served").to_owned();
    let reply = get(&server, &url, "application/json").await;
    assert_eq!(
        (reply.code, &reply.headers["cache-control"]),
        (200, &"public, immutable".parse().expect("a value"))
    );
    assert!(reply.headers["expires"].to_str().expect("text").ends_with("GMT"));
    let tag = reply.headers["etag"].to_str().expect("text").trim_matches('"').to_owned();
    assert!(url.ends_with(&tag), "{url} {tag}");
    let old = get(&server, "/openapi/v3/apis/apps/v1?hash=0", "application/json").await;
    assert_eq!((old.code, old.headers["location"].to_str().expect("text")), (301, &*url));
    let plain = get(&server, "/openapi/v3/apis/apps/v1", "application/json").await;
    assert_eq!((plain.code, plain.headers.get("expires")), (200, None));
    assert_eq!(get(&server, "/openapi/v3/apis/nope/v1", "application/json").await.code, 404);
    // OpenAPI v3 is not served as protobuf; a client that also accepts JSON gets JSON.
    for form in ["spec.v3.v1.0", "spec.v3@v1.0"] {
        let protobuf = format!("application/com.github.proto-openapi.{form}+protobuf");
        assert_eq!(get(&server, "/openapi/v3/apis/apps/v1", &protobuf).await.code, 406);
        let either =
            get(&server, "/openapi/v3/apis/apps/v1", &format!("{protobuf},application/json")).await;
        assert_eq!(
            (either.code, &either.headers["content-type"]),
            (200, &plain.headers["content-type"])
        );
        assert_eq!(either.json()["openapi"], "3.0.0");
    }
    assert_eq!(ask(&server, "POST", DEFINITIONS, &[], definition("p")).await.code, 201);
    let index = get(&server, "/openapi/v3", "application/json").await.json();
    let widgets = index["paths"]["apis/example.com/v1"]["serverRelativeURL"]
        .as_str()
        .expect("served")
        .to_owned();
    let document = get(&server, &widgets, "application/json").await.json();
    let widget = &document["components"]["schemas"]["com.example.v1.Widget"];
    let spec = &widget["properties"]["spec"]["properties"];
    assert_eq!(spec["p"]["nullable"], true);
    assert_eq!(spec["pod"]["required"], json!(["kind", "apiVersion"]));
    assert_eq!(
        spec["pod"]["properties"]["metadata"]["allOf"][0]["$ref"],
        "#/components/schemas/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"
    );
}

#[test]
fn discovery_has_the_address_of_the_member() {
    let known = apiserver::discovery::core_versions("10.0.0.1:6443");
    let want = serde_json::json!([{"clientCIDR": "0.0.0.0/0", "serverAddress": "10.0.0.1:6443"}]);
    assert_eq!(known["serverAddressByClientCIDRs"], want);
    assert_eq!(
        apiserver::discovery::core_versions("")["serverAddressByClientCIDRs"],
        serde_json::json!([])
    );
}

#[test]
fn openapi_is_not_built_on_the_threads_that_serve_requests() {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().max_blocking_threads(1).build().expect("a runtime").block_on(async {
        let server = standalone().await;
        for path in ["/openapi/v2", "/openapi/v3", "/openapi/v3/api/v1"] {
            let (release, held) = std::sync::mpsc::channel::<()>();
            let _busy = rt::blocking("the only other thread", move || held.recv());
            let mut request = Box::pin(ask(&server, "GET", path, &[], ""));
            let early = rt::timeout(std::time::Duration::from_millis(100), &mut request).await;
            assert!(early.is_none(), "{path}");
            drop(release);
            assert_eq!(request.await.code, 200);
        }
    });
}
