//! The leader's loop with a toy controller on a member that stands alone: what happens becomes
//! decisions, decisions become commands.
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use consensus::Member;
use control::controller_manager;
use control::stop::Stop;
use controllers::framework::controller::Controller;
use model::command::{Change, Condition, Outcome, Write};
use model::decision::Decision;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use model::watch_event::WatchEvent;
use reconciler::Reconciler;
use serde_json::{Value, json};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;
use store::context::Context;
use store::view::View;
use testing::{eventually_async, seen};

fn map(name: &str, data: Value) -> Change {
    let value = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"namespace": "ns", "name": name},
        "data": data,
    });
    Change::Put(api::kinds::body("configmaps", &value).expect("a body"))
}

fn api(member: &Member) -> ApiServer {
    ApiServer::new(ServerConfig::new(member.clone()))
}

fn key(name: &str) -> Key {
    Key::new("configmaps", "ns", name)
}

async fn put(member: &Member, name: &str, data: Value) -> Revision {
    let condition = if member.view().get_key(&key(name)).is_some() {
        Condition::Exists
    } else {
        Condition::Absent
    };
    submit(member, vec![Write { key: key(name), condition, change: map(name, data) }]).await
}

async fn submit(member: &Member, writes: Vec<Write>) -> Revision {
    let command = store::testing::command(rt::unique(), writes);
    match member.submit(command).await {
        Ok(Outcome::Done { last, .. }) => last,
        other => panic!("{other:?}"),
    }
}

/// Keeps `copy-x` equal to `of-x`; one with `at` is copied no sooner than that.
fn copy(Context { view, now, .. }: Context<'_>, of: &Key) -> Decision {
    let Some(original) = view.get_key(of) else { return Decision::idle() };
    let data = original.value()["data"].clone();
    if let Some(at) = data["at"].as_str().and_then(|at| at.parse().ok()).map(Millis)
        && now < at
    {
        let mut later = Decision::idle();
        later.wake(at);
        return later;
    }
    let name = of.name.replace("of-", "copy-");
    let condition = match view.get_key(&key(&name)) {
        None => Condition::Absent,
        Some(copy) if copy.value()["data"] == data => return Decision::idle(),
        Some(copy) => Condition::Revision(copy.revision),
    };
    Decision::one(vec![Write { key: key(&name), condition, change: map(&name, data) }], "a copy")
}

fn keys(event: &WatchEvent, _: &View) -> Vec<Key> {
    // A copy that somebody changed is made right again.
    let name = event.object.key.name.replace("copy-", "of-");
    if name.starts_with("of-") { vec![key(&name)] } else { Vec::new() }
}

fn all(view: &View) -> Vec<Key> {
    view.list("configmaps", None)
        .map(|map| map.key.clone())
        .filter(|key| key.name.starts_with("of-"))
        .collect()
}

/// As `copy`, with a defect.
fn copy_badly(context: Context<'_>, of: &Key) -> Decision {
    assert!(&*of.name != "of-bad", "this test panics on purpose");
    copy(context, of)
}

const COPIER: Controller =
    Controller { name: "copier", keys, all, decide: |context, key| Ok(copy(context, key)) };

async fn copied(member: &Member, name: &str, data: &Value) -> u64 {
    let began = rt::now();
    while member.view().get_key(&key(name)).is_none_or(|copy| copy.value()["data"] != *data) {
        assert!(rt::now().since(began) < Duration::from_secs(60), "{name} never became {data}");
        rt::sleep(Duration::from_millis(2)).await;
    }
    u64::try_from(rt::now().since(began).as_millis()).expect("short")
}

#[tokio::test]
async fn existing_and_new_objects_are_reconciled() {
    let member = Member::standalone();
    let stop = Stop::default();
    put(&member, "of-a", json!({"x": "before"})).await;
    let running = rt::spawn(
        "decide",
        controller_manager::run(
            member.clone(),
            api(&member),
            vec![Reconciler::Controller(COPIER)],
            Default::default(),
            stop.clone(),
        ),
    );
    copied(&member, "copy-a", &json!({"x": "before"})).await;
    for number in 0..50 {
        put(&member, &format!("of-{number}"), json!({"x": number.to_string()})).await;
    }
    for number in 0..50 {
        copied(&member, &format!("copy-{number}"), &json!({"x": number.to_string()})).await;
    }
    // Somebody meddles: it is made right again. In the end nothing is left to decide, so nothing is
    // written.
    put(&member, "copy-7", json!({"x": "meddled"})).await;
    copied(&member, "copy-7", &json!({"x": "7"})).await;
    rt::sleep(Duration::from_millis(100)).await;
    let quiet = member.view().revision();
    rt::sleep(Duration::from_millis(200)).await;
    assert_eq!(member.view().revision(), quiet);
    stop.stop();
    rt::timeout(Duration::from_secs(2), running).await.expect("ends in time").expect("no panic");
}

#[tokio::test]
async fn a_change_just_before_a_term_does_not_wait_for_the_first_pass() {
    copies_an_existing_object(Controller { all: |_| Vec::new(), ..COPIER }).await;
}

#[tokio::test]
async fn the_first_pass_needs_no_event() {
    copies_an_existing_object(Controller { keys: |_, _| Vec::new(), ..COPIER }).await;
}

async fn copies_an_existing_object(controller: Controller) {
    let member = Member::standalone();
    let stop = Stop::default();
    put(&member, "of-a", json!({"x": "new"})).await;
    rt::spawn(
        "decide",
        controller_manager::run(
            member.clone(),
            api(&member),
            vec![Reconciler::Controller(controller)],
            Default::default(),
            stop.clone(),
        ),
    );
    copied(&member, "copy-a", &json!({"x": "new"})).await;
    stop.stop();
}

#[tokio::test]
async fn a_timer_appends_an_entry_and_fires_on_time() {
    let member = Member::standalone();
    let stop = Stop::default();
    rt::spawn(
        "decide",
        controller_manager::run(
            member.clone(),
            api(&member),
            vec![Reconciler::Controller(COPIER)],
            Default::default(),
            stop.clone(),
        ),
    );
    let at = rt::wall().0 + 400;
    put(&member, "of-late", json!({"at": at.to_string()})).await;
    rt::sleep(Duration::from_millis(200)).await;
    let is_copied = member.view().get_key(&key("copy-late")).is_some();
    // On a busy machine the sleep may end after `at`.
    assert!(!is_copied || rt::wall().0 >= at, "it is not time yet");
    copied(&member, "copy-late", &json!({"at": at.to_string()})).await;
    assert!(rt::wall().0 >= at && member.view().time() >= Millis(at));
    stop.stop();
}

#[tokio::test]
async fn a_controller_converges_despite_conflicting_writes() {
    let member = Member::standalone();
    let stop = Stop::default();
    rt::spawn(
        "decide",
        controller_manager::run(
            member.clone(),
            api(&member),
            vec![Reconciler::Controller(COPIER)],
            Default::default(),
            stop.clone(),
        ),
    );
    for round in 0..200 {
        put(&member, "of-hot", json!({"x": round.to_string()})).await;
        put(&member, "copy-hot", json!({"x": format!("meddled {round}")})).await;
        tokio::task::yield_now().await;
    }
    copied(&member, "copy-hot", &json!({"x": "199"})).await;
    stop.stop();
}

#[tokio::test]
async fn a_panic_in_one_decision_does_not_stop_the_others() {
    let member = Member::standalone();
    let stop = Stop::default();
    let clumsy = Controller { decide: |context, key| Ok(copy_badly(context, key)), ..COPIER };
    let running = rt::spawn(
        "decide",
        controller_manager::run(
            member.clone(),
            api(&member),
            vec![Reconciler::Controller(clumsy)],
            Default::default(),
            stop.clone(),
        ),
    );
    put(&member, "of-bad", json!({"x": "1"})).await;
    put(&member, "of-good", json!({"x": "1"})).await;
    copied(&member, "copy-good", &json!({"x": "1"})).await;
    put(&member, "of-good", json!({"x": "2"})).await;
    copied(&member, "copy-good", &json!({"x": "2"})).await;
    assert!(member.view().get_key(&key("copy-bad")).is_none());
    stop.stop();
    rt::timeout(Duration::from_secs(2), running).await.expect("ends in time").expect("no panic");
}

/// Creates a pod. Returns the revision at which the scheduler marks it as unschedulable.
async fn schedule(member: &Member, name: &str) -> Revision {
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": "ns", "name": name},
        "spec": {"schedulerName": "default-scheduler", "containers": [{"name": "main"}]},
    });
    let key = Key::new("pods", "ns", name);
    let change = Change::Put(api::kinds::body("pods", &pod).expect("a body"));
    let created =
        submit(member, vec![Write { key: key.clone(), condition: Condition::Absent, change }])
            .await;
    let revision = || member.view().get_key(&key).map_or(created, |pod| pod.revision);
    eventually_async("the scheduler decides", async || seen(revision(), |now| *now > created)).await
}

#[tokio::test]
async fn the_scheduler_does_not_wait_for_the_keys_of_controllers() {
    const BACKLOG: u64 = 2_000;
    let member = Member::standalone();
    let stop = Stop::default();
    let reconcilers = vec![Reconciler::Controller(COPIER), Reconciler::Scheduler(Box::default())];
    rt::spawn(
        "decide",
        controller_manager::run(
            member.clone(),
            api(&member),
            reconcilers,
            Default::default(),
            stop.clone(),
        ),
    );
    schedule(&member, "first").await;
    let original = |name: String| Write {
        key: key(&name),
        condition: Condition::Absent,
        change: map(&name, json!({})),
    };
    let queued =
        submit(&member, (0..BACKLOG).map(|number| original(format!("of-{number}"))).collect())
            .await;
    let copies_before = schedule(&member, "second").await.0 - queued.0;
    assert!(copies_before < BACKLOG / 2, "the pod waited for {copies_before} other writes");
    stop.stop();
}

/// Whether `of-slow` may finish its decision.
static IS_RELEASED: AtomicBool = AtomicBool::new(false);
static SLOW_DECISIONS: AtomicUsize = AtomicUsize::new(0);

/// The key `of-slow` is in another namespace. Its first decision is long, and its second one lasts
/// until the test releases it.
const BLOCKING: Controller = Controller {
    name: "blocking",
    keys: |event, _| match &*event.object.key.name {
        "slow" => vec![Key::new("configmaps", "tenant", "of-slow")],
        _ => Vec::new(),
    },
    all: |_| vec![Key::new("configmaps", "tenant", "of-slow")],
    decide: |_, _| {
        let began = rt::now();
        let is_first = SLOW_DECISIONS.fetch_add(1, SeqCst) == 0;
        let longest = if is_first { control::limits::SLOW_WORK } else { Duration::from_secs(300) };
        while rt::now().since(began) <= longest && !IS_RELEASED.load(SeqCst) {
            std::thread::park_timeout(Duration::from_millis(5));
        }
        SLOW_DECISIONS.fetch_add(1, SeqCst);
        Ok(Decision::idle())
    },
};

#[tokio::test]
async fn a_long_decision_does_not_delay_other_namespaces_again() {
    let member = Member::standalone();
    let stop = Stop::default();
    let reconcilers = [BLOCKING, COPIER].map(Reconciler::Controller).into();
    rt::spawn(
        "decide",
        controller_manager::run(
            member.clone(),
            api(&member),
            reconcilers,
            Default::default(),
            stop.clone(),
        ),
    );
    // Each decision counts when it starts and when it ends.
    let counted = async |count| {
        eventually_async("the key is decided", async || SLOW_DECISIONS.load(SeqCst) >= count).await;
    };
    counted(2).await;
    put(&member, "slow", json!({"x": "1"})).await;
    counted(3).await;

    put(&member, "slow", json!({"x": "2"})).await;
    put(&member, "of-a", json!({"x": "1"})).await;
    copied(&member, "copy-a", &json!({"x": "1"})).await;
    assert_eq!(SLOW_DECISIONS.load(SeqCst), 3, "the second decision still runs");

    IS_RELEASED.store(true, SeqCst);
    counted(6).await;
    stop.stop();
}
