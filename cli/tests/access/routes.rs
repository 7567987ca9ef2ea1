//! Calls each route as each kind of client, and compares the results with `routes.tsv`.
//! `UPDATE_ROUTES=1` writes the table; review each changed row.
use super::{Identity, Member};
use crate::console::Console;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const HEAD: &str = "\
# Who may call each route: g get, l list, w watch, c create or POST, u update, p patch, d delete,
# x deletecollection. `edit` and `admin` have these roles in the namespace, `urls` may get all
# non-resource URLs, and `console` is the URL of an administrator's `rutter console`.
route\tanonymous\ttoken\turls\tedit\tadmin\tnode\tconsole\n";
/// Makes an authorized request fail, or change nothing.
const HARMLESS: &str = "?dryRun=All&limit=x&timeoutSeconds=x";

/// The letter of the verb, the method and the path of each call, by route.
type Routes = BTreeMap<String, BTreeSet<(char, &'static str, String)>>;

async fn routes(member: &Member) -> Routes {
    let get = async |path: &str| member.send(&Identity::Admin, "GET", path, Value::Null).await.1;
    let mut routes = Routes::new();
    for root in get("/").await["paths"].as_array().expect("paths").iter().filter_map(Value::as_str)
    {
        for resource in get(root).await["resources"].as_array().into_iter().flatten() {
            let name = resource["name"].as_str().expect("a name");
            routes.insert(format!("{root}/{name}"), calls(root, name, resource));
        }
    }

    // The other routes are in no discovery document, so their texts are taken from the code.
    let code = concat!(
        include_str!("../../../apiserver/src/handlers/non_resource.rs"),
        include_str!("../../../apiserver/src/authentication/issuer_discovery.rs"),
        include_str!("../../../control/src/operator/request.rs"),
    );
    // An example in a docstring is no route.
    let is_code = |line: &&str| !line.trim_start().starts_with("//");
    let code: String = code.split_inclusive('\n').filter(is_code).collect();
    let others = [
        "/console/",
        "/asof/-0s/api/v1/namespaces/default/pods",
        "/apis/history.rutter.dev/v1/namespaces/default/moments/1",
        "POST yaml/merge",
        "POST yaml/print",
        "POST yaml/read",
    ];
    for text in code.split('"').filter(|text| !text.contains(['{', '\n'])).chain(others) {
        let (letter, method, path) = match text.split_once(' ') {
            Some(("GET", operation)) => ('g', "GET", format!("/rutter/v1/{operation}")),
            Some(("POST", operation)) => ('c', "POST", format!("/rutter/v1/{operation}")),
            None if text.starts_with('/') => ('g', "GET", text.to_owned()),
            _ => continue,
        };
        routes.entry(path.clone()).or_default().insert((letter, method, path + HARMLESS));
    }
    routes
}

fn calls(root: &str, name: &str, resource: &Value) -> BTreeSet<(char, &'static str, String)> {
    let namespace = if resource["namespaced"] == true { "/namespaces/default" } else { "" };
    let (plural, subresource) = name.split_at(name.find('/').unwrap_or(name.len()));
    let all = format!("{root}{namespace}/{plural}{HARMLESS}");
    let one = format!("{root}{namespace}/{plural}/other{subresource}{HARMLESS}");
    let verbs = resource["verbs"].as_array().expect("verbs").iter().filter_map(Value::as_str);
    let call = |verb| match verb {
        "get" => ('g', "GET", one.clone()),
        "list" => ('l', "GET", all.clone()),
        "watch" => ('w', "GET", format!("{all}&watch=true")),
        "create" if subresource.is_empty() => ('c', "POST", all.clone()),
        "create" => ('c', "POST", one.clone()),
        "update" => ('u', "PUT", one.clone()),
        "patch" => ('p', "PATCH", one.clone()),
        "delete" => ('d', "DELETE", one.clone()),
        "deletecollection" => ('x', "DELETE", all.clone()),
        _ => panic!("{name} has the unknown verb {verb}"),
    };
    verbs.map(call).collect()
}

#[tokio::test]
async fn each_route_has_a_row_that_says_who_may_call_it() {
    let member = Member::found(&[]);
    let mut identities = vec![Identity::Anonymous];
    identities.extend(["token", "urls", "edit", "admin"].map(|name| member.account(name)));
    identities.push(member.node("n1").await);
    member.kubectl("create clusterrole urls --verb=get --non-resource-url=*");
    for (kind, name) in [("clusterrole", "urls"), ("role", "edit"), ("role", "admin")] {
        member.kubectl(&format!(
            "create {kind}binding {name} --clusterrole={name} --serviceaccount=default:{name}"
        ));
    }
    let console = Console::start("--kubeconfig", &member.machines.config("m1"));
    let mut connections = Vec::new();
    for identity in &identities {
        connections.push(Some(member.connect(identity).await.expect("connects")));
    }
    connections.push(None);

    let mut table = HEAD.to_owned();
    for (route, calls) in routes(&member).await {
        table += &route;
        for connection in &mut connections {
            let mut allowed = String::new();
            for (letter, method, path) in &calls {
                let code = match connection {
                    Some(open) => {
                        open.call(method.parse().expect("a method"), path, None)
                            .await
                            .expect(path)
                            .0
                    }
                    None => console.code(method, path),
                };
                if !matches!(code, 401 | 403) {
                    allowed.push(*letter);
                }
            }
            table += &format!("\t{}", if allowed.is_empty() { "-" } else { &allowed });
        }
        table.push('\n');
    }

    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/access/routes.tsv");
    if std::env::var_os("UPDATE_ROUTES").is_some() {
        std::fs::write(file, &table).expect("writes");
    }
    let committed = std::fs::read_to_string(file).expect("reads");
    let [expected, found] = [&committed, &table].map(|text| BTreeSet::from_iter(text.lines()));
    let different = Vec::from_iter(expected.symmetric_difference(&found).copied());
    assert!(different.is_empty(), "these rows differ:\n{}", different.join("\n"));
}

#[tokio::test]
async fn each_read_of_the_keys_is_audited() {
    let member = Member::found(&[]);
    let path = "/rutter/v1/backup/keys";
    assert_eq!(member.send(&Identity::Admin, "GET", path, Value::Null).await.0, 200);
    let log = member.machines.home("m1").join("audit.log");
    testing::eventually("it is audited", || {
        std::fs::read_to_string(&log).is_ok_and(|text| text.contains(path))
    });
}
