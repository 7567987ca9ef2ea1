//! `rutter replay`: applies a log offline and prints the resulting revision and state hash.
use crate::failure::{Failure, Output, damaged_history};
use crate::flags::cluster::ClusterFlags;
use crate::flags::when::When;
use crate::log_directory::LogDirectory;
use crate::output;
use crate::replay::{Replay, replay};

#[derive(Debug, clap::Args)]
pub(crate) struct ReplayFlags {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// The last moment to replay: a revision, 15m, 14:02, yesterday, or a mark. Default: the last
    /// revision known to be committed.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    at: Option<When>,
    /// Also print each entry.
    #[arg(long)]
    entries: bool,
}

pub(crate) async fn run(flags: &ReplayFlags, output: Output) -> Result<(), Failure> {
    let to = match &flags.at {
        Some(when) => Some(when.resolve_in(&flags.cluster, None).await?.0),
        None => None,
    };
    let directory = LogDirectory::open(&flags.cluster, output).await?;
    let request = Replay { dir: directory.path.clone(), to, entries: flags.entries };
    let result =
        replay(&request, &mut |line| output::print(output, line, crate::entry_text::format_entry))?;

    output::print(output, &result, |result| {
        let base = match result["from"].as_u64() {
            Some(from) if from > 0 => format!(", starting from the snapshot at revision {from}"),
            _ => String::new(),
        };
        let skipped = result["skipped"].as_array().into_iter().flatten().map(|revisions| {
            format!("skipped revisions {} to {}: the log is damaged\n", revisions[0], revisions[1])
        });
        let skipped: String = skipped.collect();
        format!(
            "{skipped}revision {} at index {}, {} objects, state hash {}{base}\n",
            result["revision"],
            result["index"],
            result["objects"],
            result["hash"].as_str().unwrap_or_default()
        )
    });
    let is_whole = result["skipped"].as_array().is_none_or(Vec::is_empty);
    if is_whole { Ok(()) } else { Err(damaged_history()) }
}
