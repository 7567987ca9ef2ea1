//! Applies the label and field selectors of a list or watch. They are evaluated on the facet; only
//! selectable fields of custom kinds require decoding the object.
use crate::request::options::ListOptions;
use crate::resource::ResourceRequest;
use crate::resource::conversion::Converter;
use crate::resource::object::VersionEncoder;
use api::selector::{FieldSelector, LabelSelector, Term};
use api::status::Status;
use model::object::Object;
use serde_json::Value;
use std::sync::Arc;
use store::watch::WatchFilter;

/// The conditions that a selected object meets.
#[derive(Clone)]
pub struct Selection {
    namespace: Option<Arc<str>>,
    name: Option<Arc<str>>,
    labels: LabelSelector,
    fields: FieldSelector,
    custom: Option<CustomFields>,
    all: bool,
    /// Set if selected objects must pass a webhook, before `matches` and before they are shown.
    pub converter: Option<Arc<Converter>>,
}

/// Selector terms on fields of a custom kind, evaluated in the requested version.
#[derive(Clone)]
struct CustomFields {
    version: VersionEncoder,
    terms: Vec<Term>,
}

impl CustomFields {
    fn matches(&self, object: &Object) -> bool {
        let value = self.version.value(object);
        self.terms.iter().all(|term| {
            let found = term.path.split('.').try_fold(&value, |value, name| value.get(name));
            let found = match found {
                Some(Value::String(text)) => text.clone(),
                Some(plain @ (Value::Bool(_) | Value::Number(_))) => plain.to_string(),
                _ => String::new(),
            };
            (found == *term.value) == term.equal
        })
    }
}

impl Selection {
    /// Combines the path and the selectors of a list or watch into one selection. It does this
    /// once, so that the test of each object is cheap.
    ///
    /// # Errors
    /// 400 for a selector that cannot be read or names an unknown field.
    pub fn new(request: &ResourceRequest, options: &ListOptions) -> Result<Self, Status> {
        // 1. Parse the selectors. A field selector may name only the kind's selectable fields.
        let labels = LabelSelector::parse(&options.labels)?;
        let named = api::kinds::field_labels(&request.kind);
        let mut known: Vec<&str> = named.iter().map(|(path, _)| *path).collect();
        known.extend(request.kind.selectable.iter().map(|path| &**path));
        if request.kind.custom() {
            // With a non-empty list, an unknown field gets the message that Kubernetes uses for
            // custom kinds.
            known.push("metadata.name");
        }
        let mut fields = FieldSelector::parse(&options.fields, &known)?;

        // The facet may store a field under another path than the one that clients use.
        for term in &mut fields.terms {
            if let Some((_, stored)) =
                named.iter().find(|(path, stored)| *path == &*term.path && path != stored)
            {
                term.path = (*stored).into();
            }
        }

        // 2. Take out a required name and namespace, with which the store can skip other objects.
        //    The path counts before the selector.
        let exact = |path: &str| fields.exact(path).map(Arc::from);
        let namespace = (!request.target.namespace.is_empty())
            .then(|| Arc::from(request.target.namespace.as_str()));
        let name = if request.target.name.is_empty() {
            exact("metadata.name")
        } else {
            Some(request.target.name.as_str().into())
        };
        let all =
            options.labels.trim().is_empty() && options.fields.trim().is_empty() && name.is_none();
        let namespace = namespace.or_else(|| exact("metadata.namespace"));

        // 3. Set the fields of a custom kind apart. They depend on the requested version, so they
        //    need the decoded object, while all other terms need only its key and facet.
        let mut terms = Vec::new();
        if request.kind.custom() {
            (fields.terms, terms) =
                fields.terms.into_iter().partition(|term| term.path.starts_with("metadata."));
        }
        let custom = (!terms.is_empty())
            .then(|| CustomFields { version: VersionEncoder::of(request), terms });

        // 4. A conversion webhook is needed only if the selector or the response goes beyond the
        //    metadata.
        let mut converter = None;
        if custom.is_some() || Converter::is_needed_for(request.format) {
            converter = Converter::of(request).map(Arc::new);
        }
        Ok(Self { namespace, name, labels, fields, custom, all, converter })
    }

    /// Whether the whole collection is selected.
    #[must_use]
    pub fn is_all(&self) -> bool {
        self.all
    }

    #[must_use]
    pub fn namespace(&self) -> Option<&str> {
        self.namespace.as_deref()
    }

    /// The object name, if the selection requires one.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// The required `spec.nodeName`, which is indexed. The index lacks the pods without a node.
    #[must_use]
    pub fn node(&self) -> Option<&str> {
        self.fields.exact("spec.nodeName").filter(|node| !node.is_empty())
    }

    #[must_use]
    pub fn matches(&self, object: &Object) -> bool {
        self.may_match(object) && self.custom.as_ref().is_none_or(|custom| custom.matches(object))
    }

    /// Whether the selection looks at fields of a custom kind, which depend on the version.
    #[must_use]
    pub fn has_custom_fields(&self) -> bool {
        self.custom.is_some()
    }

    /// Whether the object meets all conditions that need no decoding, which leaves out the fields
    /// of a custom kind.
    #[must_use]
    pub fn may_match(&self, object: &Object) -> bool {
        if self.all && self.namespace.is_none() {
            return true;
        }
        let key = &object.key;
        self.namespace.as_ref().is_none_or(|namespace| *namespace == key.namespace)
            && self.name.as_ref().is_none_or(|name| *name == key.name)
            && self.labels.matches(&object.facet)
            && self.fields.matches(key, &object.facet)
    }

    /// The part of the selection that the store applies to a watch.
    #[must_use]
    pub fn interest(&self, resource: &str) -> WatchFilter {
        WatchFilter {
            resource: Some(resource.into()),
            namespace: self.namespace.clone(),
            name: self.name.clone(),
            field: self.node().map(|node| ("spec.nodeName".into(), node.into())),
        }
    }
}
