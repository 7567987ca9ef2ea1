//! A client that sets up a shop, stages one incident among harmless changes, asks why, and judges
//! the answer. An incident has a guilty change, a cause outside the log, or no harm at all.
//!
//! Other faults would be further causes, so no drawn scenario has this workload. An incident
//! outlasts the fault phase, so it must end within the 15 minutes that a run waits for its clients.
mod changes;
mod judge;
mod programs;
mod repair;
mod shop;
mod tools;
mod traffic;

use super::worker::{Workload, WorkloadClient};
use crate::evidence::incidents::{Grade, JudgedIncident, RECORD};
use crate::faults::FaultTarget as _;
use crate::harness::addresses;
use changes::{Change, Harm, HarmSymptom};
use debugger::why::answer::Explanation;
use judge::{Flaw, Guilt};
use programs::{Programs, Wording};
use serde_json::{Value, json};
use shop::Shop;
use tools::Tool;
use traffic::Traffic;

pub(super) const WORKLOAD: Workload = Workload {
    name: "incidents",
    description: "stage an incident or a day without harm, ask why, and judge the answer",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// A start or a rollout takes less time.
const ROLLOUT_SECONDS: u64 = 15;
/// How long the shop runs undisturbed, and how long a cause waits for its occasion.
const QUIET_SECONDS: [u64; 5] = [0, 0, 5, 30, 130];
/// How long a program runs with a bad input. It is drawn independently of `QUIET_SECONDS`.
const HARM_DELAYS_MILLIS: [u64; 6] = [10, 300, 2_000, 8_000, 30_000, 90_000];

/// An incident whose answer is judged.
struct Staged {
    kind: String,
    answer: Explanation,
    result: Result<(), Flaw>,
}

async fn act(worker: &mut WorkloadClient) {
    let random = &mut worker.random;
    let app = *random.pick(&["web", "api"]);
    let delay_millis = *random.pick(&HARM_DELAYS_MILLIS);
    let wording = *random.pick(&[Wording::Precise, Wording::Vague]);
    let family = random.below(20);
    let programs = Programs::new(app, delay_millis, wording, Traffic::draw(random));
    let mut shop = Shop::new(worker, programs);
    let Staged { kind, answer, result } = match family {
        0..10 => harmful_change(&mut shop).await,
        10..14 => stopped_database(&mut shop).await,
        14..16 => old_leak(&mut shop).await,
        16 => dead_node(&mut shop).await,
        _ => harmless_day(&mut shop).await,
    };

    let remark = format!("verdict={:?}", answer.verdict);
    let record = match result {
        Ok(()) => JudgedIncident { kind, grade: Grade::Right, remark, details: Value::Null },
        Err(Flaw { grade, reason }) => {
            let details = json!({"story": shop.story, "answer": answer});
            JudgedIncident { kind, grade, remark: format!("{remark}: {reason}"), details }
        }
    };
    let map = json!({"metadata": {"name": RECORD}, "data": {RECORD: json!(record).to_string()}});
    shop.worker.ask("POST", &shop.path("configmaps"), map).await;
    shop.make(&Change::deletion(changes::NAMESPACE.into())).await;
    shop.make(&changes::pool("shop")).await;
}

/// Installs the shop, and lets it run for a while.
async fn open(shop: &mut Shop<'_>, tool: Tool) {
    shop.worker.namespace(&shop.namespace).await;
    shop.make(&changes::pool("shop")).await;
    tool.install(shop).await;
    shop.wait(ROLLOUT_SECONDS).await;
    shop.wait_one_of(&QUIET_SECONDS).await;
}

/// Asks about the workload of the incident, or about its Service.
async fn ask_about_app(shop: &mut Shop<'_>) -> Explanation {
    let kind = *shop.worker.random.pick(&["service", "deployment"]);
    shop.why(Some(&format!("{kind}/{}", shop.programs.app))).await
}

async fn harmful_change(shop: &mut Shop<'_>) -> Staged {
    let app = shop.programs.app;
    let harm = changes::harmful(&mut shop.worker.random, app);
    let tool = Tool::draw(&mut shop.worker.random, &harm.change);
    open(shop, tool).await;
    shop.add_noise().await;

    let forecast = shop.forecast(&harm.change).await;
    let operation = tool.operation(&mut shop.worker.random, app, &harm.change);
    let guilt = tool.deploy(shop, &operation, &harm.change).await;
    let alert = await_harm(shop, &harm).await;
    let answer = shop.why(Some(&alert)).await;

    let result = async {
        judge::with_guilty_change(&answer, &guilt, &shop.unread)?;
        ask_again(shop, &alert, &guilt).await?;
        repair::run(shop, &answer, &harm.change).await?;
        tool.check_drift(shop, &operation).await?;
        judge::forecast(&forecast, app)
    };
    let result = result.await;
    Staged {
        kind: format!("change/{}/{}", harm.name.replace(' ', "-"), tool.name()),
        answer,
        result,
    }
}

/// Makes harmless changes, and waits until the harm shows. Returns the object to ask about.
async fn await_harm(shop: &mut Shop<'_>, harm: &Harm) -> String {
    shop.pause().await;
    shop.add_noise().await;
    if harm.is_latent {
        shop.wait_one_of(&QUIET_SECONDS).await;
        shop.start_pod().await;
    }
    match harm.symptom {
        HarmSymptom::Crashes => shop.await_failures(2).await,
        // By then, the beginning may have left the last lines of the output.
        HarmSymptom::FailedRequests => shop.wait_one_of(&[45, 150, 300]).await,
        HarmSymptom::State => shop.wait_one_of(&[45, 45, 150]).await,
    }

    // The pods of `web` need `service/api`, but an old pod keeps serving during a failed rollout.
    let is_outage = !harm.is_latent && harm.change.patch["spec"]["template"].is_null();
    let reaches_client =
        is_outage || (!harm.is_latent && harm.symptom == HarmSymptom::FailedRequests);
    let asks_about_client = reaches_client && shop.worker.random.chance(500);
    format!("service/{}", if asks_about_client { "web" } else { shop.programs.app })
}

/// In some incidents, checks that the answer stays right after changes that nothing reads.
async fn ask_again(shop: &mut Shop<'_>, alert: &str, guilt: &Guilt) -> Result<(), Flaw> {
    if !shop.worker.random.chance(250) {
        return Ok(());
    }
    for _ in 0..3 {
        shop.make_unread_change().await;
    }
    let again = shop.why(Some(alert)).await;
    judge::with_guilty_change(&again, guilt, &shop.unread)
        .inspect_err(|_| shop.note(format!("the second answer is {}", json!(again))))
}

async fn stopped_database(shop: &mut Shop<'_>) -> Staged {
    open(shop, Tool::Edit).await;
    shop.add_noise().await;
    shop.wait_one_of(&[0, 10, 60, 90]).await;
    shop.note("the database stops");
    shop.programs.is_database_stopped = true;
    shop.await_failures(2).await;

    let name = match shop.programs.wording {
        Wording::Precise => "database-with-address",
        Wording::Vague => "database-vague",
    };
    without_change(name, ask_about_app(shop).await)
}

async fn old_leak(shop: &mut Shop<'_>) -> Staged {
    shop.programs.has_old_leak = true;
    shop.programs.delay_millis = shop.worker.random.between(40_000, 150_000);
    open(shop, Tool::Edit).await;
    if shop.worker.random.chance(500) {
        shop.await_failures(1).await;
    }
    shop.add_noise().await;
    shop.await_failures(2).await;
    without_change("old-leak", ask_about_app(shop).await)
}

async fn dead_node(shop: &mut Shop<'_>) -> Staged {
    open(shop, Tool::Edit).await;
    shop.add_noise().await;
    let harness = shop.worker.harness.clone();
    let node =
        harness.all_processes().into_iter().find(|node| addresses::name(*node) == changes::NODE);
    let node = node.expect("the workload runs only in a cluster with nodes");
    shop.note("the node loses power");
    harness.down(node, false);
    harness.reboot(node);
    // After five minutes, the pods are evicted, and their successors find no node.
    shop.wait_one_of(&[80, 120, 400]).await;

    let answer = ask_about_app(shop).await;
    harness.up(node);
    shop.wait(ROLLOUT_SECONDS).await;
    without_change("dead-node", answer)
}

fn without_change(name: &str, answer: Explanation) -> Staged {
    let result = judge::without_guilty_change(&answer);
    Staged { kind: format!("no-change/{name}"), answer, result }
}

async fn harmless_day(shop: &mut Shop<'_>) -> Staged {
    let app = shop.programs.app;
    open(shop, Tool::Edit).await;
    shop.add_noise().await;
    shop.wait(ROLLOUT_SECONDS).await;

    let name = match shop.worker.random.below(4) {
        0 => {
            shop.make(&changes::release(app, "1.5")).await;
            shop.wait_one_of(&[ROLLOUT_SECONDS, 60]).await;
            "rollout"
        }
        1 => {
            let replicas = shop.worker.random.between(1, 4);
            shop.make(&Change::set(format!("deployments/{app}"), "spec.replicas", replicas)).await;
            shop.wait_one_of(&[0, 1, ROLLOUT_SECONDS]).await;
            "scaling"
        }
        2 => {
            shop.send(shop::COLLEAGUE, "POST", "jobs", changes::job()).await;
            shop.wait(ROLLOUT_SECONDS).await;
            "finished-job"
        }
        _ => {
            shop.crash_once();
            shop.wait_one_of(&[300, 620]).await;
            "old-restart"
        }
    };

    let asks_about_namespace = shop.worker.random.chance(400);
    let answer =
        if asks_about_namespace { shop.why(None).await } else { ask_about_app(shop).await };
    let result = judge::without_harm(&answer);
    Staged { kind: format!("harmless/{name}"), answer, result }
}
