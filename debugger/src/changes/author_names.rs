//! Finds the author that `--by` names.
//!
//! A user name counts, and so does the name that `rutter log` prints, such as
//! `service account default/assistant` or `ana as bob`. If no author has such a name, it may be
//! short for a service account: `default/assistant`, or `assistant`. Only an author of something
//! that the caller may read is found, so a name reveals nothing else.
use crate::changes::accesses;
use crate::changes::author::{NamedAuthor, SERVICE_ACCOUNTS, is_name_of};
use crate::changes::limits::{
    AUTHOR_REVISIONS_MAX, BINDINGS_SEARCHED_MAX, CANDIDATES_SHOWN_MAX, NAMESAKES_MAX,
};
use crate::describe::{MANIFEST_USER_PREFIX, NOISE, short_user};
use crate::lookup::nearest;
use crate::past::Past;
use crate::scan::{Scan, ScanStep};
use api::status::{Reason, Status};
use model::revision::Revision;
use std::cell::RefCell;
use std::collections::BTreeSet;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

const ACCOUNT_RESOURCE: &str = "serviceaccounts";
const BINDINGS: [&str; 2] =
    ["clusterrolebindings.rbac.authorization.k8s.io", "rolebindings.rbac.authorization.k8s.io"];
/// The words that may stand before the name of a service account.
const ACCOUNT_WORDS: [&str; 5] =
    ["service account ", "serviceaccount ", "serviceaccount/", "serviceaccount:", "sa/"];

/// Returns the author that `name` means.
///
/// # Errors
/// 404 with the nearest name if there is no such author, and 400 with the candidates if there are
/// several.
pub(crate) fn find(past: Past<'_>, name: &str) -> Result<NamedAuthor, Status> {
    let error = match find_user(past, name) {
        Ok(user) => return Ok(NamedAuthor { user, impersonator: None }),
        Err(error) => error,
    };
    let Some((impersonator, user)) = name.split_once(" as ") else { return Err(error) };
    let user = find_user(past, user)?;
    let author = NamedAuthor { user, impersonator: Some(impersonator.into()) };
    if has_changed(past, &author)? {
        return Ok(author);
    }
    // Somebody who has only read as another user has no change.
    let impersonator = Some(find_user(past, impersonator)?);
    Ok(NamedAuthor { impersonator, ..author })
}

/// Whether the history has a change by the author that the caller may read. A search that has ended
/// early has not ruled that out.
fn has_changed(past: Past<'_>, author: &NamedAuthor) -> Result<bool, Status> {
    let query =
        ChangeQuery { authors: author.authors(), ..ChangeQuery::newest(Scope::default(), 1) };
    let is_own = |change: &RecordedChange| author.has_written(&change.command);
    let first = Scan::filtered(past, query, &is_own).skipping_damage().step()?;
    Ok(!matches!(first, ScanStep::End))
}

/// Tries the cheapest and most exact reading of `name` first.
fn find_user(past: Past<'_>, name: &str) -> Result<String, Status> {
    let spelled_out = users_named(name);
    if let Some(user) = only(name, with_changes(past, spelled_out.iter().cloned())?)? {
        return Ok(user);
    }

    let mut known = accesses::users(past)?;
    if let Some(user) = only(name, &spelled_out & &known)? {
        return Ok(user);
    }

    // A service account need not exist any more, nor have written lately.
    let accounts = existing_accounts(past, name);
    let untested = accounts.iter().cloned().chain(account_in_namespace(name));
    known.extend(recent_authors(past)?);
    known.extend(with_changes(past, untested.take(NAMESAKES_MAX))?);
    let shortened = known.iter().filter(|user| is_short_for(name, user)).cloned().collect();
    if let Some(user) = only(name, shortened)? {
        return Ok(user);
    }

    // The name is not misspelt if it is that of somebody who has not done anything yet.
    let mut idle = accounts;
    if is_bound(past, name) {
        idle = BTreeSet::from([name.to_owned()]);
    }
    only(name, idle)?.ok_or_else(|| unknown(name, &known))
}

/// Returns the users for which `is_name_of` is true.
fn users_named(name: &str) -> BTreeSet<String> {
    let (first, last) = name.split_once(' ').unwrap_or_default();
    let users = [
        name.to_owned(),
        account_in_namespace(name).unwrap_or_default(),
        format!("system:controller:{first}"),
        format!("system:node:{last}"),
        format!("{MANIFEST_USER_PREFIX}{last}"),
        reconciler::SCHEDULER_ACTOR.to_owned(),
    ];
    users.into_iter().filter(|user| !user.is_empty() && is_name_of(name, user)).collect()
}

/// Splits the name of a service account into its namespace, if it has one, and the rest.
fn split_account(name: &str) -> (Option<&str>, &str) {
    let mut prefixes = ACCOUNT_WORDS.into_iter().chain([SERVICE_ACCOUNTS]);
    let rest = prefixes.find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(name);
    match rest.split_once(['/', ':']) {
        Some((namespace, account)) => (Some(namespace), account),
        None => (None, rest),
    }
}

/// Returns the user of the service account that `name` names together with its namespace.
fn account_in_namespace(name: &str) -> Option<String> {
    let (namespace, account) = split_account(name);
    Some(format!("{SERVICE_ACCOUNTS}{}:{account}", namespace?))
}

fn is_short_for(name: &str, user: &str) -> bool {
    let own = user.strip_prefix(SERVICE_ACCOUNTS).and_then(|rest| rest.split_once(':'));
    let (namespace, account) = split_account(name);
    own.is_some_and(|(own_namespace, own_account)| {
        account == own_account && namespace.is_none_or(|namespace| namespace == own_namespace)
    })
}

/// Returns the users of the present service accounts that `name` may be short for.
fn existing_accounts(past: Past<'_>, name: &str) -> BTreeSet<String> {
    let (wanted, account) = split_account(name);
    let namespaces = past.present.namespaces(ACCOUNT_RESOURCE);
    namespaces
        .filter_map(|namespace| past.present.get(ACCOUNT_RESOURCE, namespace, account))
        .filter(|account| wanted.is_none_or(|wanted| *wanted == *account.key.namespace))
        .filter(|account| past.access.may_read(account))
        .map(|account| format!("{SERVICE_ACCOUNTS}{}:{}", account.key.namespace, account.key.name))
        .collect()
}

/// Whether a binding that the caller may read gives the user a role.
fn is_bound(past: Past<'_>, user: &str) -> bool {
    let bindings = BINDINGS.into_iter().flat_map(|resource| past.present.list(resource, None));
    let mut readable = bindings.take(BINDINGS_SEARCHED_MAX).filter(|one| past.access.may_read(one));
    readable.any(|binding| {
        let subjects = binding.value_at(&["subjects"]);
        let mut subjects = subjects.as_array().into_iter().flatten();
        subjects.any(|subject| subject["kind"] == "User" && subject["name"] == user)
    })
}

fn with_changes(
    past: Past<'_>,
    users: impl Iterator<Item = String>,
) -> Result<BTreeSet<String>, Status> {
    let mut found = BTreeSet::new();
    for user in users {
        let author = NamedAuthor { user, impersonator: None };
        if has_changed(past, &author)? {
            found.insert(author.user);
        }
    }
    Ok(found)
}

/// Returns the clients who have lately changed something that the caller may read.
fn recent_authors(past: Past<'_>) -> Result<BTreeSet<String>, Status> {
    let query = ChangeQuery {
        after: Revision(past.present.revision().0.saturating_sub(AUTHOR_REVISIONS_MAX)),
        authors: Authors::Clients,
        without_resources: NOISE,
        ..ChangeQuery::newest(Scope::default(), usize::MAX)
    };
    let users = RefCell::new(BTreeSet::new());
    let is_new = |change: &RecordedChange| users.borrow_mut().insert(change.command.actor.clone());
    let mut scan = Scan::filtered(past, query, &is_new).skipping_damage();
    // These users only add to the candidates, so a part of them will do.
    while let ScanStep::Change(_) = scan.step()? {}
    Ok(users.take().into_iter().map(String::from).collect())
}

/// Returns the one user that `name` means, or `None` if there is none.
fn only(name: &str, mut users: BTreeSet<String>) -> Result<Option<String>, Status> {
    if users.len() <= 1 {
        return Ok(users.pop_first());
    }
    let more = users.len().saturating_sub(CANDIDATES_SHOWN_MAX);
    let mut names = Vec::from_iter(users.into_iter().take(CANDIDATES_SHOWN_MAX));
    if more > 0 {
        names.push(format!("{more} more"));
    }
    let message = format!("the author {name:?} is ambiguous; give one of {}", names.join(", "));
    Err(Status::bad_request(message))
}

fn unknown(name: &str, known: &BTreeSet<String>) -> Status {
    // A misspelt `assistant` is nearer to that word than to `service account default/assistant`.
    let (_, wanted) = split_account(name);
    let last_words = || known.iter().map(|user| (split_account(user).1, user));
    let word = nearest(wanted, last_words().map(|(word, _)| word));
    let next = match last_words().find(|(own, _)| Some(*own) == word) {
        Some((_, user)) => format!("the nearest name is {:?}", short_user(user)),
        None => "`rutter log -A` prints the names".into(),
    };
    let message = format!("there is no author {name:?} in the history that you may read; {next}");
    Status::new(404, Reason::NotFound, message)
}
