//! `rutter apply`, `rutter undo` and `rutter restore`: show what would be written, ask, and write
//! it as one change.
mod preview;
pub(crate) mod reset;
mod wait;

use crate::failure::{EXIT_USAGE, Failure, Output};
use crate::flags::consent::ConsentFlags;
use crate::flags::object::ObjectArgument;
use crate::flags::scope::{ScopeFlags, ScopedConnection};
use crate::flags::undo::UndoSelection;
use crate::flags::when::When;
use crate::manifests::{ManifestFlags, Places};
use crate::output;
use api::history::API_VERSION;
use debugger::undo::messages::{RestoreSpec, Topic, TransactionSpec, TransactionStatus};
use debugger::undo::retry;
use hyper::Method;
use serde_json::{Value, json};
use wait::{Wait, WaitFlags};

const DRY_RUN: &str = "?dryRun=All";
/// With `--yes`, a repair is shown and tried so often if its objects change meanwhile.
const PREVIEWS_MAX: usize = 4;

#[derive(Debug, clap::Args)]
pub(crate) struct Apply {
    #[command(flatten)]
    manifests: ManifestFlags,
    /// The manager of the applied fields. Default: kubectl.
    #[arg(long)]
    field_manager: Option<String>,
    /// Take over the fields that others have set.
    #[arg(long, alias = "force-conflicts")]
    force: bool,
    #[command(flatten)]
    writing: WritingFlags,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Undo {
    #[command(flatten)]
    selection: UndoSelection,
    /// Overwrite the fields that were changed since, and delete the claims and dependents that are
    /// in conflict.
    #[arg(long)]
    force: bool,
    /// For a recording: print kubectl commands that make the change in the recorded cluster.
    #[arg(long, conflicts_with = "wait")]
    print: bool,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    writing: WritingFlags,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    object: ObjectArgument,
    /// The moment. Existing objects then get their earlier fields too. Default: just before the
    /// last deletion.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    at: Option<When>,
    /// Write the objects in several changes, if they are too many for one.
    #[arg(long)]
    in_parts: bool,
    /// Allow objects of an earlier namespace of the same name. Its new users can then read them.
    #[arg(long)]
    into_new_namespace: bool,
    /// Let controllers delete the claims and dependents that are in conflict.
    #[arg(long)]
    force: bool,
    /// For a recording: print kubectl commands that make the change in the recorded cluster.
    #[arg(long, conflicts_with = "wait")]
    print: bool,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    writing: WritingFlags,
}

#[derive(Debug, clap::Args)]
struct WritingFlags {
    #[command(flatten)]
    consent: ConsentFlags,
    #[command(flatten)]
    scope: ScopeFlags,
}

pub(crate) async fn apply(flags: &Apply, output: Output) -> Result<(), Failure> {
    if flags.manifests.reads_standard_input()
        && !flags.writing.consent.yes
        && !flags.writing.consent.dry_run
    {
        let what = "standard input has the objects, so it cannot answer a question";
        return Err(Failure::new(what, "add --yes or --dry-run").with_code(EXIT_USAGE));
    }
    let (objects, places) = flags.manifests.read()?;
    let mut spec = TransactionSpec {
        apply: objects,
        field_manager: flags.field_manager.clone(),
        force: flags.force,
        ..TransactionSpec::default()
    };
    let mut session = Session::open(&flags.writing, "Transaction", false, output).await?;
    session.places = places;
    let Some(shown) = session.ask(json!(spec)).await? else { return Ok(()) };
    // Only what a person has agreed to must be written exactly.
    spec.expect = (!flags.writing.consent.yes).then_some(shown.digest);
    let written = session.send(json!(spec), "").await?;
    session.report(&written);
    session.require_complete()
}

pub(crate) async fn undo(flags: &Undo, output: Output) -> Result<(), Failure> {
    let mut session = Session::open(&flags.writing, "Transaction", flags.print, output).await?;
    let undo = Some(flags.selection.spec(&mut session.connection).await?);
    let mut spec = TransactionSpec { undo, force: flags.force, ..TransactionSpec::default() };
    let shown = session.ask(json!(spec)).await?;
    let mut wait = Wait::begin(&flags.waiting, &flags.writing.scope, shown.as_ref()).await;
    if let Some(shown) = shown {
        spec.undo.clone_from(&shown.undo);
        wait.record(session.repair(&json!(spec), shown).await?);
    }
    wait.finish(output).await?;
    session.require_complete()
}

pub(crate) async fn restore(flags: &Restore, output: Output) -> Result<(), Failure> {
    let mut spec = RestoreSpec {
        object: flags.object.required()?,
        at: flags.at.clone().map(|when| when.0),
        in_parts: flags.in_parts,
        into_new_namespace: flags.into_new_namespace,
        force: flags.force,
        reset: None,
        expect: None,
    };
    let mut session = Session::open(&flags.writing, "Restore", flags.print, output).await?;
    let shown = session.ask(json!(spec)).await?;
    let mut wait = Wait::begin(&flags.waiting, &flags.writing.scope, shown.as_ref()).await;
    let Some(shown) = shown else {
        wait.finish(output).await?;
        return session.require_complete();
    };
    // An age means a later moment each time.
    spec.at = spec.at.and(shown.at.map(|at| at.to_string()));

    let mut revisions = Vec::new();
    let spec = json!(spec);
    let parts = write_parts(&mut session, &spec, shown, |written| {
        revisions.extend(written.revisions.map(|[first, _]| first.to_string()));
        wait.record(written);
    });
    parts.await.map_err(|failure| match revisions.len() {
        0 => failure,
        _ => Failure::incomplete(
            format!(
                "the parts of the revisions {} are written, but not the next one: {}",
                revisions.join(", "),
                failure.what
            ),
            failure.next,
        ),
    })?;
    wait.finish(output).await?;
    session.require_complete()
}

/// Writes a restore, and shows each further part before it is written.
async fn write_parts(
    session: &mut Session<'_>,
    spec: &Value,
    mut shown: TransactionStatus,
    mut record: impl FnMut(TransactionStatus),
) -> Result<(), Failure> {
    loop {
        let written = session.repair(spec, shown).await?;
        let remaining = written.remaining;
        record(written);
        if remaining == 0 {
            return Ok(());
        }

        shown = session.send(spec.clone(), DRY_RUN).await?;
        if shown.remaining >= remaining {
            let what = format!("{remaining} objects do not come back or do not stay");
            return Err(Failure::new(what, "see `rutter log --deleted`"));
        }
        session.show(&shown);
    }
}

struct Session<'a> {
    flags: &'a WritingFlags,
    connection: ScopedConnection,
    kind: &'static str,
    prints: bool,
    output: Output,
    /// Says what the printed or written change lacks.
    left_out: Option<Failure>,
    /// Only `apply` has any.
    places: Places,
}

impl<'a> Session<'a> {
    async fn open(
        flags: &'a WritingFlags,
        kind: &'static str,
        prints: bool,
        output: Output,
    ) -> Result<Self, Failure> {
        let writes = !prints && !flags.consent.dry_run;
        if writes && flags.scope.cluster.recording_dir().is_some() {
            let next = "add --print to an undo or a restore, or try the change in a fork";
            return Err(Failure::new("a recording cannot be changed, nor can an export", next));
        }
        if !prints {
            flags.consent.check(output)?;
        }
        if prints {
            output::begin_script();
        }
        let connection = flags.scope.connect().await?;
        if writes && flags.scope.cluster.stopped_dir().is_some() {
            let what = "nothing was written, because no cluster runs in this directory";
            return Err(Failure::new(what, "start it, or try the change in a fork"));
        }
        Ok(Self {
            flags,
            connection,
            kind,
            prints,
            output,
            left_out: None,
            places: Places::default(),
        })
    }

    /// Shows the result of a dry run, and returns it if it is to be written.
    async fn ask(&mut self, spec: Value) -> Result<Option<TransactionStatus>, Failure> {
        let mut shown = self.send(spec.clone(), DRY_RUN).await?;
        if self.prints && shown.commands.is_none() {
            return Err(Failure::new(
                "--print is for recordings",
                "use --dry-run to see the change",
            ));
        }
        let is_final = self.prints || self.flags.consent.dry_run || shown.objects.is_empty();
        if !shown.conflicts.is_empty() {
            self.add_forced_plan(spec, &mut shown).await;
        }
        if self.output == Output::Text || is_final {
            output::print(self.output, &json!(shown), |_| {
                let text = super::log::authors::preview(&shown)
                    + &preview::of(&shown, &self.connection.namespace);
                if self.prints { preview::script(&text, &shown) } else { text }
            });
        }
        if !shown.conflicts.is_empty() {
            let next = "add --force to write the whole plan";
            return Err(Failure::new("nothing was written, because of the conflicts", next));
        }
        if preview::is_all_left_out(&shown) {
            return Err(Failure::new(
                "no command can repair this",
                "edit the objects in the recorded cluster",
            ));
        }
        if is_final {
            self.left_out = preview::left_out(&shown);
            return Ok(None);
        }

        if !self.flags.consent.yes {
            output::confirm(&preview::question(&shown))?;
            // The server closes an idle connection.
            self.connection = self.flags.scope.connect().await?;
        }
        Ok(Some(shown))
    }

    /// An answer with conflicts has no objects, but --force would write more than the conflicts.
    async fn add_forced_plan(&mut self, mut spec: Value, shown: &mut TransactionStatus) {
        spec["force"] = true.into();
        match self.send(spec, DRY_RUN).await {
            Ok(forced) => {
                let conflicts = std::mem::take(&mut shown.conflicts);
                *shown = TransactionStatus { conflicts, ..forced };
                shown.remarks.retain(|remark| remark.topic != Topic::Overwritten);
            }
            Err(error) => shown.remark(Topic::Note, format!("--force would fail: {}", error.what)),
        }
    }

    /// Writes exactly the undo or the restore that was shown.
    async fn repair(
        &mut self,
        spec: &Value,
        mut shown: TransactionStatus,
    ) -> Result<TransactionStatus, Failure> {
        let mut previews = 1;
        loop {
            let mut spec = spec.clone();
            spec["expect"] = shown.digest.as_str().into();
            let failure = match self.send(spec.clone(), "").await {
                Ok(written) => return Ok(self.finish(shown, written)),
                Err(failure) => failure,
            };

            // The answer may have got lost. A dry run with the digest says what was written.
            self.connection = self.flags.scope.connect().await.map_err(|_| Failure {
                next: "it may have been written, so see `rutter log` before you try again".into(),
                ..Failure::new(&failure.what, "")
            })?;
            let Ok(again) = self.send(spec, DRY_RUN).await else { return Err(failure) };
            if again.revisions.is_some() {
                return Ok(self.finish(shown, again));
            }
            let has_changed = !retry::is_same_result(&again.digest, &shown.digest);
            let may_go_on = self.flags.consent.yes && again.conflicts.is_empty();
            if !has_changed || !may_go_on || previews == PREVIEWS_MAX {
                return Err(failure);
            }
            previews += 1;
            self.show(&again);
            shown = again;
        }
    }

    /// Prints the result of a repair. The answer to a repeated request has only its revisions.
    fn finish(&mut self, shown: TransactionStatus, answer: TransactionStatus) -> TransactionStatus {
        let mut written = match answer.revisions {
            Some(_) if answer.objects.is_empty() => {
                TransactionStatus { revisions: answer.revisions, ..shown }
            }
            _ => answer,
        };
        written.result = written.describe_result().unwrap_or_default();
        self.report(&written);
        written
    }

    /// Prints a plan that needs no further consent.
    fn show(&self, plan: &TransactionStatus) {
        if self.output == Output::Text {
            output::print(self.output, &json!(plan), |_| {
                preview::of(plan, &self.connection.namespace)
            });
        }
    }

    fn report(&mut self, written: &TransactionStatus) {
        output::print(self.output, &json!(written), |_| preview::result(written));
        self.left_out = self.left_out.take().or_else(|| preview::left_out(written));
    }

    fn require_complete(self) -> Result<(), Failure> {
        self.left_out.map_or(Ok(()), Err)
    }

    async fn send(&mut self, spec: Value, query: &str) -> Result<TransactionStatus, Failure> {
        #[derive(serde::Deserialize)]
        struct Answer {
            status: TransactionStatus,
        }
        let path = self.connection.path(&format!("{}s", self.kind.to_lowercase())) + query;
        let mut object = json!({"apiVersion": API_VERSION, "kind": self.kind});
        object["spec"] = spec;
        let cluster = &self.flags.scope.cluster;
        let explain = |code, body: &[u8]| self.places.refusal(code, body);
        let answer: Result<Answer, _> =
            self.connection.call_explaining(Method::POST, &path, Some(&object), explain).await;
        let mut status = answer
            .map_err(|failure| Failure { next: cluster.name_recording(&failure.next), ..failure })?
            .status;
        for remark in &mut status.remarks {
            remark.message = cluster.name_recording(&remark.message);
        }
        Ok(status)
    }
}
