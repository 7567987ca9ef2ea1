//! Builds the authorization attributes of a request from its path and field selector.
use crate::request::info::RequestInfo;
use api::authorization::AuthorizationAttributes;

/// The attributes of `verb` on the target. In a list or watch, a `metadata.name` in `fields` counts
/// as the object's name.
#[must_use]
pub fn of<'a>(
    target: &'a RequestInfo,
    verb: &'a str,
    fields: &'a [(String, String)],
) -> AuthorizationAttributes<'a> {
    let named = fields.iter().find(|(path, value)| path == "metadata.name" && is_valid_name(value));
    let name = match target.name.as_str() {
        // Kubernetes does not look at the selector below `/watch/`.
        "" if target.watch_prefix => "",
        "" if matches!(verb, "list" | "watch") => named.map_or("", |(_, name)| name),
        name => name,
    };
    // A Namespace object counts as inside itself, so that a Role in the namespace can allow reading
    // it.
    let itself = target.group.is_empty() && target.resource == "namespaces";
    AuthorizationAttributes {
        verb,
        group: &target.group,
        resource: &target.resource,
        subresource: &target.subresource,
        namespace: if itself { &target.name } else { &target.namespace },
        name,
        path: "",
        fields,
    }
}

fn is_valid_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && !name.contains(['/', '%'])
}

/// The equality terms of a field selector, with the values that the handler will compare. A
/// selector with escapes gives none, which can only make authorization stricter.
#[must_use]
pub fn required_fields(selector: Option<&str>) -> Vec<(String, String)> {
    let selector = selector.filter(|text| !text.contains('\\')).unwrap_or_default();
    let terms = selector.split(',').filter(|term| !term.contains('!'));
    let terms = terms.filter_map(|term| term.split_once("==").or_else(|| term.split_once('=')));
    terms.map(|(path, value)| (path.to_owned(), value.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_selector_sets_the_name_for_list_and_watch() {
        let fields =
            required_fields(Some("metadata.name=x,spec.nodeName==n1,status.phase!=Failed"));
        let target = RequestInfo {
            resource: "pods".into(),
            namespace: "a".into(),
            ..RequestInfo::default()
        };
        let list = of(&target, "list", &fields);
        assert_eq!(
            (list.name, list.required_value("spec.nodeName"), list.required_value("status.phase")),
            ("x", Some("n1"), None)
        );
        assert_eq!(of(&target, "deletecollection", &fields).name, "");
        let odd = required_fields(Some(r"metadata.name=a\,b,metadata.name=../x"));
        assert_eq!(of(&target, "list", &odd).name, "");
        let itself = RequestInfo {
            resource: "namespaces".into(),
            name: "a".into(),
            ..RequestInfo::default()
        };
        assert_eq!(of(&itself, "get", &[]).namespace, "a");
    }
}
