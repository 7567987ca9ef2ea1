//! `rutter verify`: makes the decisions in a log again with this program. It reads the files
//! itself, because a server would decide with its own version.
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::flags::when::When;
use crate::log_directory::LogDirectory;
use crate::replay;
use crate::{local_time, output};
use api::format::shell::Command;
use api::kinds::registry::KindRegistry;
use api::status::Status;
use debugger::past::FullAccess;
use debugger::past::{Past, unreadable};
use debugger::verify::{Verification, verify};
use serde_json::json;
use store::history::History;
use store::log::Log;

#[derive(Debug, clap::Args)]
pub(crate) struct Verify {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// Only later decisions: a revision, an age like 7d, a time or a mark. An age counts from the
    /// end of the log.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    since: Option<When>,
}

pub(crate) async fn run(flags: &Verify, output: Output) -> Result<(), Failure> {
    if flags.cluster.recording_dir().is_some() {
        return Err(Failure::new(
            "a recording has no decisions of Rutter, and an export lacks their inputs",
            "name a Rutter cluster, or its backup",
        ));
    }
    let directory = LogDirectory::open(&flags.cluster, output).await?;
    let (log, shown) = replay::open(&directory.path)?;
    let next = "check --since, or use another member's log";
    let result = verify_log(&log, flags.since.as_ref())
        .map_err(|error| Failure::new(format!("{shown}: {}", error.message), next))?;

    output::print(output, &json!(result), |_| text(&result));
    let Some(first) = result.differences.first() else {
        return match result.skipped {
            0 => Ok(()),
            count => Err(Failure::incomplete(
                format!("{count} decisions were not verified"),
                "give --since a later moment, or compare the versions on a fork",
            )),
        };
    };
    let mut why = Command::new("rutter why").word(first.revision);
    if let Some(dir) = &flags.cluster.dir {
        why = why.flags(&["--dir"]).path(dir);
    }
    Err(Failure::new(
        "this version decides differently",
        format!("`{why}` shows what led to the first"),
    ))
}

fn verify_log(log: &Log, since: Option<&When>) -> Result<Verification, Status> {
    let history = History::open(log.reader().clone()).map_err(unreadable)?;
    let base = history.beginning().map_err(unreadable)?;
    let committed = log.committed().map_or(0, |position| position.index);
    let end =
        store::replay::replay(log, Some(base), &mut |state| state.view().index() >= committed);
    let end = end.map_err(unreadable)?.state;
    history.note(&end, &[]);

    let present = &end.view();
    let kinds = &KindRegistry::new([]);
    let past = Past { history: &history, present, kinds, now: present.time(), access: &FullAccess };
    let since = since.map(|when| debugger::moment::resolve_retained(past, "default", &when.0));
    verify(past, since.transpose()?.flatten().unwrap_or_default())
}

fn text(result: &Verification) -> String {
    let Verification { commands, different, skipped, differences } = result;
    let version = env!("CARGO_PKG_VERSION");
    let mut text = format!("rutter {version} made {commands} decisions again; ");
    text += &match different {
        0 => "none differs.\n".into(),
        1 => "one differs (recorded -> now):\n".into(),
        _ => format!("{different} differ (recorded -> now):\n"),
    };
    let rows = differences.iter().map(|one| {
        let revision = format!("  {}", one.revision);
        let time = local_time::format(&one.time.rfc3339());
        let rest = [&one.controller, &one.namespace, &one.object, &one.text];
        [revision, time].into_iter().chain(rest.map(String::clone)).collect()
    });
    text += &output::columns(&rows.collect::<Vec<_>>());
    if *skipped > 0 {
        text += &format!(
            "{skipped} were skipped: their view is too old, or their controller is unknown.\n"
        );
    }
    text
}
