//! The client's requests to the shop's namespace, and the time between them.
use super::changes::{self, Change};
use super::judge::Revisions;
use super::programs::{Defect, Programs, has_failed};
use crate::adapters::machine::{Machine, StartedContainer};
use crate::harness::api_client::ApiRequest;
use crate::workloads::worker::{WorkloadClient, items, name};
use api::history::API_VERSION;
use api::unstructured::unset;
use debugger::forecast::Forecast;
use debugger::why::answer::{Container, Explanation};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

/// The program of the harmless changes, which keeps them out of the harmful operation.
pub(super) const COLLEAGUE: &str = "k9s/v0.50.0";
/// The seconds between two changes.
const PAUSES: [u64; 5] = [0, 0, 1, 3, 12];
/// How often in a second the client ends the containers whose programs fail.
const TICKS: u32 = 4;
/// The time from the start of a container until it gets requests.
const READY_AFTER: Duration = Duration::from_secs(2);
/// A rollout and the first back-offs of a container take less time.
const RESTARTS_SECONDS: u64 = 60;

pub(super) struct Shop<'a> {
    pub(super) worker: &'a mut WorkloadClient,
    pub(super) namespace: String,
    pub(super) programs: Programs,
    /// The harmless changes that no container of `web` or `api` reads.
    pub(super) unread: Vec<Revisions>,
    /// What the client has done and seen, for the report of a wrong answer.
    pub(super) story: Vec<String>,
    machine: Machine,
    /// The number of requests that each container has served, by its id.
    served: BTreeMap<String, u64>,
}

impl<'a> Shop<'a> {
    pub(super) fn new(worker: &'a mut WorkloadClient, programs: Programs) -> Self {
        let namespace = format!("shop-{}", worker.random.below(1 << 30));
        let machine = worker.harness.machines().remove(changes::NODE);
        let machine = machine.expect("the workload runs only in a cluster with nodes");
        Self {
            worker,
            namespace,
            programs,
            unread: Vec::new(),
            story: Vec::new(),
            machine,
            served: BTreeMap::new(),
        }
    }

    pub(super) fn note(&mut self, text: impl Display) {
        self.story.push(format!("{} at {}: {text}", rt::wall().rfc3339(), self.revision()));
    }

    pub(super) fn revision(&self) -> u64 {
        self.worker.harness.newest_view().revision().0
    }

    /// `object` is `RESOURCE` or `RESOURCE/NAME`, with or without a query.
    pub(super) fn path(&self, object: &str) -> String {
        let namespace = &self.namespace;
        if let Some(query) = object.strip_prefix(changes::NAMESPACE) {
            return format!("/api/v1/namespaces/{namespace}{query}");
        }
        let root = match object.split('/').next() {
            Some("nodes") => return format!("/api/v1/{object}"),
            Some("deployments") => "apis/apps/v1",
            Some("jobs") => "apis/batch/v1",
            Some("networkpolicies") => "apis/networking.k8s.io/v1",
            Some("explanations" | "forecasts" | "restores" | "transactions") => {
                &format!("apis/{API_VERSION}")
            }
            _ => "api/v1",
        };
        format!("/{root}/namespaces/{namespace}/{object}")
    }

    /// Returns the response. After a failure it returns null, and the story has the error.
    pub(super) async fn send(
        &mut self,
        program: &str,
        method: &str,
        object: &str,
        body: Value,
    ) -> Value {
        let mut request = ApiRequest::json(method, &self.path(object), body);
        request.content_type = request.content_type.replace("merge", "strategic-merge");
        request.user_agent = program.into();
        match self.worker.send(request).await {
            Some((200..300, response)) => response,
            failure => {
                let message = failure.map(|(_, status)| status["message"].to_string());
                self.note(format!(
                    "{method} {object} fails: {}",
                    message.unwrap_or("timeout".into())
                ));
                Value::Null
            }
        }
    }

    pub(super) async fn get(&mut self, object: &str) -> Value {
        self.send(COLLEAGUE, "GET", object, Value::Null).await
    }

    /// Makes a change, without a note in the story.
    pub(super) async fn write(&mut self, program: &str, change: &Change, query: &str) -> Revisions {
        let method = if change.patch.is_null() { "DELETE" } else { "PATCH" };
        let first = self.revision() + 1;
        self.send(program, method, &format!("{}{query}", change.object), change.patch.clone())
            .await;
        first..=self.revision()
    }

    /// Makes a harmless change.
    pub(super) async fn make(&mut self, change: &Change) -> Revisions {
        let revisions = self.write(COLLEAGUE, change, "").await;
        self.note(format!("harmless: {} {}", change.object, change.patch));
        revisions
    }

    pub(super) async fn make_unread_change(&mut self) {
        let change = changes::unread(&mut self.worker.random);
        let revisions = self.make(&change).await;
        self.unread.push(revisions);
    }

    pub(super) async fn add_noise(&mut self) {
        for _ in 0..self.worker.random.below(5) {
            if self.worker.random.chance(500) {
                let change = changes::read(&mut self.worker.random, self.programs.app);
                self.make(&change).await;
            } else {
                self.make_unread_change().await;
            }
            self.pause().await;
        }
    }

    /// Makes the workload of the incident start a pod.
    pub(super) async fn start_pod(&mut self) {
        let app = self.programs.app;
        if self.worker.random.chance(500) {
            self.make(&changes::restart(app)).await;
            return;
        }
        let pods = self.get(&format!("pods?labelSelector=app%3D{app}")).await;
        for pod in items(&pods).map(name) {
            self.make(&Change::deletion(format!("pods/{pod}"))).await;
        }
    }

    /// The running containers of the incident's workload.
    pub(super) fn running(&self) -> Vec<StartedContainer> {
        let mut containers = self.machine.started_containers(&self.namespace, self.programs.app);
        containers.retain(|container| container.end.is_none());
        containers
    }

    pub(super) fn crash_once(&mut self) {
        if let Some(container) = self.running().first() {
            self.machine.end(&container.id, 1, "Error");
            self.note(format!("{} crashes once", container.pod));
        }
    }

    /// Lets time pass, in which the programs with a defect fail.
    pub(super) async fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds * u64::from(TICKS) {
            rt::sleep(Duration::from_secs(1) / TICKS).await;
            self.serve();
            for container in self.running() {
                if let Some((code, reason)) = self.programs.exit(&container, rt::wall()) {
                    self.machine.end(&container.id, code, reason);
                }
            }
        }
    }

    /// Lets `web` and `api` print the lines for the requests that are due.
    fn serve(&mut self) {
        let traffic = self.programs.traffic;
        let now = rt::wall();
        let fails = |container: &StartedContainer| {
            self.programs.defect(container) == Some(Defect::Requests)
        };
        // `web` meets a pod of `api` only when that is ready.
        let is_ready = |container: &StartedContainer| now.since(container.started) > READY_AFTER;
        let api_fails = self.programs.app == "api"
            && self.running().iter().any(|api| fails(api) && is_ready(api));
        for app in ["web", "api"] {
            let containers = self.machine.started_containers(&self.namespace, app);
            for container in containers.into_iter().filter(|container| container.end.is_none()) {
                let is_broken = fails(&container) || (app == "web" && api_fails);
                let due = (now.0 - container.started.0.min(now.0)) / traffic.interval_millis;
                let served = self.served.insert(container.id.clone(), due).unwrap_or(0);
                for number in served..due {
                    for line in traffic.lines(number, is_broken).lines() {
                        self.machine.print(&container.id, now, line);
                    }
                }
            }
        }
    }

    pub(super) async fn wait_one_of(&mut self, seconds: &[u64]) {
        let seconds = *self.worker.random.pick(seconds);
        self.wait(seconds).await;
    }

    pub(super) async fn pause(&mut self) {
        self.wait_one_of(&PAUSES).await;
    }

    /// Waits until one pod has failed `count` times, and then for the reaction of a person.
    pub(super) async fn await_failures(&mut self, count: u64) {
        let mut failed: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let began = rt::wall();
        for _ in 0..count * self.programs.delay_millis / 1_000 + RESTARTS_SECONDS {
            self.wait(1).await;
            let mut is_reached = false;
            let containers = self.machine.started_containers(&self.namespace, self.programs.app);
            for container in containers.into_iter().filter(has_failed) {
                // A pod that has failed only before this call may be about to be replaced.
                let is_recent = container.end.is_some_and(|exit| exit.finished > began);
                let runs = failed.entry(container.pod).or_default();
                runs.insert(container.id);
                is_reached |= is_recent && runs.len() as u64 >= count;
            }
            if is_reached {
                break;
            }
        }
        self.wait_one_of(&[3, 8, 25]).await;
    }

    /// The object after a patch, as a file would have it.
    pub(super) async fn manifest(&mut self, change: &Change) -> Value {
        let dry_run = format!("{}?dryRun=All", change.object);
        let mut object = self.send(COLLEAGUE, "PATCH", &dry_run, change.patch.clone()).await;
        unset(&mut object, &["status"]);
        for field in [
            "annotations",
            "creationTimestamp",
            "generation",
            "managedFields",
            "resourceVersion",
            "uid",
        ] {
            unset(&mut object, &["metadata", field]);
        }
        object
    }

    pub(super) async fn forecast(&mut self, change: &Change) -> Forecast {
        let spec = match change.patch {
            Value::Null => json!({"delete": change.object}),
            _ => json!({"apply": [self.manifest(change).await]}),
        };
        let forecast: Forecast = self.ask("forecasts", spec).await;
        self.note(format!("forecast: {}", forecast.sentences.join(" | ")));
        forecast
    }

    /// Asks as the CLI does: again with the output of each container that an answer names.
    pub(super) async fn why(&mut self, object: Option<&str>) -> Explanation {
        self.note(format!("why {}, with {:?}", object.unwrap_or("the namespace"), self.programs));
        let mut outputs = std::collections::BTreeMap::new();
        loop {
            let question = json!({"object": object, "outputs": outputs});
            let answer: Explanation = self.ask("explanations", question).await;
            let new = answer.containers.iter().filter(|new| !outputs.contains_key(&new.id()));
            let read: Vec<_> = new.filter_map(|new| Some((new.id(), self.output(new)?))).collect();
            if read.is_empty() {
                return answer;
            }
            for (id, output) in read {
                self.note(format!("{id} ends with: {}", output.lines().last().unwrap_or_default()));
                outputs.insert(id, output);
            }
        }
    }

    /// `None` if the container has never run.
    fn output(&self, container: &Container) -> Option<String> {
        let mut runs = self.machine.started_containers(&container.namespace, &container.pod);
        runs.retain(|run| !container.previous || run.end.is_some());
        let run = runs.iter().max_by_key(|run| run.started)?;
        Some(self.programs.output(run, &self.machine.printed(&run.id)))
    }

    async fn ask<T: DeserializeOwned + Default>(&mut self, resource: &str, spec: Value) -> T {
        let mut response = self.send("rutter", "POST", resource, json!({"spec": spec})).await;
        // The story has the error of a failed request, and the judge accepts no empty answer.
        serde_json::from_value(response["status"].take()).unwrap_or_default()
    }
}
