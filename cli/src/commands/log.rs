//! `rutter log`: prints who changed which fields, with the old and the new values.
pub(super) mod authors;
mod entries;

use crate::escape::escape;
use crate::failure::{Failure, Output};
use crate::flags::object::ObjectArgument;
use crate::flags::scope::{ScopeFlags, ScopedConnection, SelectionFlags};
use crate::flags::when::When;
use crate::listing::{Listed, Listing};
use crate::{local_time, output};
use api::server_side_apply::difference::FieldPath;
use api::typed::core_v1::Namespace;
use debugger::changes::accesses::{Access, AccessList};
use debugger::changes::log::Change;
use debugger::changes::selection::Selection;
use debugger::describe::short_user;
use serde_json::json;
use std::collections::BTreeSet;

#[derive(Debug, clap::Args)]
#[command(mut_arg("words", |words| words.help("One object, as KIND/NAME or KIND NAME, or all of a \
    KIND. Default: what people and their programs changed in the namespace")))]
pub(crate) struct Log {
    #[command(flatten)]
    object: ObjectArgument,
    /// Only changes after this moment: a revision, 15m, 14:02, yesterday, or a mark.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    since: Option<When>,
    /// Only changes up to this moment.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true, conflicts_with = "follow")]
    until: Option<When>,
    /// Only changes by this author, as the column WHO names them, and their execs, reads of Secrets
    /// and tokens. `people` leaves out Rutter's components and service accounts.
    #[arg(long, value_name = "NAME")]
    by: Option<String>,
    /// Only changes of this field: data.MODE, spec.template.spec.containers.image.
    #[arg(long, value_name = "PATH")]
    field: Option<FieldPath>,
    /// Only deletions. `rutter restore` brings an object back.
    #[arg(long)]
    deleted: bool,
    /// Also the status, Events, Leases, and what controllers wrote.
    #[arg(long)]
    all: bool,
    /// How many of the newest changes to print. Default: 50, or 1000 with --since.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Keep printing new changes.
    #[arg(short, long)]
    follow: bool,
    #[command(flatten)]
    objects: SelectionFlags,
    #[command(flatten)]
    scope: ScopeFlags,
    /// Print the entries of the whole log instead: each command, its origin and its cause. Without
    /// --since: the last 1000 revisions of a running cluster, or all of a stopped one.
    #[arg(long, conflicts_with_all = [
        "words", "by", "field", "deleted", "all", "limit", "all_namespaces", "selector",
        "namespace",
    ])]
    entries: bool,
}

const LIMIT: usize = 50;
const LIMIT_WITH_SINCE: usize = 1_000;
/// The newest changes of the cluster that are searched for one without a namespace.
const HINT_CHANGES_MAX: usize = 500;

pub(crate) async fn run(flags: &Log, output: Output) -> Result<(), Failure> {
    if flags.entries {
        let cluster = &flags.scope.cluster;
        let range = entries::Range::resolve(cluster, flags.since.as_ref(), flags.until.as_ref());
        return entries::run(&range.await?, cluster, flags.follow, output).await;
    }
    let mut listing =
        Listing { plural: "changes", selection: flags.selection(), objects: Some(&flags.objects) };
    let usual = if flags.since.is_some() { LIMIT_WITH_SINCE } else { LIMIT };
    let limit = flags.limit.map_or(usual, |limit| limit as usize);
    let mut server = flags.scope.connect().await?;
    // One more change tells whether any are left out.
    let mut listed: Listed<Change> = listing.read(&mut server, limit + 1).await?;
    let omitted = listed.items.get(limit).map(|change| change.origin.revision.to_string());
    listed.items.truncate(limit);

    let mut table = Table { flags, output, widest: Vec::new(), shown: BTreeSet::new() };
    table.print(&listed);
    match omitted.or_else(|| listed.next.clone()) {
        _ if output != Output::Text => {}
        Some(rest) => eprintln!("for earlier changes, add --until {rest}"),
        None if !listed.items.is_empty() || flags.follow => {}
        None => output::remark(&flags.describe_no_changes(listed.accesses.as_ref())),
    }
    for remark in listed.accesses.iter().flat_map(authors::remarks) {
        output::remark(&remark);
    }
    if output == Output::Text && flags.object.words.is_empty() && !flags.objects.all_namespaces {
        hint_at_cluster_changes(flags, &mut server, listed.items.last()).await;
    }
    if !flags.follow {
        return listed.require_complete();
    }

    // The full name needs no search, and cannot become ambiguous.
    listing.selection.by = listed.accesses.take().map(|list| list.by).or(listing.selection.by);
    loop {
        rt::sleep(entries::FOLLOW_POLL).await;
        listing.selection.since = Some(listed.revision.clone());
        listed = match listing.read(&mut server, usize::MAX).await {
            Ok(listed) => listed,
            Err(_) => {
                // The connection may be closed, or the token may have expired.
                server = flags.scope.connect().await?;
                listing.read(&mut server, usize::MAX).await?
            }
        };
        table.print(&listed);
    }
}

/// A taint or a webhook can break a namespace, but is not among its changes.
async fn hint_at_cluster_changes(
    flags: &Log,
    server: &mut ScopedConnection,
    oldest: Option<&Change>,
) {
    let mut selection = flags.selection();
    if let (None, Some(oldest)) = (&flags.since, oldest) {
        selection.since = Some(oldest.origin.revision.to_string());
    }
    let objects = SelectionFlags { all_namespaces: true, selector: flags.objects.selector.clone() };
    let listing = Listing { plural: "changes", selection, objects: Some(&objects) };
    // A tenant may not read them, and gets no hint.
    let Ok(listed) = listing.read::<Change>(server, HINT_CHANGES_MAX).await else { return };

    let mut changed = listed.items.iter().map(|change| &change.difference);
    // Neither another namespace nor the address that a new Service allocates can break this one.
    let harmless = [Namespace::RESOURCE, "ipaddresses.networking.k8s.io"];
    if let Some(last) =
        changed.find(|change| change.namespace.is_none() && !harmless.contains(&&*change.resource))
    {
        let object = escape(&last.object);
        eprintln!("objects without a namespace changed too, such as {object}; -A adds them");
    }
}

impl Log {
    fn describe_no_changes(&self, accesses: Option<&AccessList>) -> String {
        let by = accesses.map(|list| format!(" by {}", short_user(&list.by))).unwrap_or_default();
        if self.by.is_some() && !self.objects.all_namespaces {
            format!("no changes{by} match; -A adds the other namespaces")
        } else if self.all {
            format!("no changes{by} in the kept history match")
        } else {
            format!("no changes{by} match; --all adds the status and what controllers wrote")
        }
    }

    fn selection(&self) -> Selection {
        Selection {
            search: None,
            object: self.object.text(),
            // Only a list with a start is continued.
            since: Some(self.since.clone().map_or_else(|| "0".into(), |when| when.0)),
            until: self.until.clone().map(|when| when.0),
            by: self.by.clone(),
            field: self.field.clone(),
            deleted: self.deleted,
            all: self.all,
        }
    }
}

struct Table<'a> {
    flags: &'a Log,
    output: Output,
    /// The longest cell of each column so far, so that later rows are aligned.
    widest: Vec<String>,
    /// The accesses that were printed. One that may still be repeated is in each later answer too.
    shown: BTreeSet<String>,
}

impl Table<'_> {
    fn print(&mut self, listed: &Listed<Change>) {
        let list = listed.accesses.as_ref();
        let mut accesses = list.map(|list| list.items.clone()).unwrap_or_default();
        accesses.retain(|access| {
            let Access { who, act, namespace, object, last, .. } = access;
            self.shown.insert(json!([who, act, namespace, object, last]).to_string())
        });
        if self.output == Output::Text {
            self.print_changes(&listed.items);
            return output::write(self.output, &authors::table(&accesses));
        }

        // The last line stays the newest change.
        for access in accesses {
            let mut line = json!(access);
            line["kind"] = "Access".into();
            output::print(self.output, &line, |_| String::new());
        }
        self.print_changes(&listed.items);
    }

    /// Prints the changes in reverse, so that the newest is nearest to the prompt.
    fn print_changes(&mut self, changes: &[Change]) {
        if self.output != Output::Text {
            for change in changes.iter().rev() {
                output::print(self.output, &json!(change), |_| String::new());
            }
            return;
        }
        let mut rows = vec![self.widest.clone()];
        if self.widest.is_empty() && !changes.is_empty() {
            let header = ["REVISION", "TIME", "NAMESPACE", "OBJECT", "WHO", "WITH", "CHANGED"];
            rows.push(self.row(header.map(String::from)));
        }
        for Change { origin, difference, .. } in changes.iter().rev() {
            rows.push(self.row([
                origin.revision.to_string(),
                local_time::format(&origin.time),
                difference.namespace.clone().unwrap_or_else(|| "-".into()),
                difference.object.clone(),
                origin.who.clone(),
                origin.author.program.clone(),
                difference.summary.clone(),
            ]));
        }
        let table = output::columns(&rows);
        output::write(self.output, table.split_once('\n').unwrap_or_default().1);

        let longest = |at: usize| {
            rows.iter().filter_map(|row| row.get(at)).max_by_key(|cell: &&String| cell.len())
        };
        self.widest = (0..).map_while(longest).cloned().collect();
    }

    /// Leaves out the namespace and the object if all rows have the same.
    fn row(&self, cells: [String; 7]) -> Vec<String> {
        let has_namespace = self.flags.objects.all_namespaces;
        let has_object = self.flags.object.text().is_none_or(|object| !object.contains('/'));
        let shown = [true, true, has_namespace, has_object, true, true, true];
        cells
            .into_iter()
            .zip(shown)
            .filter_map(|(cell, is_shown)| is_shown.then_some(cell))
            .collect()
    }
}
