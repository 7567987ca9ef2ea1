//! `rutter apply`, `rutter undo` and `rutter restore`: show what would be written, ask, and write
//! it as one change.
mod preview;
mod wait;

use crate::failure::{EXIT_USAGE, Failure, Output};
use crate::flags::consent::ConsentFlags;
use crate::flags::object::ObjectArgument;
use crate::flags::scope::{ScopeFlags, ScopedConnection};
use crate::flags::when::When;
use crate::manifests::ManifestFlags;
use crate::output;
use api::history::API_VERSION;
use api::server_side_apply::difference::FieldPath;
use debugger::undo::messages::{RestoreSpec, Topic, TransactionSpec, TransactionStatus, UndoSpec};
use hyper::Method;
use serde_json::{Value, json};
use wait::{Wait, WaitFlags};

const DRY_RUN: &str = "?dryRun=All";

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
    /// A revision, a range such as 120..140 or 5m..now, or an object such as configmap/web for its
    /// last change. Default: your last operation.
    #[arg(value_name = "REVISION|OBJECT", num_args = 0..=3)]
    words: Vec<String>,
    /// Take back the whole operation, such as a Helm upgrade, that the change belongs to.
    #[arg(long)]
    operation: bool,
    /// Take back only this field: data.MODE.
    #[arg(long, value_name = "PATH")]
    field: Option<FieldPath>,
    /// Overwrite the fields that were changed since.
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
    /// Bring back the missing objects in several changes, if they are too many for one.
    #[arg(long)]
    in_parts: bool,
    /// Allow objects of an earlier namespace of the same name. Its new users can then read them.
    #[arg(long)]
    into_new_namespace: bool,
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
    let mut spec = TransactionSpec {
        apply: flags.manifests.read()?,
        field_manager: flags.field_manager.clone(),
        force: flags.force,
        ..TransactionSpec::default()
    };
    let mut session = Session::open(&flags.writing, "Transaction", false, output).await?;
    let Some(shown) = session.ask(json!(spec)).await? else { return Ok(()) };
    spec.expect = session.expectation(&shown);
    session.write(json!(spec)).await?;
    session.require_complete()
}

pub(crate) async fn undo(flags: &Undo, output: Output) -> Result<(), Failure> {
    let mut session = Session::open(&flags.writing, "Transaction", flags.print, output).await?;
    let undo = Some(flags.selection(&mut session.connection).await?);
    let mut spec = TransactionSpec { undo, force: flags.force, ..TransactionSpec::default() };
    let shown = session.ask(json!(spec)).await?;
    let mut wait = Wait::begin(&flags.waiting, &flags.writing.scope, shown.as_ref()).await;
    if let Some(shown) = shown {
        spec.expect = session.expectation(&shown);
        spec.undo = shown.undo;
        wait.record(session.write(json!(spec)).await?);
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
        expect: None,
    };
    let mut session = Session::open(&flags.writing, "Restore", flags.print, output).await?;
    let shown = session.ask(json!(spec)).await?;
    let mut wait = Wait::begin(&flags.waiting, &flags.writing.scope, shown.as_ref()).await;
    let Some(shown) = shown else {
        wait.finish(output).await?;
        return session.require_complete();
    };
    spec.expect = session.expectation(&shown);
    // An age means a later moment each time.
    spec.at = spec.at.and(shown.at.map(|at| at.to_string()));

    let mut remaining = usize::MAX;
    while remaining > 0 {
        let written = session.write(json!(spec)).await?;
        if written.remaining >= remaining {
            let what = format!("{remaining} objects do not come back or do not stay");
            return Err(Failure::new(what, "see `rutter log --deleted`"));
        }
        remaining = written.remaining;
        spec.expect = None;
        wait.record(written);
    }
    wait.finish(output).await?;
    session.require_complete()
}

impl Undo {
    async fn selection(&self, server: &mut ScopedConnection) -> Result<UndoSpec, Failure> {
        let first = self.words.first().map_or("", String::as_str);
        let (revision, through) = match first.split_once("..") {
            Some((since, until)) if !first.contains('/') => {
                Some(resolve_range(server, since, until).await?).unzip()
            }
            _ => (first.parse().ok(), None),
        };
        let object = &self.words[usize::from(revision.is_some())..];
        Ok(UndoSpec {
            revision,
            through,
            operation: self.operation,
            object: (!object.is_empty()).then(|| object.join("/")),
            field: self.field.clone(),
        })
    }
}

/// Returns the first and the last revision. A revision at the start is included. Any other moment
/// names a state, so the range begins after it.
async fn resolve_range(
    server: &mut ScopedConnection,
    since: &str,
    until: &str,
) -> Result<(u64, u64), Failure> {
    let invalid = |error| Failure::new(error, "see `rutter help undo`").with_code(EXIT_USAGE);
    let start: When = since.parse().map_err(invalid)?;
    let end: When = until.parse().map_err(invalid)?;
    let first = match start.revision() {
        Some(revision) => revision.0,
        None => start.resolve(server).await?.0 + 1,
    };
    let last = match end.revision() {
        Some(revision) => revision.0,
        None => end.resolve(server).await?.0,
    };
    if first > last {
        let what = format!("nothing was changed from {since} to {until}");
        return Err(Failure::new(what, "start the range at an earlier moment"));
    }
    Ok((first, last))
}

fn leaves_out(status: &TransactionStatus) -> bool {
    status.remarks.iter().any(|remark| matches!(remark.topic, Topic::Lost | Topic::Incomplete))
}

struct Session<'a> {
    flags: &'a WritingFlags,
    connection: ScopedConnection,
    kind: &'static str,
    prints: bool,
    output: Output,
    /// Whether the printed or written change lacks something that was asked for.
    has_left_out: bool,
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
        Ok(Self { flags, connection, kind, prints, output, has_left_out: false })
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
                let text = preview::of(&shown, &self.connection.namespace);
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
            self.has_left_out = !self.flags.consent.dry_run && leaves_out(&shown);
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
                shown.objects = forced.objects;
                shown.remarks = forced.remarks;
                shown.remarks.retain(|remark| remark.topic != Topic::Overwritten);
            }
            Err(error) => shown.remark(Topic::Note, format!("--force would fail: {}", error.what)),
        }
    }

    /// Only what a person has agreed to must be written exactly.
    fn expectation(&self, shown: &TransactionStatus) -> Option<String> {
        (!self.flags.consent.yes).then(|| shown.digest.clone())
    }

    async fn write(&mut self, spec: Value) -> Result<TransactionStatus, Failure> {
        let written = self.send(spec, "").await?;
        output::print(self.output, &json!(written), |_| preview::result(&written));
        self.has_left_out |= leaves_out(&written);
        Ok(written)
    }

    fn require_complete(&self) -> Result<(), Failure> {
        if !self.has_left_out {
            return Ok(());
        }
        let next = "the remarks of the plan name that part; bring it back from a backup";
        Err(Failure::incomplete("a part of the change is left out", next))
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
        let answer = self.connection.call::<Answer>(Method::POST, &path, Some(&object)).await;
        let mut status = answer
            .map_err(|failure| Failure { next: cluster.name_recording(&failure.next), ..failure })?
            .status;
        for remark in &mut status.remarks {
            remark.message = cluster.name_recording(&remark.message);
        }
        Ok(status)
    }
}
