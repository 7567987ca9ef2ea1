//! `rutter apply`, `rutter undo` and `rutter restore`: show what would be written, ask, and write
//! it as one change.
mod preview;

use crate::failure::{EXIT_USAGE, Failure, Output};
use crate::flags::object::ObjectArgument;
use crate::flags::scope::{ScopeFlags, ScopedConnection};
use crate::flags::when::When;
use crate::manifests::ManifestFlags;
use crate::output;
use api::history::API_VERSION;
use api::server_side_apply::difference::FieldPath;
use debugger::undo::messages::{RestoreSpec, TransactionSpec, TransactionStatus, UndoSpec};
use hyper::Method;
use serde_json::{Value, json};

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
    /// A revision, a range such as 120..140, or an object such as configmap/web for its last
    /// change. Default: your last operation.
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
    #[command(flatten)]
    writing: WritingFlags,
}

#[derive(Debug, clap::Args)]
struct WritingFlags {
    /// Write without asking.
    #[arg(short, long, conflicts_with = "dry_run")]
    yes: bool,
    /// Only show what would be written.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    scope: ScopeFlags,
}

pub(crate) async fn apply(flags: &Apply, output: Output) -> Result<(), Failure> {
    if flags.manifests.reads_standard_input() && !flags.writing.yes && !flags.writing.dry_run {
        let what = "standard input has the objects, so it cannot answer a question";
        return Err(Failure::new(what, "add --yes or --dry-run").with_code(EXIT_USAGE));
    }
    let mut spec = TransactionSpec {
        apply: flags.manifests.read()?,
        field_manager: flags.field_manager.clone(),
        force: flags.force,
        ..TransactionSpec::default()
    };
    let mut session = Session::open(&flags.writing, "Transaction", output).await?;
    let Some(shown) = session.ask(json!(spec)).await? else { return Ok(()) };
    spec.expect = session.expectation(&shown);
    session.write(json!(spec)).await.map(drop)
}

pub(crate) async fn undo(flags: &Undo, output: Output) -> Result<(), Failure> {
    let undo = Some(flags.selection());
    let mut spec = TransactionSpec { undo, force: flags.force, ..TransactionSpec::default() };
    let mut session = Session::open(&flags.writing, "Transaction", output).await?;
    let Some(shown) = session.ask(json!(spec)).await? else { return Ok(()) };
    spec.expect = session.expectation(&shown);
    spec.undo = shown.undo;
    session.write(json!(spec)).await.map(drop)
}

pub(crate) async fn restore(flags: &Restore, output: Output) -> Result<(), Failure> {
    let mut spec = RestoreSpec {
        object: flags.object.required()?,
        at: flags.at.clone().map(|when| when.0),
        in_parts: flags.in_parts,
        into_new_namespace: flags.into_new_namespace,
        expect: None,
    };
    let mut session = Session::open(&flags.writing, "Restore", output).await?;
    let Some(shown) = session.ask(json!(spec)).await? else { return Ok(()) };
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
    }
    Ok(())
}

impl Undo {
    fn selection(&self) -> UndoSpec {
        let first = self.words.first().map_or("", String::as_str);
        let (revision, through) = match first.split_once("..") {
            Some((first, last)) => first.parse().ok().zip(last.parse().ok()).unzip(),
            None => (first.parse().ok(), None),
        };
        let object = &self.words[usize::from(revision.is_some())..];
        UndoSpec {
            revision,
            through,
            operation: self.operation,
            object: (!object.is_empty()).then(|| object.join("/")),
            field: self.field.clone(),
        }
    }
}

struct Session<'a> {
    flags: &'a WritingFlags,
    connection: ScopedConnection,
    kind: &'static str,
    output: Output,
}

impl<'a> Session<'a> {
    async fn open(
        flags: &'a WritingFlags,
        kind: &'static str,
        output: Output,
    ) -> Result<Self, Failure> {
        if output == Output::Json && !flags.yes && !flags.dry_run {
            let failure = Failure::new("--output json cannot ask", "add --yes or --dry-run");
            return Err(failure.with_code(EXIT_USAGE));
        }
        let connection = flags.scope.connect().await?;
        if !flags.dry_run && flags.scope.cluster.stopped_dir().is_some() {
            let what = "nothing was written, because no cluster runs in this directory";
            return Err(Failure::new(what, "start it, or try the change in a fork"));
        }
        Ok(Self { flags, connection, kind, output })
    }

    /// Shows the result of a dry run, and returns it if it is to be written.
    async fn ask(&mut self, spec: Value) -> Result<Option<TransactionStatus>, Failure> {
        let shown = self.send(spec, "?dryRun=All").await?;
        let is_final = self.flags.dry_run || shown.objects.is_empty();
        match self.output {
            Output::Text => {
                output::write(self.output, &preview::of(&shown, &self.connection.namespace))
            }
            Output::Json if is_final => output::write(self.output, &format!("{}\n", json!(shown))),
            Output::Json => {}
        }
        if !shown.conflicts.is_empty() {
            let next = "add --force to overwrite these changes";
            return Err(Failure::new("nothing was written, because of the conflicts", next));
        }
        if is_final {
            return Ok(None);
        }

        if !self.flags.yes {
            output::confirm(&preview::question(&shown))?;
            // The server closes an idle connection.
            self.connection = self.flags.scope.connect().await?;
        }
        Ok(Some(shown))
    }

    /// Only what a person has agreed to must be written exactly.
    fn expectation(&self, shown: &TransactionStatus) -> Option<String> {
        (!self.flags.yes).then(|| shown.digest.clone())
    }

    async fn write(&mut self, spec: Value) -> Result<TransactionStatus, Failure> {
        let written = self.send(spec, "").await?;
        output::print(self.output, &json!(written), |_| preview::result(&written));
        Ok(written)
    }

    async fn send(&mut self, spec: Value, query: &str) -> Result<TransactionStatus, Failure> {
        #[derive(serde::Deserialize)]
        struct Answer {
            status: TransactionStatus,
        }
        let path = self.connection.path(&format!("{}s", self.kind.to_lowercase())) + query;
        let mut object = json!({"apiVersion": API_VERSION, "kind": self.kind});
        object["spec"] = spec;
        let answer: Answer = self.connection.call(Method::POST, &path, Some(&object)).await?;
        Ok(answer.status)
    }
}
