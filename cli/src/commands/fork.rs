//! `rutter fork`: makes a directory for `rutter up` with a copy of a cluster at one moment.
pub(crate) mod hollow_nodes;

use crate::commands::up;
use crate::directory::{entries, folders};
use crate::escape::escape;
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::flags::passphrase::PassphraseFlag;
use crate::flags::scope::ScopedConnection;
use crate::flags::when::When;
use crate::log_directory::LogDirectory;
use crate::{output, replay};
use api::format::shell::Command;
use control::encryption::key_store::KEY_FILE;
use control::recovery::directory::RecoverError;
use control::recovery::fork::{ForkReport, MEMBER};
use control::recovery::secret_keys::SecretKeys;
use control::recovery::{Extent, Moment};
use rt::durable::{self, Readers};
use serde_json::json;
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub(crate) struct Fork {
    /// A backup, the directory of a member or of `rutter up`, or the logs of a simulated run. It is
    /// only read, and its cluster may be running.
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// An empty directory for the copy.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// The moment to copy: a revision (48123), a time, a mark, or an age (15m), which counts from
    /// the end of a stopped log. Default: the end of the log.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    at: Option<When>,
    /// Copy the whole history, and not only that since the last snapshot. This takes longer.
    #[arg(long)]
    all_history: bool,
    #[command(flatten)]
    passphrase: PassphraseFlag,
}

pub(crate) async fn run(flags: &Fork, output: Output) -> Result<(), Failure> {
    if !entries(&flags.to)?.is_empty() {
        return Err(RecoverError::NotEmpty(flags.to.clone()).into());
    }
    let cluster = ClusterFlags { dir: Some(flags.from.clone()), ..ClusterFlags::default() };
    let mut extent = Extent { all_history: flags.all_history, ..Extent::default() };
    if let Some(when) = &flags.at {
        let mut server = ScopedConnection::of_cluster(&cluster).await?;
        extent.until = Some(Moment::Revision(when.resolve(&mut server).await?));
    }
    let directory = LogDirectory::open(&cluster, output).await?;
    let (_, source) = replay::open_newest(&directory.path)?;
    // The copy of a running cluster has no keys.
    let home = if directory.path == flags.from { source.clone() } else { key_home(&flags.from)? };
    let keys = SecretKeys::read(&home, flags.passphrase.read_if_given()?.as_deref());
    let keys = keys.map_err(RecoverError::from)?;

    let member_dir = flags.to.join("members").join(MEMBER);
    let written =
        control::recovery::fork::write(&replay::open_disk(&source)?, extent, keys, &member_dir);
    let report = written.map_err(|error| {
        Failure::new(error, "empty --to, and check that --from is complete and --to is writable")
    })?;
    let path = flags.to.join(up::layout::FORK_REPORT);
    let text = format!("{:#}\n", json!(report));
    durable::write(&path, text.as_bytes(), Readers::All).map_err(|error| {
        Failure::new(format!("{}: {error}", path.display()), "empty --to, and run it again")
    })?;
    output::print(output, &json!(report), |_| describe(&report, &flags.to));
    require_complete(flags, &report, &home)
}

/// Fails if the fork lacks something that its source has. `home` is the directory with the keys.
fn require_complete(flags: &Fork, report: &ForkReport, home: &Path) -> Result<(), Failure> {
    let failure = if report.is_damaged && flags.at.is_none() {
        Failure::incomplete(
            "the fork lacks the changes after the damage",
            "start it as it is, or fork another copy of the log",
        )
    } else if report.emptied_secrets > 0 && !control::backup::is_without_keys(home) {
        Failure::incomplete(
            "the fork lacks the values of Secrets",
            "start it as it is, or empty --to and give the source's keys",
        )
    } else {
        return Ok(());
    };
    Err(failure)
}

/// Returns the member of `rutter up` with the newest key file, or else `dir` itself.
fn key_home(dir: &Path) -> Result<PathBuf, Failure> {
    let members = folders(&dir.join("members"))?;
    let written = |member: &PathBuf| member.join(KEY_FILE).metadata().ok()?.modified().ok();
    Ok(members.into_iter().max_by_key(written).unwrap_or_else(|| dir.into()))
}

fn describe(report: &ForkReport, dir: &Path) -> String {
    let ForkReport { revision, time, objects, emptied_secrets, .. } = report;
    let nodes = report.hollow_nodes.len();
    let mut lines = vec![format!(
        "Revision {revision} of {time}: {objects} objects, {nodes} hollow node{}. It has its own \
         authority and reaches nothing outside.",
        if nodes == 1 { "" } else { "s" }
    )];
    lines
        .extend(report.skipped.iter().map(|server| escape(&format!("It does not call {server}."))));
    lines.extend(report.warnings.iter().map(|warning| escape(warning)));
    if *emptied_secrets > 0 {
        lines.push(format!(
            "Secrets whose values are empty, because their key is missing: {emptied_secrets}. A \
             backup's keys need --passphrase-file."
        ));
    }
    lines.push(format!("Start it with `{}`.", Command::new("rutter up --dir").path(dir)));
    lines.join("\n") + "\n"
}
