//! Names, verbs and subresources of the built-in kinds, parsed once from the embedded
//! `data/kinds.tsv`.
use crate::kind::{DeleteReturns, Kind, Schema, Subresource};
use crate::status::qualified;
use std::sync::LazyLock;

static TABLE: &str = include_str!("../../data/kinds.tsv");
static KINDS: LazyLock<Vec<Kind>> =
    LazyLock::new(|| TABLE.lines().skip(1).filter_map(parse_row).collect());

const VERBS: [&str; 8] =
    ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"];

pub(super) fn builtin() -> &'static [Kind] {
    &KINDS
}

fn parse_row(line: &str) -> Option<Kind> {
    let mut cells = line.split('\t');
    let mut next = || cells.next();
    let group = next()?;
    let version = next()?;
    let kind = next()?;
    let plural = next()?;
    let singular = next()?;
    let short_names = next()?;
    let categories = next()?;
    let scope = next()?;
    let verbs = next()?;
    let subresources = next()?;
    let returns = next()?;
    let message = next()?;
    // The last column is optional: a deprecation warning.
    let deprecated = next().map(Into::into);
    Some(Kind {
        group: group.into(),
        version: version.into(),
        kind: kind.into(),
        list_kind: format!("{kind}List").into(),
        plural: plural.into(),
        singular: singular.into(),
        short_names: split_list(short_names, ','),
        categories: split_list(categories, ','),
        namespaced: scope == "n",
        verbs: parse_verbs(verbs),
        subresources: subresources
            .split(';')
            .filter_map(|text| parse_subresource(text, group, version, kind))
            .collect(),
        delete_returns: if returns == "object" {
            DeleteReturns::Object
        } else {
            DeleteReturns::Status
        },
        resource: if group == "events.k8s.io" {
            plural.into()
        } else {
            qualified(group, plural).into()
        },
        schema: Schema::Message(message.into()),
        columns: Vec::new(),
        selectable: Vec::new(),
        scale: None,
        deprecated,
        stored_in: None,
        versions: None,
        conversion: None,
        defined: 0,
        generation: 0,
    })
}

fn parse_verbs(text: &str) -> Vec<Box<str>> {
    match text.strip_prefix('-') {
        Some(without) => {
            VERBS.iter().filter(|verb| **verb != without).map(|verb| (*verb).into()).collect()
        }
        None if text == "*" => VERBS.iter().map(|verb| (*verb).into()).collect(),
        None => split_list(text, ','),
    }
}

/// `status:get+patch+update:` (body of the kind itself) or `scale:get+update:autoscaling/v1/Scale`.
fn parse_subresource(text: &str, group: &str, version: &str, kind: &str) -> Option<Subresource> {
    let mut parts = text.split(':');
    let name = parts.next()?;
    let verbs = parts.next()?;
    let body = parts.next()?;
    let (group, version, kind) = match body.split('/').collect::<Vec<_>>()[..] {
        [group, version, kind] => (group, version, kind),
        [version, kind] => ("", version, kind),
        _ => (group, version, kind),
    };
    Some(Subresource {
        name: name.into(),
        verbs: split_list(verbs, '+'),
        group: group.into(),
        version: version.into(),
        kind: kind.into(),
    })
}

fn split_list(text: &str, separator: char) -> Vec<Box<str>> {
    text.split(separator).filter(|word| !word.is_empty()).map(Into::into).collect()
}

#[cfg(test)]
mod tests {
    use super::{TABLE, builtin};
    use crate::kind::DeleteReturns;

    #[test]
    fn every_row_is_a_kind() {
        assert_eq!(builtin().len(), TABLE.lines().count() - 1);
        for kind in builtin() {
            assert!(!kind.verbs.is_empty() && !kind.plural.is_empty(), "{kind:?}");
        }
    }

    #[test]
    fn pods_have_the_expected_names() {
        let pods =
            builtin().iter().find(|kind| &*kind.plural == "pods").expect("pods are built in");
        assert_eq!((&*pods.resource, &*pods.api_version(), pods.namespaced), ("pods", "v1", true));
        assert_eq!(pods.delete_returns, DeleteReturns::Object);
        let eviction = pods.subresource("eviction").expect("pods can be evicted");
        assert_eq!(
            (&*eviction.group, &*eviction.version, &*eviction.kind),
            ("policy", "v1", "Eviction")
        );
        assert_eq!(&*pods.subresource("status").expect("pods have a status").kind, "Pod");
        assert!(pods.has("deletecollection") && pods.stored());
    }
}
