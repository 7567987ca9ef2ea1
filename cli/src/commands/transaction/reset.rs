//! `rutter reset`: puts all objects back to a moment, and the files that a mark has saved.
//!
//! The objects come first, so that no pod of the experiment is left to write into the restored
//! files. The pods that use those files are then deleted, and further rounds bring them back.
//!
//! Before the first write, the mark `before-reset` gets the present moment, and an annotation
//! beside it notes the reset. While that is there, the mark stays. So the same command completes a
//! reset that was killed, and that can still be taken back as a whole. People may have worked in
//! between, so that second run sets a mark of its own too.
use super::{DRY_RUN, Session, WritingFlags, preview};
use crate::commands::mark;
use crate::failure::{Failure, Output};
use crate::flags::scope::ScopedConnection;
use crate::flags::when::When;
use crate::home::ClusterHome;
use crate::named::container::ClusterContainer;
use crate::os::VolumeFiles;
use crate::output;
use api::kinds::core::pod::references::volume_claims;
use api::unstructured::{items, text};
use debugger::undo::messages::{ResetSpec, RestoreSpec, Topic, TransactionStatus};
use hyper::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;

/// The mark that takes the last reset back. Its namespace cannot be deleted.
const BEFORE: &str = "before-reset";
/// The mark that takes back only the run that has completed an interrupted reset.
const BEFORE_RETRY: &str = "before-retry";
const NAMESPACE: &str = "default";
const UNFINISHED: &str = "rutter.dev/unfinished-reset";
/// Owns the files that a reset puts back, because it may move the mark that has named them.
const TARGET: &str = "reset";
/// The state of the pods is discarded, so they need no time to save it.
const GRACE_SECONDS: u64 = 1;
const ROUND_PAUSE: Duration = Duration::from_millis(100);
const REPORT_EVERY: Duration = Duration::from_secs(3);
/// The command gives up after this time in which no deletion has ended.
const STANDSTILL_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, clap::Args)]
pub(crate) struct Reset {
    /// A mark. Any other moment, such as 15m, has only the objects, and no files of volumes.
    #[arg(value_name = "MARK", allow_hyphen_values = true)]
    moment: When,
    /// Do not wait for operators: remove their finalizers from the objects that go.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    writing: WritingFlags,
}

/// The value of the annotation `UNFINISHED`.
#[derive(Serialize, Deserialize)]
struct ResetNote {
    /// As the user has written it.
    moment: String,
    revision: u64,
    before: u64,
}

struct ResetRun<'a> {
    session: Session<'a>,
    files: Option<VolumeFiles>,
    note: ResetNote,
    round: ResetSpec,
    force: bool,
    /// The present revision, if this run continues an interrupted one.
    retried_at: Option<u64>,
}

pub(crate) async fn run(flags: &Reset, output: Output) -> Result<(), Failure> {
    let mut session = Session::open(&flags.writing, "Restore", false, output).await?;
    let files = match ClusterHome::find(&flags.writing.scope.cluster)? {
        Some(ClusterHome::Container(cluster)) => {
            let container = ClusterContainer::of(&cluster).expect("its home is a container");
            let line = flags.arguments(&session.connection.namespace, output);
            return container.run_to_end(&mut container.rutter(&line)?);
        }
        Some(ClusterHome::Dir(dir)) => VolumeFiles::open(&dir)?,
        None => None,
    };

    let server = &mut session.connection;
    let (marks, began) = mark::read(server, NAMESPACE).await?;
    let unfinished = marks["metadata"]["annotations"][UNFINISHED].as_str();
    let unfinished: Option<ResetNote> = unfinished.and_then(|text| serde_json::from_str(text).ok());
    let unfinished = unfinished.filter(|note| note.moment == flags.moment.0);
    let revision = match &unfinished {
        // The interrupted run has moved these marks itself.
        Some(note) if [BEFORE, BEFORE_RETRY].contains(&&*note.moment) => note.revision,
        _ => flags.moment.resolve(server).await?.0,
    };
    let earlier = unfinished.filter(|note| note.revision == revision).map(|note| note.before);
    let note =
        ResetNote { moment: flags.moment.0.clone(), revision, before: earlier.unwrap_or(began) };
    let mut round = ResetSpec { began: Some(began), ..ResetSpec::default() };
    if let Some(files) = &files {
        round.saved_claims = files.saved_claims(revision)?;
        files.check_users(server, &round.saved_claims).await?;
    }

    let mut reset = ResetRun {
        session,
        files,
        note,
        round,
        force: flags.force,
        retried_at: earlier.map(|_| began),
    };
    let mut shown = reset.send(None, DRY_RUN).await?;
    if earlier.is_some() {
        let message = format!(
            "this reset was interrupted, so {BEFORE} stays, and {BEFORE_RETRY} marks the present"
        );
        shown.remark(Topic::Note, message);
    }
    let has_work = !shown.objects.is_empty()
        || shown.remaining > 0
        || !reset.round.saved_claims.is_empty()
        || earlier.is_some();
    let is_final = !has_work || flags.writing.consent.dry_run;
    if output == Output::Text || is_final {
        let namespace = &reset.session.connection.namespace;
        output::print(output, &json!(shown), |_| preview::of_reset(&shown, namespace, has_work));
    }
    if is_final {
        return preview::left_out(&shown).map_or(Ok(()), Err);
    }
    reset.confirm_and_write(&shown).await
}

impl Reset {
    /// The same command for a cluster's container.
    fn arguments(&self, namespace: &str, output: Output) -> Vec<String> {
        let consent = &self.writing.consent;
        let switches =
            [("--force", self.force), ("--yes", consent.yes), ("--dry-run", consent.dry_run)];
        let mut line = vec![output.argument(), "reset".into(), format!("--namespace={namespace}")];
        line.extend(switches.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| (*flag).into()));
        line.extend(["--".into(), self.moment.0.clone()]);
        line
    }
}

impl ResetRun<'_> {
    async fn confirm_and_write(mut self, shown: &TransactionStatus) -> Result<(), Failure> {
        let flags = self.session.flags;
        if !flags.consent.yes {
            output::confirm("Reset the cluster?")?;
            // The server closes an idle connection.
            self.session.connection = flags.scope.connect().await?;
        }
        self.begin(shown).await?;
        // Only what a person has agreed to must be written exactly.
        let expect = (!flags.consent.yes).then(|| shown.digest.clone());
        let mut written = self.send(expect, "").await?;
        self.complete_objects().await?;

        let ResetNote { revision, before, .. } = self.note;
        let mut restored = Vec::new();
        if let Some(files) = &self.files {
            let server = &mut self.session.connection;
            // An earlier reset has also put aside the files of the claims that it brought back.
            files.retain_existing(server, &mut self.round.saved_claims).await?;
            restored = files.put_back(server, &self.round.saved_claims, revision, before).await?;
            mark::bring_back(server, &files.owners()?).await?;
        }
        if !restored.is_empty() {
            delete_pods(&mut self.session.connection, |pod| uses_any(pod, &restored)).await?;
            self.complete_objects().await?;
        }
        self.end().await?;

        let back = api::format::shell::Command::new("rutter reset").word(BEFORE);
        written.result = format!("The cluster is reset; `{back}` takes that back.");
        if self.retried_at.is_some() {
            let back = api::format::shell::Command::new("rutter reset").word(BEFORE_RETRY);
            written.result += &format!(" `{back}` has the work since its interruption.");
        }
        let mut result = json!(written);
        result["restoredClaims"] = json!(restored);
        result["before"] = before.into();
        output::print(self.session.output, &result, |_| format!("{}\n", written.result));
        match self.round.saved_claims.iter().find(|claim| !restored.contains(claim)) {
            Some(claim) => Err(Failure::incomplete(
                format!("the claim {claim} has not got its files, because it has no local volume"),
                "start a pod that uses it, and run the command again",
            )),
            None => preview::left_out(&written).map_or(Ok(()), Err),
        }
    }

    /// Sets the mark that takes the reset back, and saves the files of the claims that will go.
    async fn begin(&mut self, shown: &TransactionStatus) -> Result<(), Failure> {
        let ResetNote { revision, before, .. } = self.note;
        let server = &mut self.session.connection;
        if let Some(files) = &self.files {
            let owner = mark::owner(NAMESPACE, BEFORE);
            files.assign(&[(TARGET, Some(revision)), (&owner, Some(before))])?;
            let saved = files.saved_claims(before)?;
            let going = shown
                .data
                .iter()
                .filter_map(|data| Some(format!("{}/{}", data.namespace, data.claim.as_ref()?)));
            let mut going = Vec::from_iter(going);
            if let Some(present) = self.retried_at {
                files.assign(&[(&mark::owner(NAMESPACE, BEFORE_RETRY), Some(present))])?;
                files
                    .save(server, present, &[&going[..], &self.round.saved_claims].concat())
                    .await?;
            }
            going.retain(|claim| !saved.contains(claim));
            files.save(server, before, &going).await?;
        }
        let mut marks = json!({BEFORE: before.to_string()});
        if let Some(present) = self.retried_at {
            marks[BEFORE_RETRY] = present.to_string().into();
        }
        let annotations = json!({UNFINISHED: json!(self.note).to_string()});
        mark::write(server, NAMESPACE, marks, annotations).await
    }

    async fn end(&mut self) -> Result<(), Failure> {
        let server = &mut self.session.connection;
        mark::write(server, NAMESPACE, json!({}), json!({UNFINISHED: null})).await?;
        self.files.as_ref().map_or(Ok(()), |files| files.assign(&[(TARGET, None)]))
    }

    /// Writes further rounds until all that is to go has gone, and all that was there is back.
    async fn complete_objects(&mut self) -> Result<(), Failure> {
        self.round.remove_finalizers = self.force;
        let mut least = (usize::MAX, rt::now());
        let mut reported = rt::now();
        loop {
            delete_pods(&mut self.session.connection, is_stopping_slowly).await?;
            let status = self.send(None, "").await?;
            if status.remaining == 0 {
                return Ok(());
            }

            let awaited = status.awaited.join(", ");
            if status.remaining < least.0 {
                least = (status.remaining, rt::now());
            } else if rt::now().since(least.1) > STANDSTILL_MAX {
                return Err(Failure::incomplete(
                    format!("the reset is not complete, because it waits for the end of {awaited}"),
                    "ask `rutter why`, and run the command again; --force removes the finalizers \
                     of operators",
                ));
            }
            if rt::now().since(reported) > REPORT_EVERY {
                reported = rt::now();
                output::remark(&format!("waiting for {} objects: {awaited}", status.remaining));
            }
            rt::sleep(ROUND_PAUSE).await;
        }
    }

    async fn send(
        &mut self,
        expect: Option<String>,
        query: &str,
    ) -> Result<TransactionStatus, Failure> {
        let at = Some(self.note.revision.to_string());
        let spec =
            RestoreSpec { at, reset: Some(self.round.clone()), expect, ..RestoreSpec::default() };
        self.session.send(json!(spec), query).await
    }
}

/// Deletes the chosen pods of all namespaces, or shortens their grace period.
async fn delete_pods(
    server: &mut ScopedConnection,
    is_chosen: impl Fn(&Value) -> bool,
) -> Result<(), Failure> {
    let pods: Value = server.call(Method::GET, "/api/v1/pods", None).await?;
    for pod in items(&pods, "items").iter().filter(|pod| is_chosen(pod)) {
        let [namespace, name, uid] =
            ["namespace", "name", "uid"].map(|key| text(&pod["metadata"], key));
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}");
        let options = json!({"gracePeriodSeconds": GRACE_SECONDS, "preconditions": {"uid": uid}});
        let body = Some(options.to_string().into());
        match server.connection.call(Method::DELETE, &path, body).await? {
            // The pod has gone by itself.
            (..300 | 404 | 409, _) => {}
            (status, body) => return Err(crate::flags::scope::refusal(status, &body)),
        }
    }
    Ok(())
}

fn is_stopping_slowly(pod: &Value) -> bool {
    pod["metadata"]["deletionGracePeriodSeconds"].as_u64() > Some(GRACE_SECONDS)
}

/// A pod that has finished would run again, and has no files open.
fn uses_any(pod: &Value, claims: &[String]) -> bool {
    let namespace = text(pod, "/metadata/namespace");
    !matches!(text(pod, "/status/phase"), "Succeeded" | "Failed")
        && volume_claims(pod).any(|used| claims.contains(&format!("{namespace}/{}", used.name)))
}
