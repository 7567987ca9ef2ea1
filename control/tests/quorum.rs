//! Three members in one process on loopback: founding, joining, replication, node sessions and the
//! loss of the leader.
use crate::nodes::{Agent, put, raw};
use apiserver::interfaces::operator::{Operation, OperationOutput, Operator as _};
use control::config::{Config, StartMode};
use control::error::ControlError;
use control::member::{RunningMember, start};
use control::member_protocol::MemberRequest;
use futures::StreamExt;
use link::quic::Endpoint;
use messages::FromNode;
use pki::authority::Key;
use pki::token::{Role, Token};
use serde_json::{Value, json};
use std::assert_matches;
use std::path::Path;
use std::time::Duration;
use testing::eventually_async;

pub fn config(name: &str, dir: &Path, begin: StartMode) -> Config {
    Config {
        name: name.into(),
        dir: dir.join(name),
        api: "127.0.0.1:0".parse().expect("an address"),
        link: "127.0.0.1:0".parse().expect("an address"),
        advertise_api: None,
        advertise_link: None,
        addresses: control::config::AddressSettings::default(),
        // An election then needs 1.1 to 1.5 s of silence. That is longer than the pauses of a busy
        // machine, and shorter than the 2 s for which a test blocks the leader.
        election_timeout: Duration::from_millis(400),
        keep: control::config::RetentionPolicy::default(),
        limits: control::config::WriteLimits::default(),
        audit: None,
        issuers: None,
        webhook: None,
        encryption_provider_config: None,
        cloud: None,
        parts: Vec::new(),
        load_generator: false,
        console: None,
        begin,
    }
}

async fn ask(running: &RunningMember, verb: &str, change: bool, body: Value) -> Value {
    let operation =
        Operation { actor: "ann".into(), verb: verb.into(), change, body, ..Operation::default() };
    match running.operator().call(operation).await {
        Ok(OperationOutput::Value(value)) => value,
        Ok(_) => panic!("not JSON"),
        Err(status) => panic!("{status}"),
    }
}

pub async fn token(running: &RunningMember, role: &str) -> String {
    ask(running, "token", true, json!({"role": role})).await["token"]
        .as_str()
        .expect("a token")
        .to_owned()
}

pub async fn join(name: &str, dir: &Path, at: &RunningMember) -> RunningMember {
    let begin = StartMode::Join {
        addresses: vec![at.link().to_string()],
        token: token(at, "member").await,
    };
    start(&config(name, dir, begin)).await.expect("joins")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_main_runtime_is_blocked_causes_no_election() {
    let dir = tempfile::tempdir().expect("a directory");
    let main_runtime = rt::PriorityThread::start("leader", api::expressions::STACK_BYTES);
    let founding = config("m1", dir.path(), StartMode::Found);
    let first = main_runtime.spawner().spawn("start", async move { start(&founding).await });
    let first = first.await.expect("no panic").expect("founds");
    eventually_async("the first leads", async || first.member().leading()).await;
    let second = join("m2", dir.path(), &first).await;
    let third = join("m3", dir.path(), &first).await;
    let term = second.member().status().term;

    let blocking = main_runtime.spawner().spawn("block", async {
        let (_sender, receiver) = std::sync::mpsc::channel::<()>();
        receiver.recv_timeout(Duration::from_secs(2)).expect_err("nothing is sent");
    });
    blocking.await.expect("no panic");
    third.member().linearizable().await.expect("reads");
    assert_eq!((first.member().leading(), third.member().status().term), (Some(term), term));

    for member in [third, second, first] {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_form_a_cluster_and_survive_the_loss_of_the_leader() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = start(&config("m1", dir.path(), StartMode::Found)).await.expect("founds");
    eventually_async("the first leads", async || first.member().leading()).await;
    let second = join("m2", dir.path(), &first).await;
    // The third joins through a follower.
    let third = join("m3", dir.path(), &second).await;
    let status = eventually_async("all are healthy", async || {
        let status = ask(&third, "status", false, Value::Null).await;
        let members = status["members"].as_array().expect("members").clone();
        let healthy = |member: &Value| member["health"] == "healthy" && member["voter"] == true;
        (members.len() == 3 && members.iter().all(healthy)).then_some(status)
    })
    .await;
    assert_eq!((&status["leader"], &status["asked"]), (&json!("m1"), &json!("m3")));
    eventually_async("the initial objects exist", async || {
        third.member().view().get("namespaces", "", "kube-system").cloned()
    })
    .await;
    eventually_async(
        "each namespace has an account and the authority, and the API has addresses",
        async || {
            let view = third.member().view();
            let there = |resource: &str, namespace: &str, name: &str| {
                view.get(resource, namespace, name).cloned()
            };
            let root = there("configmaps", "kube-public", "kube-root-ca.crt")?.value();
            there("serviceaccounts", "kube-public", "default")?;
            let pem = root["data"]["ca.crt"]
                .as_str()
                .filter(|pem| pem.starts_with("-----BEGIN CERTIFICATE-----"))?;
            assert_eq!(
                there("configmaps", "kube-system", "cluster-ca")?.value()["data"]["ca.crt"],
                pem
            );
            there("ipaddresses.networking.k8s.io", "", "10.96.0.1")?;
            let service = there("services", "default", "kubernetes")?.value();
            assert_eq!(service["spec"]["ports"][0]["targetPort"], first.api().port());
            let slice = there("endpointslices.discovery.k8s.io", "default", "kubernetes")?.value();
            (slice["ports"][0]["port"] == first.api().port()).then_some(())
        },
    )
    .await;
    // A duplicate name is rejected with a one-line error.
    let begin = StartMode::Join {
        addresses: vec![second.link().to_string()],
        token: token(&first, "member").await,
    };
    let taken =
        start(&Config { dir: dir.path().join("other"), ..config("m3", dir.path(), begin) }).await;
    let taken = taken.map(|_| ()).expect_err("the name is taken").to_string();
    assert_eq!(
        taken,
        "this cluster has a member m3: replace it with `rutter member replace m3`, or choose \
         another name"
    );
    // The remaining members elect a new leader.
    first.stop().await;
    eventually_async("another leads", async || {
        second.member().leading().or(third.member().leading())
    })
    .await;
    let made = token(&second, "node").await;
    let made = Token::parse(&made).expect("reads");
    let key = Key::generate().expect("a key");
    let joined = link::join::join(&[third.link().to_string()], &made, Role::Node, "n1", &key).await;
    let identity = joined.expect("a node joins through any member").identity;
    let session =
        Endpoint::dial(&identity).expect("dials").connect(&second.link().to_string()).await;
    assert!(session.is_ok());
    second.stop().await;
    third.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_report_does_not_overwrite_that_of_the_next_session() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = start(&config("m1", dir.path(), StartMode::Found)).await.expect("founds");
    eventually_async("the first leads", async || first.member().leading()).await;
    let second = join("m2", dir.path(), &first).await;
    let key = put(
        first.member(),
        "nodes",
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}}),
    )
    .await;
    let stored = || first.member().view().get_key(&key).expect("exists").clone();
    let connect = async |member: &RunningMember| {
        let services = member.operator().link_server.node_services().expect("has joined");
        let mut agent = Agent::connect(&services.nodes, "n1", 0).await;
        while agent.receive().await != "through" {}
        agent
    };
    // Returns the answer. The node refuses the member's check unless it has the session.
    let report = async |agent: &mut Agent, boot: &str, has_session: bool| {
        let [resource, namespace, name] = ["nodes", "", "n1"].map(String::from);
        let status = raw(&json!({"nodeInfo": {"bootID": boot}}));
        let uid = stored().uid.to_string();
        agent.send(FromNode::Status { id: 1, resource, namespace, name, uid, status }).await;
        let session = agent.session.clone();
        rt::spawn("checks", async move {
            while let Ok((mut sender, mut receiver)) = session.accept().await {
                while receiver.frame().await.is_ok_and(|frame| frame.is_some()) {}
                if has_session {
                    sender.json(&messages::StreamReply::Ready).await.expect("answers");
                }
            }
        });
        loop {
            if let Some(answer) = agent.receive().await.strip_prefix("reported 1 ") {
                return answer.to_owned();
            }
        }
    };

    let mut left = connect(&first).await;
    left.send(FromNode::Received { revision: first.member().view().revision().0 }).await;
    assert_eq!(report(&mut connect(&second).await, "new", true).await, "");
    assert!(report(&mut left, "old", false).await.contains("may have moved"));
    assert_eq!(stored().value()["status"]["nodeInfo"]["bootID"], "new");
    second.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_joins_all_succeed() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = start(&config("m1", dir.path(), StartMode::Found)).await.expect("founds");
    eventually_async("the first leads", async || first.member().leading()).await;
    let mut joins = Vec::new();
    for name in ["m2", "m3", "m4"] {
        joins.push(config(name, dir.path(), with_at(&first, &token(&first, "member").await)));
    }
    let joined = futures::future::join_all(joins.iter().map(start)).await;
    let mut running = Vec::new();
    for (join, joined) in joins.iter().zip(joined) {
        running.push(match joined {
            Ok(member) => member,
            // Another member got this ID: retry with the same command.
            Err(ControlError::JoinRefused(why)) => {
                println!("{}: {why}", join.name);
                start(join).await.expect("the retried join succeeds")
            }
            Err(why) => panic!("{why}"),
        });
    }
    let members = first.member().members();
    let voters = members
        .iter()
        .filter(|standing| standing.voter)
        .map(|standing| standing.info.name.as_str());
    let mut names: Vec<&str> = voters.collect();
    names.sort_unstable();
    assert_eq!(names, ["m1", "m2", "m3", "m4"]);
    for member in running.into_iter().chain([first]) {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_replaced_by_one_of_its_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = start(&config("m1", dir.path(), StartMode::Found)).await.expect("founds");
    eventually_async("the first leads", async || first.member().leading()).await;
    let second = join("m2", dir.path(), &first).await;
    let third = join("m3", dir.path(), &first).await;
    let asked = async |force: bool, name: &str| {
        let body = json!({"name": name, "force": force});
        let actor = "ann".into();
        let verb = "member/replace".into();
        let operation = Operation { actor, verb, change: true, body, ..Operation::default() };
        match second.operator().call(operation).await {
            Ok(OperationOutput::Value(value)) => {
                Ok(value["token"].as_str().expect("a token").to_owned())
            }
            Ok(_) => panic!("not JSON"),
            Err(status) => Err(status.message.clone()),
        }
    };
    assert!(asked(true, "m7").await.expect_err("unknown").contains("m1, m2, m3"));
    assert!(asked(false, "m3").await.expect_err("alive").contains("--force"));
    let replacement = asked(true, "m3").await.expect("a token");
    let with = |token: &str| StartMode::Join {
        addresses: vec![second.link().to_string()],
        token: token.to_owned(),
    };
    let other = start(&config("m4", dir.path(), with(&replacement)))
        .await
        .map(|_| ())
        .expect_err("of another name");
    assert!(other.to_string().contains("for a new member m3, not for m4"), "{other}");
    let fresh =
        Config { dir: dir.path().join("fresh"), ..config("m3", dir.path(), with(&replacement)) };
    let new = start(&fresh).await.expect("replaces the member");
    assert_eq!(new.member().id(), 4);
    assert_eq!(second.member().members().len(), 3, "the replacement is one membership change");
    // The old member learns of its removal and stops serving its data.
    let why = eventually_async("the old one ends", async || {
        rt::timeout(Duration::from_secs(1), third.failed()).await
    })
    .await;
    assert_matches!(&why, ControlError::Removed { name, .. } if name == "m3", "{why}");
    assert_eq!(code_of_stale_read(&third).await, 503, "a removed member refuses even stale reads");
    third.stop().await;
    let again = start(&config("m3", dir.path(), StartMode::Resume))
        .await
        .map(|_| ())
        .expect_err("it was removed");
    assert!(again.to_string().starts_with("member m3 was removed from cluster rutter-"), "{again}");
    check_join_with_removed_id(&second).await;
    check_membership_changes_in_log(&second).await;
    // The token cannot be used again.
    let late =
        Config { dir: dir.path().join("late"), ..config("m3", dir.path(), with(&replacement)) };
    let late =
        start(&late).await.map(|_| ()).expect_err("the member was already replaced").to_string();
    assert!(late.contains("replaced or removed"), "{late}");
    second.stop().await;
    // An existing directory cannot found or join another cluster.
    let start_error = async |begin| {
        start(&config("m2", dir.path(), begin)).await.map(|_| ()).expect_err("no").to_string()
    };
    assert!(start_error(StartMode::Found).await.contains("which joined cluster rutter-"));
    let elsewhere =
        Token::new(Role::Member, 1, 2, model::revision::Millis(rt::wall().0 + 1_000), [3; 32])
            .to_string();
    assert!(
        start_error(with_at(&first, &elsewhere)).await.contains("the token is for another cluster")
    );
    first.stop().await;
    new.stop().await;
}

/// Nobody listens at the address, so an attempt to send the encryption keys would give `Retry`.
async fn check_join_with_removed_id(m2: &RunningMember) {
    let request = MemberRequest::Join {
        id: 3,
        name: "m2".into(),
        link: "127.0.0.1:1".into(),
        api: String::new(),
        replaces: None,
        format_max: m2.member().format_max(),
        network: Value::Null,
    };
    let link = m2.link().to_string();
    let response = m2.operator().peers.ask(&link, &request, Duration::from_secs(60)).await;
    let response = json!(response.expect("answers"));
    assert_eq!(response["refused"]["why"], "id 3 was used before; the next free one is 5");
}

/// Returns the HTTP status of a list that accepts any revision.
async fn code_of_stale_read(running: &RunningMember) -> u16 {
    let config = apiserver::state::ServerConfig::new(running.member().clone());
    let request = apiserver::http::request::Request {
        method: Default::default(),
        uri: "/api/v1/namespaces?resourceVersion=0".parse().expect("a path"),
        headers: Default::default(),
        body: Default::default(),
        user: Some(api::user::UserInfo::new("admin", &["system:masters"])),
        from: None,
    };
    apiserver::server::ApiServer::new(config).handle(request).await.code.as_u16()
}

async fn check_membership_changes_in_log(running: &RunningMember) {
    let operation = Operation {
        verb: "log".into(),
        query: vec![("from".into(), "1".into())],
        ..Operation::default()
    };
    let Ok(OperationOutput::Lines(lines)) = running.operator().call(operation).await else {
        panic!("no lines")
    };
    let lines: Vec<Value> =
        lines.map(|line| serde_json::from_slice(&line).expect("JSON")).collect().await;
    let ids = |line: &Value| {
        line["members"].as_array().expect("members").iter().map(|each| each["id"].clone()).collect()
    };
    let members: Vec<Vec<Value>> =
        lines.iter().filter(|line| line["kind"] == "membership").map(ids).collect();
    assert_eq!(members.last().expect("a last membership"), &[json!(1), json!(2), json!(4)]);
    let stamped = lines
        .iter()
        .skip_while(|line| line["kind"] != "entry")
        .all(|line| line["time"].is_string());
    assert!(stamped, "timestamps never decrease");
    let commands =
        lines.iter().flat_map(|line| line["commands"].as_array().cloned().unwrap_or_default());
    let notes: Vec<(Value, Value)> =
        commands.map(|each| (each["actor"].clone(), each["note"].clone())).collect();
    let has_note = |actor: &str, note: &str| notes.contains(&(actor.into(), note.into()));
    assert!(has_note("ann", "preparing to replace member m3 (id 3)"), "{notes:?}");
    assert!(notes.iter().any(|(actor, note)| {
        actor == "system:rutter:member:m3"
            && note.as_str().is_some_and(|note| {
                note.starts_with("adding member m3 (id 4, at 127.0.0.1:")
                    && note.ends_with("to replace id 3")
            })
    }));
}

fn with_at(at: &RunningMember, token: &str) -> StartMode {
    StartMode::Join { addresses: vec![at.link().to_string()], token: token.to_owned() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_resumes_from_its_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = start(&config("m1", dir.path(), StartMode::Found)).await.expect("founds");
    eventually_async("it leads", async || first.member().leading()).await;
    let made = token(&first, "node").await;
    eventually_async("the initial objects exist", async || {
        first.member().view().get("namespaces", "", "default").cloned()
    })
    .await;
    let cluster = first.cluster().to_owned();
    let revision = first.member().view().revision();
    // Two processes on one directory would be two members with one vote.
    let twice = start(&config("m1", dir.path(), StartMode::Resume))
        .await
        .map(|_| ())
        .expect_err("it is in use");
    assert!(twice.to_string().contains("another process uses this directory"), "{twice}");
    first.stop().await;
    // The log's thread unlocks the directory shortly after the member has stopped.
    let again = eventually_async("it resumes", async || {
        start(&config("m1", dir.path(), StartMode::Resume)).await.ok()
    })
    .await;
    eventually_async("it leads again", async || again.member().leading()).await;
    assert_eq!(again.cluster(), cluster);
    assert!(again.member().view().revision() >= revision, "acknowledged writes survive");
    let token = Token::parse(&made).expect("reads");
    let join = async |name: &str| {
        let key = Key::generate().expect("a key");
        link::join::join(&[again.link().to_string()], &token, Role::Node, name, &key).await
    };
    let joined = join("n1").await;
    assert!(joined.is_ok(), "a token outlives a restart: {joined:?}");
    for name in ["n1", "n2"] {
        let second =
            join(name).await.map(|_| ()).expect_err("a token admits one machine").to_string();
        assert!(second.contains("it was used by n1"), "{second}");
    }
    again.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_errors_have_one_line() {
    let dir = tempfile::tempdir().expect("a directory");
    let start_error = async |config: Config| match start(&config).await {
        Ok(_) => panic!("it started"),
        Err(error) => error,
    };
    assert_matches!(
        start_error(config("m1", dir.path(), StartMode::Resume)).await,
        ControlError::Nothing { .. }
    );
    let first = start(&config("m1", dir.path(), StartMode::Found)).await.expect("founds");
    eventually_async("the first leads", async || first.member().leading()).await;
    let at = vec![first.link().to_string()];
    let with = |token: &str| StartMode::Join { addresses: at.clone(), token: token.to_owned() };
    let good = token(&first, "member").await;
    let mut errors = Vec::new();
    errors.push(start_error(config("m2", dir.path(), with("garbage"))).await);
    errors.push(
        start_error(config("m2", dir.path(), with(&good.replace("rutter.member", "rutter.node"))))
            .await,
    );
    errors.push(start_error(config("m2", dir.path(), with(&token(&first, "node").await))).await);
    let forged = Token::new(
        Role::Member,
        1,
        2,
        model::revision::Millis(rt::wall().0 + 1_000),
        Token::parse(&good).expect("reads").pin,
    );
    errors.push(start_error(config("m2", dir.path(), with(&forged.to_string()))).await);
    let foreign =
        Token::new(Role::Member, 1, 2, model::revision::Millis(rt::wall().0 + 1_000), [3; 32]);
    errors.push(start_error(config("m2", dir.path(), with(&foreign.to_string()))).await);
    errors.push(start_error(config("M_2", dir.path(), with(&good))).await);
    errors.push(
        start_error(Config { link: first.link(), ..config("m2", dir.path(), StartMode::Found) })
            .await,
    );
    errors.push(
        start_error(Config { name: "m9".into(), ..config("m1", dir.path(), StartMode::Found) })
            .await,
    );
    for error in &errors {
        let text = error.to_string();
        assert!(!text.contains('\n') && text.len() > 20, "{text}");
    }
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg(feature = "load-generator")]
async fn the_load_generator_is_served_only_if_enabled() {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, load_generator, expected) in [("off", false, Err(404)), ("on", true, Ok(()))] {
        let config = Config { load_generator, ..config(name, dir.path(), StartMode::Found) };
        let running = start(&config).await.expect("founds");
        eventually_async("the member leads", async || running.member().leading()).await;

        let body = json!({"objects": 1});
        let load = Operation { verb: "load".into(), change: true, body, ..Operation::default() };
        let result = running.operator().call(load).await;
        assert_eq!(result.map(drop).map_err(|status| status.code), expected, "{name}");
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_has_format_2_and_refuses_a_program_of_format_1() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = start(&config("m1", dir.path(), StartMode::Found)).await.expect("founds");
    let view = first.member().view();
    assert_eq!(view.cluster_object("self").map(|object| object.revision.0), Some(1));
    assert_eq!(view.cluster().format, model::cluster::Format::MAX);

    // The request arrives on a session that the member opens to itself.
    let request = json!({"join": {
        "id": 2, "name": "m1", "link": "127.0.0.1:1", "api": "", "formatMax": 1,
    }});
    let request = serde_json::from_value(request).expect("a request");
    let link = first.link().to_string();
    let response = first.operator().peers.ask(&link, &request, Duration::from_secs(60)).await;
    let refusal = &json!(response.expect("answers"))["refused"]["why"];
    assert!(refusal.to_string().contains("format 3, but this program reads only format 1"));
    assert_eq!(first.member().members().len(), 1);
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_running_member_does_not_start_at_another_address() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = start(&config("m1", dir.path(), StartMode::Found)).await.expect("founds");
    let second = join("m2", dir.path(), &first).await;
    let copy =
        Config { dir: dir.path().join("copy"), ..config("m2", dir.path(), StartMode::Resume) };
    let mut copying = std::process::Command::new("cp");
    copying.arg("-a").arg(dir.path().join("m2")).arg(&copy.dir).status().expect("cp runs");

    let error = start(&copy).await.map(drop).expect_err("the original answers");
    let ControlError::StillRunning { address } = error else { panic!("{error}") };
    assert_eq!(address, second.link().to_string());
    second.stop().await;
    first.stop().await;
}
