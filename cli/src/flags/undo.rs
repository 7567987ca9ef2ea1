//! The arguments with which `rutter undo` selects changes.
use crate::failure::{EXIT_USAGE, Failure};
use crate::flags::scope::ScopedConnection;
use crate::flags::when::When;
use api::server_side_apply::difference::FieldPath;
use debugger::undo::messages::UndoSpec;

#[derive(Debug, clap::Args)]
pub(crate) struct UndoSelection {
    /// One or more revisions, a range such as 120..140 or 5m..now, or an object such as
    /// configmap/web for its last change. Default: your last operation.
    #[arg(value_name = "REVISION|OBJECT")]
    words: Vec<String>,
    /// Take back only this author's changes of the period, and keep everybody else's. Give a name
    /// that `rutter log` prints.
    #[arg(long, value_name = "NAME")]
    by: Option<String>,
    /// Take back the changes after this moment: a revision, 15m, 14:02, yesterday, or a mark.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    since: Option<When>,
    /// Take back the period's changes in all namespaces, and of the objects that have none.
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Take back the whole operation, such as a Helm upgrade, that the change belongs to.
    #[arg(long)]
    operation: bool,
    /// Take back only this field: data.MODE.
    #[arg(long, value_name = "PATH")]
    field: Option<FieldPath>,
}

impl UndoSelection {
    pub(crate) async fn spec(&self, server: &mut ScopedConnection) -> Result<UndoSpec, Failure> {
        let mut spec = UndoSpec {
            by: self.by.clone(),
            since: self.since.clone().map(|when| when.0),
            all_namespaces: self.all_namespaces,
            operation: self.operation,
            field: self.field.clone(),
            ..UndoSpec::default()
        };

        let mut words = self.words.as_slice();
        if let Some(range) = words.first().filter(|word| !word.contains('/'))
            && let Some((since, until)) = range.split_once("..")
        {
            (spec.revision, spec.through) =
                Some(resolve_range(server, since, until).await?).unzip();
            words = &words[1..];
        }
        while let Some(revisions) = words.first().and_then(|word| parse_revisions(word)) {
            spec.revisions.extend(revisions);
            words = &words[1..];
        }
        if let ([revision], None) = (spec.revisions.as_slice(), spec.revision) {
            spec.revision = Some(*revision);
            spec.revisions.clear();
        }

        spec.object = match words {
            [] => None,
            [object] => Some(object.clone()),
            [kind, name] if !kind.contains('/') => Some(format!("{kind}/{name}")),
            _ => {
                let what = format!("{:?} is not one object", words.join(" "));
                let next = "give the revisions first, and then at most one KIND/NAME";
                return Err(Failure::new(what, next).with_code(EXIT_USAGE));
            }
        };
        Ok(spec)
    }
}

/// Reads `120` or `120,125`.
fn parse_revisions(word: &str) -> Option<Vec<u64>> {
    word.split(',').map(|revision| revision.parse().ok()).collect()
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
