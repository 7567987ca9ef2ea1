//! Crosses each credential and its revocation with each way back into the past. Afterwards the
//! credential fails, or the preview has said that access returns.
use super::{CORE, Identity, Member};
use pki::token::Token;
use serde_json::{Value, json};

/// The credential, the object that revokes it, and kubectl's verb and flags for that. `NAME` is
/// the name of the case, and `join` lets a machine join.
const CASES: [(&str, &str, &str); 16] = [
    ("token in a Secret", "secret/NAME", "delete"),
    ("token in a Secret", "secret/NAME", r#"patch -p {"data":{"token":null}}"#),
    ("token in a Secret", "serviceaccount/NAME", "delete"),
    ("token bound to a Secret", "secret/NAME", "delete"),
    ("token bound to a Pod", "pod/NAME", "delete"),
    ("requested token", "serviceaccount/NAME", "delete"),
    ("bootstrap token", "secret/bootstrap-token-NAME -n kube-system", "delete"),
    (
        "bootstrap token",
        "secret/bootstrap-token-NAME -n kube-system",
        r#"patch -p {"data":{"usage-bootstrap-authentication":null}}"#,
    ),
    ("role", "rolebinding/NAME", "delete"),
    ("role", "rolebinding/NAME", r#"patch -p {"subjects":null}"#),
    ("role", "role/NAME", r#"patch -p {"rules":null}"#),
    ("clusterrole", "clusterrolebinding/NAME", "delete"),
    ("node", "node/NAME", "delete"),
    ("node", "node/NAME", "join"),
    ("join token", "secret/bootstrap-token-NAME -n kube-system", "delete"),
    ("join token", "secret/bootstrap-token-NAME -n kube-system", "join"),
];

enum Credential {
    /// With the path that it may read.
    Client(Identity, String),
    Join(Token),
}

struct Case {
    description: String,
    name: String,
    object: String,
    credential: Credential,
    /// The revision just before the revocation, and one after it.
    revisions: [u64; 2],
}

async fn issue(member: &Member, kind: &str, name: &str) -> Credential {
    let mut path = "/api".to_owned();
    let identity = match kind {
        "token in a Secret" => {
            member.account(name);
            let annotations = json!({"kubernetes.io/service-account.name": name});
            let secret = json!({
                "metadata": {"name": name, "annotations": annotations},
                "type": "kubernetes.io/service-account-token",
            });
            member.create(&format!("{CORE}/secrets"), secret).await;
            let template = "--template={{.data.token|base64decode}}";
            Identity::Token(member.kubectl(&format!("get secret {name} {template}")))
        }
        "token bound to a Secret" | "token bound to a Pod" => {
            let kind = kind.trim_start_matches("token bound to a ");
            let create = if kind == "Pod" { "run --image=a" } else { "create secret generic" };
            member.kubectl(&format!("{create} {name}"));
            let flags = format!("--bound-object-kind={kind} --bound-object-name={name}");
            Identity::Token(member.kubectl(&format!("create token default {flags}")).trim().into())
        }
        "bootstrap token" => {
            member.kubectl(&format!(
                "create secret generic bootstrap-token-{name} -n kube-system \
                 --type=bootstrap.kubernetes.io/token --from-literal=token-id={name} \
                 --from-literal=token-secret=0123456789abcdef \
                 --from-literal=usage-bootstrap-authentication=true"
            ));
            Identity::Token(format!("{name}.0123456789abcdef"))
        }
        "role" | "clusterrole" => {
            member.kubectl(&format!("create {kind} {name} --verb=list --resource=pods"));
            member.kubectl(&format!(
                "create {kind}binding {name} --{kind}={name} --serviceaccount=default:{name}"
            ));
            path = format!("{CORE}/pods");
            member.account(name)
        }
        "node" => member.node(name).await,
        "join token" => return Credential::Join(member.join_token("role=node").await),
        _ => member.account(name),
    };
    Credential::Client(identity, path)
}

async fn works(member: &Member, credential: &Credential) -> bool {
    match credential {
        Credential::Client(identity, path) => {
            member.send(identity, "GET", path, Value::Null).await.0 == 200
        }
        Credential::Join(token) => member.join(token, "new").await.is_ok(),
    }
}

/// Issues all credentials, and then revokes them.
async fn revoke_all(member: &Member) -> Vec<Case> {
    let mut issued = Vec::new();
    for (number, (kind, ..)) in CASES.iter().enumerate() {
        let mut name = format!("case{number:02}");
        let credential = issue(member, kind, &name).await;
        match &credential {
            Credential::Join(token) => name = token.id.clone(),
            client => assert!(works(member, client).await, "{kind}"),
        }
        issued.push((name, credential));
    }

    let mut cases = Vec::new();
    for ((kind, object, verb), (name, credential)) in CASES.into_iter().zip(issued) {
        let object = object.replace("NAME", &name);
        let before = member.revision();
        match (verb, kind) {
            ("join", "node") => drop(member.node(&name).await),
            ("join", _) => assert!(works(member, &credential).await),
            _ => drop(member.kubectl(&format!("{verb} {object}"))),
        }
        let description = format!("{kind} after {verb} {object}");
        cases.push(Case {
            description,
            name,
            object,
            credential,
            revisions: [before, member.revision()],
        });
    }
    cases
}

async fn check(member: &Member, cases: &[Case], preview: &str) {
    let mut failures = Vec::new();
    for case in cases {
        let warns = |line: &str| line.contains("revoked") && line.contains(&case.name);
        if works(member, &case.credential).await && !preview.lines().any(warns) {
            failures.push(&*case.description);
        }
    }
    assert!(failures.is_empty(), "these work without a warning:\n{}", failures.join("\n"));
}

async fn check_transactions(command: fn(&Case) -> String) {
    let member = Member::found(&[]);
    let cases = revoke_all(&member).await;
    let run = |case| member.rutter(&format!("{} --yes --dir m1", command(case)));
    let previews: String = cases.iter().map(run).collect();
    assert!(previews.matches("Written as revision").count() >= 7, "the objects come back");
    check(&member, &cases, &previews).await;
}

#[tokio::test]
async fn each_revocation_takes_effect() {
    let member = Member::found(&[]);
    check(&member, &revoke_all(&member).await, "").await;
}

#[tokio::test]
async fn an_undo_returns_no_access_silently() {
    check_transactions(|case| {
        let flags = case.object.find(' ').map_or("", |at| &case.object[at..]);
        format!("undo {}..{} --force{flags}", case.revisions[0] + 1, case.revisions[1])
    })
    .await;
}

#[tokio::test]
async fn a_restore_returns_no_access_silently() {
    check_transactions(|case| format!("restore {} --at {}", case.object, case.revisions[0])).await;
}

#[tokio::test]
async fn a_recovery_or_a_fork_returns_no_access_silently() {
    let mut member = Member::found(&[]);
    let cases = revoke_all(&member).await;
    let moment = cases[0].revisions[0];
    member.rutter("backup --dir m1 --to backup");
    let original = active_key(&member).await;
    member.machines.kill("m1");

    let preview =
        member.rutter(&format!("recover --from backup --to m2 --name m2 --yes --at {moment}"));
    member.name = "m2";
    member.machines.begin("m2", &[]);
    check(&member, &cases, &preview).await;
    member.machines.kill("m2");

    member.rutter(&format!("fork --from backup --to fork --at {moment}"));
    let home = member.machines.home("m1");
    std::fs::remove_dir_all(&home).expect("removes");
    std::fs::rename(member.machines.home("fork/members/m1"), home).expect("renames");
    member.name = "m1";
    member.machines.begin("m1", &[]);
    check(&member, &cases, "").await;
    member.kubectl("get secret case00");
    assert_ne!(active_key(&member).await, original);
}

async fn active_key(member: &Member) -> Value {
    let (_, progress) =
        member.send(&Identity::Admin, "GET", "/rutter/v1/secrets", Value::Null).await;
    progress["key"].clone()
}

#[tokio::test]
async fn an_existing_node_is_taken_only_with_a_token_for_its_name() {
    let member = Member::found(&[]);
    let first = Credential::Client(member.node("n1").await, "/api".into());
    for query in ["role=node", "role=node&node=n2"] {
        let refusal = member.join(&member.join_token(query).await, "n1").await.expect_err(query);
        assert!(refusal.contains("rutter token --node n1"), "{refusal}");
    }
    assert!(works(&member, &first).await);

    member.node("n1").await;
    member.kubectl("annotate node n1 rutter.dev/join-");
    assert!(!works(&member, &first).await);
}

#[test]
fn a_restore_gives_a_namespace_nothing_of_an_earlier_one_of_its_name() {
    let member = Member::found(&[]);
    member.kubectl("create namespace shop");
    member.kubectl("create secret generic earlier -n shop");
    let moment = member.revision();
    member.kubectl("delete namespace shop");
    member.kubectl("create namespace shop");
    member.rutter("mark upgrade --dir m1");
    member
        .kubectl(&format!("create configmap rutter-marks -n shop --from-literal=upgrade={moment}"));

    for (arguments, refusal) in [
        ("namespace/shop --at upgrade", "is ambiguous"),
        ("namespace/shop", "an earlier namespace"),
        ("secret/earlier", "an earlier namespace"),
    ] {
        let printed = member.rutter(&format!("restore {arguments} -n shop --yes --dir m1"));
        assert!(printed.contains(refusal), "{printed}");
    }
    assert_eq!(member.kubectl("get secrets -n shop -o name"), "");
    member.rutter("restore secret/earlier -n shop --into-new-namespace --yes --dir m1");
    assert_eq!(member.kubectl("get secrets -n shop -o name"), "secret/earlier");
}

#[test]
fn a_restored_namespace_gets_only_the_objects_of_its_own_tenant() {
    let member = Member::found(&[]);
    let moments = ["first", "second"].map(|tenant| {
        member.kubectl("create namespace shop");
        member.kubectl(&format!("create secret generic {tenant} -n shop"));
        let moment = member.revision();
        member.kubectl("delete namespace shop");
        moment
    });
    let restore = |object: &str, moment: usize| {
        member.rutter(&format!("restore {object} --at {} -n shop --yes --dir m1", moments[moment]))
    };

    restore("namespace/shop", 0);
    let printed = restore("secret/second", 1);
    assert!(printed.contains("an earlier namespace"), "{printed}");
    member.kubectl("delete secret first -n shop");
    restore("secret/first", 0);
    assert_eq!(member.kubectl("get secrets -n shop -o name"), "secret/first");
}

#[test]
fn an_undo_checks_a_namespace_that_was_created_during_the_operation() {
    let member = Member::found(&[]);
    let as_user =
        |user: &str, line| member.kubectl(&format!("{line} --as {user} --as-group system:masters"));
    let created = as_user("ann", "create namespace shop -o jsonpath={.metadata.resourceVersion}");
    as_user("bob", "create secret generic earlier -n shop");
    as_user("ann", "delete secret earlier -n shop");
    as_user("bob", "delete namespace shop");
    as_user("bob", "create namespace shop");

    let printed = member.rutter(&format!("undo {created} --operation --yes --dir m1"));
    assert_eq!(member.kubectl("get secrets -n shop -o name"), "", "{printed}");
    assert!(printed.contains("an earlier namespace"), "{printed}");
}

#[tokio::test]
async fn the_certificate_of_a_member_that_never_joined_ends_with_its_token() {
    let member = Member::found(&[]);
    let token = member.join_token("role=member").await;
    let identity = member.join(&token, "m9").await.expect("joins");
    let endpoint = link::quic::Endpoint::dial(&identity).expect("a socket");
    let request = json!(control::member_protocol::MemberRequest::Status).to_string();
    let connect = async || endpoint.connect(&member.machines.link("m1")).await.expect("connects");
    let open = connect().await;
    open.call(request.as_bytes()).await.expect("the token is valid");

    member.kubectl(&format!("delete secret bootstrap-token-{} -n kube-system", token.id));
    for session in [open, connect().await] {
        session.call(request.as_bytes()).await.expect_err("the token is deleted");
        let error = session.closed().await;
        assert!(error.to_string().contains("the join token"), "{error}");
    }
}
