//! A load generator for benchmarks that runs inside the member: concurrent writers create
//! ConfigMaps directly in the log, and delete them afterwards unless `keep` is set.
use crate::error::Cause;
use crate::submit::{Actor, submit};
use api::status::Status;
use api::typed::core_v1::ConfigMap;
use consensus::Member;
use model::command::{Change, Condition, Outcome, Write};
use model::object::key::Key;
use reconciler::MEMBER_ACTOR;
use rt::IgnoreError as _;
use serde_json::{Value, json};
use std::time::Duration;

const LOAD: Actor<'static> = Actor { actor: MEMBER_ACTOR, agent: "load" };

/// Limits of the parameters.
const CLIENTS_MAX: u64 = 4_096;
const SIZE_MAX: u64 = 1024 * 1024;
const SECONDS_MAX: u64 = 600;
const OBJECTS_MAX: u64 = 10_000_000;
/// The delay after a failed write.
const PAUSE: Duration = Duration::from_millis(10);

/// The parameters of one run.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Load {
    /// The number of concurrent writers.
    pub clients: u64,
    /// The approximate size of an object in bytes.
    pub size: u64,
    pub seconds: u64,
    /// Stop early after this many objects.
    pub objects: Option<u64>,
    pub keep: bool,
}

impl Default for Load {
    fn default() -> Self {
        Self { clients: 1, size: 1_024, seconds: 1, objects: None, keep: false }
    }
}

#[derive(Default)]
struct Measurements {
    latencies_us: Vec<u64>,
    errors: u64,
    error: Option<String>,
}

/// Runs concurrent writers until the time is up or all objects are written, and returns the latency
/// of each write. The writers bypass the API server, so this measures the log alone.
///
/// # Errors
/// If a parameter is out of range, or a writer panics.
pub(crate) async fn run(member: &Member, load: &Load) -> Result<Value, Status> {
    let in_range = (1..=CLIENTS_MAX).contains(&load.clients)
        && load.size <= SIZE_MAX
        && (1..=SECONDS_MAX).contains(&load.seconds)
        && load.objects.is_none_or(|objects| (1..=OBJECTS_MAX).contains(&objects));
    if !in_range {
        return Err(Status::bad_request(format!(
            "load parameters out of range: use clients 1 to {CLIENTS_MAX}, size up to {SIZE_MAX}, \
             seconds 1 to {SECONDS_MAX}, objects 1 to {OBJECTS_MAX}"
        )));
    }

    // Start all writers before waiting for any. The random prefix keeps their names apart from
    // those of other runs.
    let began = rt::now();
    let end = began.after(Duration::from_secs(load.seconds));
    let salt = format!("load-{:x}", rt::random());
    let writers: Vec<_> = (0..load.clients)
        .map(|client| {
            // Divide the objects evenly; the first writers take the remainder.
            let share =
                load.objects.map(|all| all / load.clients + u64::from(client < all % load.clients));
            let load_writer = LoadWriter {
                member: member.clone(),
                name: format!("{salt}-{client}"),
                size: load.size,
            };
            rt::spawn(
                "load",
                async move { load_writer.write(end, share.unwrap_or(u64::MAX)).await },
            )
        })
        .collect();

    let mut all = Measurements::default();
    let mut created = Vec::new();
    for writer in writers {
        let (load_writer, measured) =
            writer.await.map_err(|_| Status::internal("a writer of the load has panicked"))?;
        created.push((load_writer, measured.latencies_us.len() as u64));
        all.latencies_us.extend(measured.latencies_us);
        all.errors += measured.errors;
        all.error = all.error.or(measured.error);
    }

    // The time is taken before the deletions, which are not part of the measurement.
    let elapsed = rt::now().since(began).as_micros();
    if !load.keep {
        let cleanups = created.into_iter().map(|(load_writer, created)| {
            rt::spawn("load", async move { load_writer.delete(created).await })
        });
        for load_writer in cleanups.collect::<Vec<_>>() {
            load_writer.await.ignore_error("a panic is printed, and changes no measurement");
        }
    }
    Ok(json!({
        "operations": all.latencies_us.len(), "latencies_us": all.latencies_us,
        "errors": all.errors, "error": all.error,
        "elapsed_us": u64::try_from(elapsed).unwrap_or(u64::MAX),
    }))
}

struct LoadWriter {
    member: Member,
    name: String,
    size: u64,
}

impl LoadWriter {
    async fn write(self, end: rt::Instant, share: u64) -> (Self, Measurements) {
        let mut measured = Measurements::default();
        let filler = "x".repeat(usize::try_from(self.size).unwrap_or(0));
        while (measured.latencies_us.len() as u64) < share && rt::now() < end {
            let key = self.key(measured.latencies_us.len() as u64);
            let object = json!({
                "apiVersion": "v1", "kind": "ConfigMap",
                "metadata": {"namespace": &*key.namespace, "name": &*key.name},
                "data": {"filler": filler},
            });
            let Ok(body) = api::kinds::body(ConfigMap::RESOURCE, &object) else { break };
            let began = rt::now();
            match self.put(&key, Condition::Absent, Change::Put(body)).await {
                Ok(()) => {
                    measured.latencies_us.push(
                        u64::try_from(rt::now().since(began).as_micros()).unwrap_or(u64::MAX),
                    );
                }
                Err(error) => {
                    measured.errors += 1;
                    measured.error.get_or_insert(error.to_string());
                    rt::sleep(PAUSE).await;
                }
            }
        }
        (self, measured)
    }

    async fn delete(self, created: u64) {
        let mut left = 0_u64;
        for number in 0..created {
            let deleted = self.put(&self.key(number), Condition::Exists, Change::Delete).await;
            left += u64::from(deleted.is_err());
        }
        if left > 0 {
            let prefix = self.name;
            tracing::warn!(prefix, left, "a load's ConfigMaps stay in kube-system; delete them");
        }
    }

    fn key(&self, number: u64) -> Key {
        Key::new(ConfigMap::RESOURCE, "kube-system", &format!("{}-{number}", self.name))
    }

    async fn put(&self, key: &Key, condition: Condition, change: Change) -> Result<(), Cause> {
        let writes = vec![Write { key: key.clone(), condition, change }];
        match submit(&self.member, LOAD, self.member.view().revision(), writes).await {
            Ok(Outcome::Done { .. }) => Ok(()),
            Ok(Outcome::Refused { refusal, .. }) => Err(format!("refused: {refusal:?}").into()),
            Err(error) => Err(error.into()),
        }
    }
}
