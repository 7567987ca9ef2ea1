//! The state of the namespace in which a controller creates objects.
use api::typed::core_v1::Namespace;
use store::view::View;

/// Whether the namespace is being deleted, so that nothing may be created in it.
pub(crate) fn is_terminating(view: &View, name: &str) -> bool {
    view.get(Namespace::RESOURCE, "", name).is_some_and(|found| found.facet.deleting.is_some())
}
