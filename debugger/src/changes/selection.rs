//! Selects objects and moments. Clients send it as a field selector, so stock kubectl can ask too.
use crate::changes::accesses::AccessList;
use crate::describe::{Detail, NOISE};
use crate::limits::{PAGE_BYTES_MAX, PAGE_ITEMS_MAX};
use crate::past::Past;
use crate::undo::kinds::is_derived;
use crate::{moment, reference};
use api::selector::{FieldSelector, LabelSelector};
use api::server_side_apply::difference::FieldPath;
use api::status::Status;
use api::typed::core_v1::Namespace;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use serde::Serialize;
use store::history::query::Scope;

/// The terms of the field selector.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// `KIND/NAME`, or `KIND`.
    pub object: Option<String>,
    /// A moment. Only later changes are selected.
    pub since: Option<String>,
    /// A moment. Default: now.
    pub until: Option<String>,
    /// A name that `rutter log` prints, a short form of it, or `people`.
    pub by: Option<String>,
    /// Only changes of this field are selected.
    pub field: Option<FieldPath>,
    /// Only changes that have all these words are selected.
    pub search: Option<String>,
    /// Only deletions are selected.
    pub deleted: bool,
    /// Also selects what controllers write, the status, Events and Leases.
    pub all: bool,
}

/// One request for a list.
#[derive(Clone, Debug, Default)]
pub struct ListRequest {
    /// `None` for all namespaces, and the objects without one.
    pub namespace: Option<String>,
    pub selection: Selection,
    /// Applies to the objects that changed.
    pub labels: LabelSelector,
    pub limit: Option<usize>,
    /// `Page::next` of the previous page.
    pub from: Option<String>,
}

/// A part of a list. It may be short, or even empty, although more follows.
#[derive(Clone, Debug)]
pub struct Page<T> {
    pub items: Vec<T>,
    /// Continues the list, unless it has ended.
    pub next: Option<String>,
    /// Says which items are missing.
    pub omission: Option<String>,
    /// On the first page of one author's changes: what else they did.
    pub accesses: Option<AccessList>,
    bytes: usize,
}

/// The objects that a request selects.
pub(super) struct Subjects<'r> {
    request: &'r ListRequest,
    pub(super) scopes: Vec<Scope>,
}

impl Selection {
    /// Parses a field selector for changes.
    ///
    /// # Errors
    /// 400 for an unknown or negated term, or an invalid value.
    pub fn parse(selector: &str) -> Result<Self, Status> {
        let known = ["object", "since", "until", "by", "field", "search", "deleted", "all"];
        let invalid = |what: &str| {
            let terms = known.join(", ");
            Status::bad_request(format!("{what}; write TERM=VALUE with these terms: {terms}"))
        };
        let selector =
            FieldSelector::parse(selector, &known).map_err(|error| invalid(&error.message))?;

        let mut selection = Self::default();
        for term in selector.terms {
            let value = term.value.to_string();
            let unsupported = || invalid(&format!("this use of {} is not supported", term.path));
            let flag = || value.parse::<bool>().map_err(|_| unsupported());
            match &*term.path {
                _ if !term.equal => return Err(unsupported()),
                "object" => selection.object = Some(value),
                "since" => selection.since = Some(value),
                "until" => selection.until = Some(value),
                "by" => selection.by = Some(value),
                "field" => {
                    let field = value.parse::<FieldPath>();
                    selection.field =
                        Some(field.map_err(|error| Status::bad_request(error.to_string()))?);
                }
                "search" => selection.search = Some(value),
                "deleted" => selection.deleted = flag()?,
                "all" => selection.all = flag()?,
                _ => return Err(unsupported()),
            }
        }
        Ok(selection)
    }

    /// Returns the text that `parse` reads.
    #[must_use]
    pub fn to_selector(&self) -> String {
        let flag = |is_set: bool| is_set.then(|| "true".to_owned());
        let terms = [
            ("object", self.object.clone()),
            ("since", self.since.clone()),
            ("until", self.until.clone()),
            ("by", self.by.clone()),
            ("field", self.field.as_ref().map(FieldPath::to_string)),
            ("search", self.search.clone()),
            ("deleted", flag(self.deleted)),
            ("all", flag(self.all)),
        ];
        let term = |(name, value): (&str, Option<String>)| {
            let value = value?.replace('\\', "\\\\").replace(',', "\\,").replace('=', "\\=");
            Some(format!("{name}={value}"))
        };
        terms.into_iter().filter_map(term).collect::<Vec<_>>().join(",")
    }

    /// A field that is asked for is shown, even if it is usually hidden.
    pub(super) fn detail(&self) -> Detail {
        let is_in = |names| {
            self.field.as_ref().is_some_and(|field| field.starts_with(&FieldPath::of(names)))
        };
        if is_in(&["metadata", "managedFields"]) || is_in(&["metadata", "generation"]) {
            Detail::All
        } else if self.all || is_in(&["status"]) {
            Detail::Status
        } else {
            Detail::Usual
        }
    }
}

impl ListRequest {
    /// Returns the namespace in which names and marks are looked up.
    pub(super) fn home(&self) -> &str {
        self.namespace.as_deref().unwrap_or("default")
    }

    pub(super) fn limit(&self) -> usize {
        self.limit.unwrap_or(usize::MAX).clamp(1, PAGE_ITEMS_MAX)
    }

    pub(super) fn until(&self, past: Past<'_>) -> Result<Revision, Status> {
        let resolve = |until| moment::resolve(past, self.home(), until);
        self.selection.until.as_deref().map_or(Ok(past.present.revision()), resolve)
    }

    /// Returns `after` and `through` of a list that is ordered by revision, newest first.
    pub(super) fn revisions(&self, past: Past<'_>) -> Result<(Revision, Revision), Status> {
        let resolve = |since| moment::resolve_retained(past, self.home(), since);
        let after = self.selection.since.as_deref().map_or(Ok(None), resolve)?;
        let through = match &self.from {
            Some(from) => Revision(from.parse().map_err(|_| invalid_token())?),
            None => self.until(past)?,
        };
        Ok((after.unwrap_or_default(), through))
    }
}

pub(super) fn invalid_token() -> Status {
    Status::bad_request("the continue token is invalid; start the list again")
}

impl<'r> Subjects<'r> {
    /// Finds the objects that a request is about.
    ///
    /// # Errors
    /// 404 for an unknown kind, object or namespace.
    pub(super) fn of(past: Past<'_>, request: &'r ListRequest) -> Result<Self, Status> {
        let namespace = request.namespace.as_deref();
        let scopes = match (request.selection.object.as_deref(), namespace) {
            (None, None) => vec![Scope::default()],
            (None, Some(namespace)) => {
                let own = Key::new(Namespace::RESOURCE, "", namespace);
                if past.present.get_key(&own).is_none()
                    && reference::last_version(past, &own)?.is_none()
                {
                    return Err(reference::not_found(past, &own));
                }
                vec![Scope::namespace(namespace), Scope::object(&own)]
            }
            (Some(object), Some(namespace)) if object.contains('/') => {
                vec![Scope::object(&reference::find(past, namespace, object)?.key)]
            }
            (Some(object), _) => {
                let (kind, name) = object.split_once('/').unzip();
                let kind = reference::kind(past, kind.unwrap_or(object))?;
                let scope = Scope::resource(&kind.resource, namespace.filter(|_| kind.namespaced));
                vec![Scope { name: name.map(Into::into), ..scope }]
            }
        };
        Ok(Self { request, scopes })
    }

    /// Whether the request leaves it to the debugger which objects are of interest.
    pub(super) fn is_overview(&self) -> bool {
        self.request.selection.object.is_none() && !self.request.selection.all
    }

    pub(super) fn without_resources(&self) -> &'static [&'static str] {
        if self.is_overview() { NOISE } else { &[] }
    }

    pub(super) fn contain(&self, object: &Object) -> bool {
        self.scopes.iter().any(|scope| scope.contains(&object.key))
            && !self.without_resources().contains(&&*object.key.resource)
            && self.request.labels.matches(&object.facet)
    }

    /// Whether the object is left out of an overview, because its owner or Rutter makes it again.
    pub(super) fn omit_as_owned(&self, object: &Object) -> bool {
        let is_owned = object.facet.owners.iter().any(|owner| owner.controller);
        self.is_overview() && (is_owned || is_derived(object))
    }
}

impl<T: Serialize> Page<T> {
    pub(super) fn new() -> Self {
        Self { items: Vec::new(), next: None, omission: None, accesses: None, bytes: 0 }
    }

    pub(super) fn push(&mut self, item: T) {
        self.bytes += serde_json::to_vec(&item).map_or(0, |json| json.len());
        self.items.push(item);
    }

    pub(super) fn is_full(&self, request: &ListRequest) -> bool {
        self.items.len() >= request.limit() || self.bytes >= PAGE_BYTES_MAX
    }
}
