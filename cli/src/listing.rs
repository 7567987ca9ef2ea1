//! Reads a list of `history.rutter.dev`, page by page.
use crate::failure::Failure;
use crate::flags::scope::{ScopedConnection, SelectionFlags};
use api::history::API_VERSION;
use debugger::changes::accesses::AccessList;
use debugger::changes::selection::Selection;
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// A search for a limited number of items ends after this many pages without one.
const EMPTY_PAGES_MAX: usize = 10;

pub(crate) struct Listing<'a> {
    pub(crate) plural: &'static str,
    pub(crate) selection: Selection,
    pub(crate) objects: Option<&'a SelectionFlags>,
}

pub(crate) struct Listed<T> {
    pub(crate) items: Vec<T>,
    /// The cluster's revision at the first page.
    pub(crate) revision: String,
    /// Where the list would continue.
    pub(crate) next: Option<String>,
    /// What else the author did, if the selection names one.
    pub(crate) accesses: Option<AccessList>,
    /// Whether a page lacks items. The server's warning has said which.
    has_omission: bool,
}

impl<T> Listed<T> {
    pub(crate) fn require_complete(&self) -> Result<(), Failure> {
        if self.has_omission { Err(crate::failure::damaged_history()) } else { Ok(()) }
    }
}

#[derive(Deserialize)]
struct Page<T> {
    metadata: PageMetadata,
    items: Vec<T>,
}

#[derive(Deserialize)]
struct PageMetadata {
    #[serde(rename = "resourceVersion")]
    revision: String,
    #[serde(rename = "continue")]
    next: Option<String>,
    omission: Option<String>,
    accesses: Option<AccessList>,
}

impl Listing<'_> {
    /// Returns the first `limit` items; `usize::MAX` reads to the end.
    pub(crate) async fn read<T: DeserializeOwned>(
        &self,
        server: &mut ScopedConnection,
        limit: usize,
    ) -> Result<Listed<T>, Failure> {
        let Page { metadata, items } = self.page(server, limit, None).await?;
        let PageMetadata { revision, next, omission, accesses } = metadata;
        let has_omission = omission.is_some();
        let mut listed = Listed { items, revision, next, accesses, has_omission };
        let mut empty_pages = 0;
        while listed.next.is_some()
            && listed.items.len() < limit
            && (empty_pages < EMPTY_PAGES_MAX || limit == usize::MAX)
        {
            let page = self.page(server, limit - listed.items.len(), listed.next).await?;
            empty_pages += usize::from(page.items.is_empty());
            listed.items.extend(page.items);
            listed.next = page.metadata.next;
            listed.has_omission |= page.metadata.omission.is_some();
        }
        Ok(listed)
    }

    async fn page<T: DeserializeOwned>(
        &self,
        server: &mut ScopedConnection,
        limit: usize,
        from: Option<String>,
    ) -> Result<Page<T>, Failure> {
        let path = if self.objects.is_some_and(|objects| objects.all_namespaces) {
            format!("/apis/{API_VERSION}/{}", self.plural)
        } else {
            server.path(self.plural)
        };
        let parameters = [
            ("fieldSelector", Some(self.selection.to_selector())),
            ("labelSelector", self.objects.and_then(|objects| objects.selector.clone())),
            ("limit", Some(limit.min(debugger::limits::PAGE_ITEMS_MAX).to_string())),
            ("continue", from),
        ];
        let parameter = |(name, value): (&str, Option<String>)| {
            Some(format!("{name}={}", utf8_percent_encode(&value?, NON_ALPHANUMERIC)))
        };
        let query: Vec<String> = parameters.into_iter().filter_map(parameter).collect();
        server.call(Method::GET, &format!("{path}?{}", query.join("&")), None).await
    }
}
