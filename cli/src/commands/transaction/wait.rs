//! `--wait`: finds out whether an undo or a restore has healed the namespaces that it wrote to,
//! and those whose problems lead there.
//!
//! It asks `why` each second. After a write to an object without a namespace, it asks about the
//! whole cluster. A written object that somebody deletes or creates again counts as written again.
mod measured;

use crate::commands::why;
use crate::escape::escape;
use crate::failure::{Failure, Output};
use crate::flags::scope::{ScopeFlags, ScopedConnection, SelectionFlags};
use crate::listing::Listing;
use crate::output;
use api::format::shell::Command;
use api::server_side_apply::difference::FieldPath;
use api::typed::core_v1::Pod;
use debugger::changes::log::Change;
use debugger::changes::selection::Selection;
use debugger::changes::summary::{Action, ObjectDifference};
use debugger::undo::messages::{ObjectAction, ObjectChange, TransactionStatus};
use debugger::why::answer::{Explanation, Finding, Need, NeedRole, Question};
use measured::Outcome;
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

const POLL: Duration = Duration::from_secs(1);
/// The time limit of one round of requests.
const ROUND_MAX: Duration = Duration::from_secs(30);
/// Progress that has not changed is printed again after this time.
const PROGRESS_EVERY: Duration = Duration::from_secs(15);

#[derive(Debug, clap::Args)]
pub(super) struct WaitFlags {
    /// Then report: healed, not healed, or written again and by whom. Exits with 0 only if healed.
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
    /// With --wait: give up if there is a problem after this time.
    #[arg(long, value_name = "DURATION", requires = "wait")]
    #[arg(default_value = "5m", value_parser = parse_duration)]
    timeout: Duration,
    /// With --wait: the time without a problem or a restart that counts as healed.
    #[arg(long, value_name = "DURATION", requires = "wait")]
    #[arg(default_value = "30s", value_parser = parse_duration)]
    settle: Duration,
}

/// Does nothing without `--wait`.
pub(super) struct Wait<'a> {
    flags: &'a WaitFlags,
    scope: &'a ScopeFlags,
    /// Dropped after an error.
    connection: Option<ScopedConnection>,
    written: Vec<ObjectChange>,
    /// The last revision of the first command.
    revision: Option<u64>,
    /// Earlier problems that have no connection to the written objects.
    unrelated: Vec<Finding>,
    /// The namespaces that are examined besides those of `written`.
    affected: Namespaces,
    /// The workloads that failed before the write although their pods were ready.
    symptomatic: Vec<measured::Workload>,
}

/// `None` stands for the whole cluster.
type Namespaces = BTreeSet<Option<String>>;

#[derive(Serialize)]
#[serde(tag = "result", rename_all = "camelCase")]
enum Verdict {
    Healed {
        unrelated: Vec<Finding>,
    },
    NotHealed {
        problem: Finding,
    },
    /// Nothing reports a problem, but nothing shows that this one has ended either.
    Unseen {
        problem: Finding,
    },
    WrittenAgain {
        change: Box<Change>,
    },
}

impl<'a> Wait<'a> {
    /// Examines the cluster before `plan` is written.
    pub(super) async fn begin(
        flags: &'a WaitFlags,
        scope: &'a ScopeFlags,
        plan: Option<&TransactionStatus>,
    ) -> Self {
        let mut unrelated = Vec::new();
        let mut affected = Namespaces::new();
        let mut symptomatic = Vec::new();
        if flags.wait
            && let Some(plan) = plan
        {
            // An error must not prevent the repair. All problems then count.
            let found = rt::timeout(ROUND_MAX, dependent_namespaces(scope, &plan.objects)).await;
            match found {
                Some(Ok(found)) => affected = found,
                Some(Err(_)) | None => output::remark(
                    "Other namespaces cannot be examined, so --wait leaves them out.",
                ),
            }
            let found =
                rt::timeout(ROUND_MAX, unrelated_problems(scope, &plan.objects, &affected)).await;
            unrelated = found.and_then(Result::ok).unwrap_or_default();
            let search = async {
                let server = &mut scope.connect().await?;
                let all = &namespaces(&plan.objects, &server.namespace) | &affected;
                measured::find(server, all.iter().flatten(), &plan.objects).await
            };
            match rt::timeout(ROUND_MAX, search).await {
                Some(Ok(found)) => symptomatic = found,
                Some(Err(_)) | None => {
                    output::remark(
                        "The output of ready pods cannot be read, so --wait leaves it out.",
                    );
                }
            }
            symptomatic.retain(|workload| !is_among(&workload.finding, &unrelated));
        }
        Self {
            flags,
            scope,
            connection: None,
            written: Vec::new(),
            revision: None,
            unrelated,
            affected,
            symptomatic,
        }
    }

    pub(super) fn record(&mut self, written: TransactionStatus) {
        self.revision = self.revision.or(written.revisions.map(|[_, last]| last));
        self.written.extend(written.objects);
    }

    /// Waits for the verdict and prints it. Fails unless it is `Healed`.
    pub(super) async fn finish(mut self, output: Output) -> Result<(), Failure> {
        let WaitFlags { wait, timeout, settle } = *self.flags;
        if !wait {
            return Ok(());
        }

        let began = rt::now();
        let mut healthy_since = None;
        let mut printed = String::new();
        let mut printed_at = began;
        loop {
            let healthy_for = healthy_since.map(|since| rt::now().since(since));
            let observed = rt::timeout(ROUND_MAX, self.observe(healthy_for)).await;
            let late = || Failure::new("the cluster does not answer", "see `rutter status`");
            let observed = observed.unwrap_or_else(|| Err(late()));
            healthy_since = match observed {
                Ok(Verdict::Healed { .. } | Verdict::Unseen { .. }) => {
                    healthy_since.or(Some(rt::now()))
                }
                _ => None,
            };

            let waited = rt::now().since(began);
            let progress = match observed {
                Ok(Verdict::Healed { .. } | Verdict::Unseen { .. })
                    if healthy_for.is_none_or(|time| time < settle) =>
                {
                    format!("no problem now; that must last for {} s", settle.as_secs())
                }
                Ok(Verdict::NotHealed { problem }) if waited < timeout => escape(&problem.text),
                Ok(verdict) => return verdict.report(output),
                Err(error) if waited < timeout => error.what,
                Err(Failure { what, next, .. }) => {
                    return Err(Failure::new(format!("the effect is unknown: {what}"), next));
                }
            };
            let is_due = progress != printed || rt::now().since(printed_at) >= PROGRESS_EVERY;
            if output == Output::Text && is_due {
                let time = format!("{} of {} s", waited.as_secs(), timeout.as_secs());
                output::write(output, &format!("  {time}: {progress}\n"));
                printed = progress;
                printed_at = rt::now();
            }
            rt::sleep(POLL).await;
        }
    }

    /// Returns the verdict for this moment.
    async fn observe(&mut self, healthy_for: Option<Duration>) -> Result<Verdict, Failure> {
        let mut server = match self.connection.take() {
            Some(server) => server,
            None => self.scope.connect().await?,
        };
        let mut found = Vec::new();
        for namespace in &namespaces(&self.written, &server.namespace) | &self.affected {
            found.extend(problems(&mut server, namespace.as_deref()).await?);
            if let Some(period) = healthy_for {
                found.extend(restarts(&mut server, namespace.as_deref(), period).await?);
            }
        }
        let mut unseen = None;
        for workload in &self.symptomatic {
            match workload.observe(&mut server, healthy_for.unwrap_or_default()).await? {
                Outcome::Ended => {}
                Outcome::GoesOn(problem) => found.push(problem),
                Outcome::Unseen(problem) => unseen = Some(problem),
            }
        }
        let rewrite = self.find_rewrite(&mut server).await?;
        self.connection = Some(server);

        // A line that counts several objects may include one that the plan should have healed.
        let (unrelated, related): (Vec<_>, Vec<_>) = found
            .into_iter()
            .partition(|problem| problem.similar == 0 && is_among(problem, &self.unrelated));
        Ok(match (rewrite, related.into_iter().next(), unseen) {
            (Some(change), ..) => Verdict::WrittenAgain { change: Box::new(change) },
            (None, Some(problem), _) => Verdict::NotHealed { problem },
            (None, None, Some(problem)) => Verdict::Unseen { problem },
            (None, None, None) => Verdict::Healed { unrelated },
        })
    }

    /// Lists the changes by kind, because only such a list has those of Rutter's controllers.
    async fn find_rewrite(&self, server: &mut ScopedConnection) -> Result<Option<Change>, Failure> {
        let Some(revision) = self.revision else { return Ok(None) };
        let kinds = self.written.iter().map(|one| (&one.namespace, one.object.split('/').next()));
        for (namespace, kind) in kinds.collect::<BTreeSet<_>>() {
            let selection = Selection {
                object: kind.map(String::from),
                since: Some(revision.to_string()),
                ..Selection::default()
            };
            let later = list(server, "changes", namespace.as_deref(), selection).await?;
            let is_rewrite = |change: &Change| {
                self.written.iter().any(|written| overwrites(&change.difference, written))
            };
            if let Some(first) = later.into_iter().rfind(is_rewrite) {
                return Ok(Some(first));
            }
        }
        Ok(None)
    }
}

impl Verdict {
    fn report(&self, output: Output) -> Result<(), Failure> {
        output::print(output, &json!(self), |_| {
            let Self::Healed { unrelated } = self else { return String::new() };
            let line =
                |one: &Finding| format!("  unrelated, and still there: {}\n", escape(&one.text));
            format!("Healed.\n{}", unrelated.iter().map(line).collect::<String>())
        });
        match self {
            Self::Healed { .. } => Ok(()),
            Self::NotHealed { problem: Finding { object, namespace, text, .. } } => {
                let why =
                    Command::new("rutter why").namespace(namespace.as_deref().unwrap_or_default());
                let what = format!("not healed: {}", text.trim_end_matches('.'));
                Err(Failure::new(what, format!("see `{}`", why.word(object))))
            }
            Self::Unseen { problem: Finding { object, namespace, text, .. } } => {
                let why =
                    Command::new("rutter why").namespace(namespace.as_deref().unwrap_or_default());
                let what = format!("the effect is unknown: {}", text.trim_end_matches('.'));
                Err(Failure::incomplete(
                    what,
                    format!("send it a request, and see `{}`", why.word(object)),
                ))
            }
            Self::WrittenAgain { change } => {
                let Change { origin, difference: ObjectDifference { object, summary, .. }, .. } =
                    &**change;
                let program = match origin.author.program.as_str() {
                    "" => String::new(),
                    program => format!(" with {program}"),
                };
                Err(Failure::new(
                    format!("written again by {}{program}: {object} {summary}", origin.who),
                    format!(
                        "repair the source of that write, see `{}`",
                        Command::new("rutter why").word(origin.revision)
                    ),
                ))
            }
        }
    }
}

fn overwrites(later: &ObjectDifference, written: &ObjectChange) -> bool {
    if later.object != written.object || later.namespace != written.namespace {
        return false;
    }
    match (written.action, later.action) {
        (ObjectAction::Delete, action) => action == Action::Created,
        (_, Action::Deleted | Action::Terminating) => true,
        _ => later
            .fields
            .iter()
            .any(|field| written.fields.iter().any(|own| own.path.overlaps(&field.path))),
    }
}

fn is_among(finding: &Finding, all: &[Finding]) -> bool {
    all.iter().any(|one| one.object == finding.object && one.namespace == finding.namespace)
}

/// Returns the namespaces that the objects affect, or `home` without objects.
fn namespaces(objects: &[ObjectChange], home: &str) -> Namespaces {
    if objects.is_empty() {
        return [Some(home.into())].into();
    }
    let named = |one: &ObjectChange| one.object.strip_prefix("namespace/").map(String::from);
    let mut all: BTreeSet<_> =
        objects.iter().map(|one| one.namespace.clone().or_else(|| named(one))).collect();
    for name in objects.iter().filter(|one| one.action == ObjectAction::Delete).filter_map(named) {
        all.remove(&Some(name));
    }
    all
}

/// The Services that the object calls. Without its output, the findings may not lead to them.
fn dependencies(answer: &Explanation) -> impl Iterator<Item = &Need> {
    answer.needs.iter().filter(|need| matches!(need.role, NeedRole::Dependency))
}

/// Returns the namespaces with a problem that leads to one of the plan's.
async fn dependent_namespaces(
    scope: &ScopeFlags,
    plan: &[ObjectChange],
) -> Result<Namespaces, Failure> {
    let server = &mut scope.connect().await?;
    let own = namespaces(plan, &server.namespace);
    let mut found = Namespaces::new();
    for problem in problems(server, None).await? {
        let question = Question { object: Some(problem.object), ..Question::default() };
        let answer = explain(server, problem.namespace.as_deref(), &question).await?;
        let suspects = answer.suspects.iter().map(|suspect| &suspect.change.namespace);
        let called = dependencies(&answer).map(|need| Some(need.namespace.clone()));
        let named = answer.findings.iter().map(|one| &one.namespace).chain(suspects).cloned();
        if problem.namespace.is_some() && named.chain(called).any(|it| own.contains(&it)) {
            found.insert(problem.namespace);
        }
    }
    Ok(&found - &own)
}

/// Returns the problems whose explanation names no object of the plan. If no explanation names
/// one, the plan may be meant for any problem, so none is unrelated.
async fn unrelated_problems(
    scope: &ScopeFlags,
    plan: &[ObjectChange],
    affected: &Namespaces,
) -> Result<Vec<Finding>, Failure> {
    let server = &mut scope.connect().await?;
    let mut related = Vec::new();
    let mut unrelated = Vec::new();
    for namespace in &namespaces(plan, &server.namespace) | affected {
        for problem in problems(server, namespace.as_deref()).await? {
            let question = Question { object: Some(problem.object), ..Question::default() };
            let answer = explain(server, problem.namespace.as_deref(), &question).await?;
            let suspects = answer.suspects.iter().map(|suspect| &suspect.change.object);
            let causes = answer.causes.iter().map(|cause| &cause.change.object);
            let called = dependencies(&answer).map(|need| &need.object);
            let named = answer.findings.iter().map(|one| &one.object).chain(suspects).chain(causes);
            if named.chain(called).any(|name| plan.iter().any(|planned| planned.object == *name)) {
                related.extend(answer.findings);
            } else {
                unrelated.extend(answer.findings);
            }
        }
    }
    unrelated.retain(|one| !related.is_empty() && !is_among(one, &related));
    Ok(unrelated)
}

/// Returns one finding for each unhealthy object.
async fn problems(
    server: &mut ScopedConnection,
    namespace: Option<&str>,
) -> Result<Vec<Finding>, Failure> {
    let question = Question { all_namespaces: namespace.is_none(), ..Question::default() };
    let answer = explain(server, namespace, &question).await?;
    // A rollout that is under way may still fail, so the wait goes on.
    if answer.healthy && answer.verdict != debugger::why::answer::Verdict::Progressing {
        return Ok(Vec::new());
    }
    let ends = answer.findings.first().zip(answer.findings.last());
    let own = ends.map(|(first, last)| Finding { text: last.text.clone(), ..first.clone() });
    Ok(own.into_iter().chain(answer.others).chain(answer.under_way).collect())
}

/// A container that crashes can be ready again at the next poll, but the log has its restart.
async fn restarts(
    server: &mut ScopedConnection,
    namespace: Option<&str>,
    period: Duration,
) -> Result<Vec<Finding>, Failure> {
    let selection = Selection {
        object: Some(Pod::RESOURCE.into()),
        since: Some(format!("-{}s", period.as_secs())),
        field: Some(FieldPath::of(&["status", "containerStatuses"])),
        ..Selection::default()
    };
    let mut found = Vec::new();
    // The list of statuses changes as a whole, so only a Version has the count.
    for version in list(server, "versions", namespace, selection).await? {
        let ObjectDifference { object, namespace, .. } = version.difference;
        let content = version.content.unwrap_or_default();
        let containers = Pod::new(&content).status().container_statuses();
        if containers.iter().any(|container| container.restart_count() > Some(0)) {
            found.push(Finding {
                text: format!("{object} has restarted"),
                object,
                namespace,
                similar: 0,
            });
        }
    }
    Ok(found)
}

async fn explain(
    server: &mut ScopedConnection,
    namespace: Option<&str>,
    question: &Question,
) -> Result<Explanation, Failure> {
    if let Some(namespace) = namespace {
        server.namespace = namespace.into();
    }
    why::ask(server, question).await
}

async fn list(
    server: &mut ScopedConnection,
    plural: &'static str,
    namespace: Option<&str>,
    selection: Selection,
) -> Result<Vec<Change>, Failure> {
    if let Some(namespace) = namespace {
        server.namespace = namespace.into();
    }
    let objects = SelectionFlags { all_namespaces: namespace.is_none(), selector: None };
    let listing = Listing { plural, selection, objects: Some(&objects) };
    Ok(listing.read(server, usize::MAX).await?.items)
}

fn parse_duration(text: &str) -> Result<Duration, &'static str> {
    model::duration::parse(text).ok_or("expected a duration such as 90s or 5m")
}
