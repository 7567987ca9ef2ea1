//! `rutter record export`: writes a period of a recording as one file, and names the users of its
//! changes if it gets the audit log of the recorded cluster.
use crate::escape::escape;
use crate::failure::{EXIT_USAGE, Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::flags::when::When;
use crate::{export, local_time, output, replay};
use api::format::shell::Command;
use control::single::export::{LogPeriod, RecoveryError};
use flate2::read::MultiGzDecoder;
use model::revision::Revision;
use recorder::audit::{Attribution, AuditError, Authors};
use rt::durable::{self, Readers};
use serde::Serialize;
use serde_json::json;
use std::fs::File;
use std::io::{self, BufReader, IsTerminal as _, Read, Write as _};
use std::path::{Path, PathBuf};
use store::disk::Disk as _;
use store::disk::memory::MemoryDisk;

#[derive(Debug, clap::Args)]
pub(crate) struct ExportFlags {
    /// The recording, or another export. The recorder may be running.
    #[arg(long)]
    dir: PathBuf,
    /// The file to write, such as incident.tar.gz, or - for standard output.
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
    /// Begin with the objects of this moment: a revision, an age, or a time. Default: the oldest.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    since: Option<When>,
    /// End with this moment. Default: the end of the recording.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    until: Option<When>,
    /// The audit logs of all API servers of the recorded cluster, also with gzip. They name the
    /// users of the changes.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    audit_log: Vec<PathBuf>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ExportReport {
    file: PathBuf,
    bytes: usize,
    /// The state with which the export begins, and that with which it ends.
    first: Moment,
    last: Moment,
    /// With an audit log: the changes that clients have made, and those whose user was found.
    client_changes: Option<usize>,
    named_changes: Option<usize>,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct Moment {
    revision: Revision,
    time: String,
}

pub(super) async fn run(flags: &ExportFlags, output: Output) -> Result<(), Failure> {
    let is_piped = flags.to == Path::new("-");
    if is_piped && io::stdout().is_terminal() {
        let next = "redirect it to a file, and run `kubectl exec` without -t";
        return Err(Failure::new("standard output is a terminal", next));
    }
    if !is_piped && flags.to.symlink_metadata().is_ok() {
        return Err(Failure::new(format!("{} exists", flags.to.display()), "choose another --to"));
    }
    if !replay::is_recording(&flags.dir) {
        return Err(Failure::new(
            format!("{} is no recording", flags.dir.display()),
            "name the directory of `rutter record`; `rutter backup` copies a cluster of Rutter",
        ));
    }
    let period = read_period(flags).await?;
    let authors = match flags.audit_log.as_slice() {
        [] => None,
        files => Some(find_authors(&period, files, &flags.dir)?),
    };

    let log = copy_period(&period, authors.as_ref(), &flags.dir)?;
    let mut packed = Vec::new();
    export::pack(&log, &mut packed).expect("both are in memory");
    let written = if is_piped {
        io::stdout().write_all(&packed).and_then(|()| io::stdout().flush())
    } else {
        durable::write(&flags.to, &packed, Readers::Owner)
    };
    written.map_err(|error| {
        Failure::new(
            format!("{}: {error}", flags.to.display()),
            "make space, or choose another --to",
        )
    })?;

    let moment =
        |view: store::view::View| Moment { revision: view.revision(), time: view.time().rfc3339() };
    let report = ExportReport {
        file: flags.to.clone(),
        bytes: packed.len(),
        first: moment(period.first()),
        last: moment(period.last()),
        client_changes: authors.as_ref().map(|authors| authors.changes),
        named_changes: authors.as_ref().map(Authors::named),
        warnings: period.last().recording().unwrap_or_default().warnings(None),
    };
    match output {
        Output::Text if is_piped => eprint!("{}", report.text()),
        _ if is_piped => eprintln!("{}", json!(report)),
        _ => output::print(output, &json!(report), |_| {
            let console = Command::new("rutter console --dir").path(&flags.to);
            format!("{}Read it with `{console}`.\n", report.text())
        }),
    }
    Ok(())
}

async fn read_period(flags: &ExportFlags) -> Result<LogPeriod, Failure> {
    let cluster = ClusterFlags { dir: Some(flags.dir.clone()), ..ClusterFlags::default() };
    let mut since = Revision(0);
    if let Some(when) = &flags.since {
        since = when.resolve_in(&cluster, Some(since)).await?;
    }
    let mut until = None;
    if let Some(when) = &flags.until {
        until = Some(when.resolve_in(&cluster, None).await?);
    }
    if until.is_some_and(|until| until < since) {
        return Err(
            Failure::new("--until is before --since", "exchange them").with_code(EXIT_USAGE)
        );
    }

    let too_late = |flag, end| {
        let what = format!("the recording ends before {flag}, with revision {end}");
        Failure::new(what, "give an earlier moment")
    };
    let period = LogPeriod::read(&replay::open_disk(&flags.dir)?, since, until);
    let period = period.map_err(|error| match error {
        RecoveryError::TooLate(end) => too_late("--until", end),
        RecoveryError::TooEarly(start) => Failure::new(
            format!("the recording begins after --until, with revision {start}"),
            "give a later moment",
        ),
        error => unreadable(&flags.dir, &error),
    })?;
    if since > period.last().revision() {
        return Err(too_late("--since", period.last().revision()));
    }
    if period.last().recording().is_none() {
        return Err(Failure::new("nothing was recorded by then", "give a later --until"));
    }
    Ok(period)
}

fn unreadable(dir: &Path, error: &dyn std::fmt::Display) -> Failure {
    let next = "choose a period after the damage with --since";
    Failure::new(format!("{}: {error}", dir.display()), next)
}

fn find_authors(period: &LogPeriod, files: &[PathBuf], dir: &Path) -> Result<Authors, Failure> {
    let mut attribution = Attribution::default();
    let mut replay = period.replay();
    while let Some(entry) = replay.step().map_err(|error| unreadable(dir, &error))? {
        attribution.add_entry(&entry);
    }

    for path in files {
        let shown = path.display();
        let read = File::open(path).map_err(AuditError::from).and_then(|file| {
            let input: Box<dyn Read> = if export::is_compressed(path) {
                Box::new(MultiGzDecoder::new(file))
            } else {
                Box::new(file)
            };
            attribution.add_audit_log(&mut BufReader::new(input))
        });
        let next = "name a file that kube-apiserver has written with --audit-log-path, in JSON";
        let is_cut = read.map_err(|error| Failure::new(format!("{shown}: {error}"), next))?;
        if is_cut {
            output::remark(&format!("warning: {shown} ends within a line, which is not used"));
        }
    }
    Ok(attribution.finish())
}

/// Returns the files of the export's log, unless they are more than a reader would unpack.
fn copy_period(
    period: &LogPeriod,
    authors: Option<&Authors>,
    dir: &Path,
) -> Result<MemoryDisk, Failure> {
    let check_size = |bytes: u64| {
        // The headers of tar need some space too.
        if bytes < export::BYTES_MAX / 100 * 99 {
            return Ok(());
        }
        Err(Failure::new(
            format!("this period has {} MiB, which is too much for one file", bytes >> 20),
            "choose a shorter one with --since and --until",
        ))
    };
    // The first check protects the memory, and the second also counts the first objects.
    check_size(period.entry_bytes().map_err(|error| unreadable(dir, &error))?)?;
    let name = |command: &mut _| {
        if let Some(authors) = authors {
            authors.name(command);
        }
    };
    let log = control::single::export::write(period, &name);
    let log = log.map_err(|error| unreadable(dir, &error))?;
    let lengths = log.list().and_then(|names| names.iter().map(|name| log.len(name)).sum());
    check_size(lengths.expect("the files are in memory")).map(|()| log)
}

impl ExportReport {
    fn text(&self) -> String {
        let Self { first, last, .. } = self;
        let start = match first.revision.0 {
            0 => "its start".to_owned(),
            revision => format!("revision {revision} at {}", first.time),
        };
        let mut lines = vec![format!(
            "Exported the recording from {start} to revision {} at {}, in {} KiB.",
            last.revision,
            last.time,
            self.bytes.div_ceil(1024)
        )];
        if let (Some(named), Some(all)) = (self.named_changes, self.client_changes) {
            lines.push(format!("The audit log names the users of {named} of {all} changes."));
            if named < all {
                lines.push(
                    "The others stay with `somebody`: their requests are not in these files, or \
                     several users may have made them."
                        .into(),
                );
            }
        }
        lines.extend(self.warnings.iter().cloned());
        lines.push(
            "It has ConfigMaps and pods' variables, unless a rule has concealed them.".into(),
        );
        lines.iter().map(|line| escape(&local_time::localize(line)) + "\n").collect()
    }
}
