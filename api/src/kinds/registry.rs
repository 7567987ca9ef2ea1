//! Finds a built-in or custom kind by path, name or category.
use crate::kind::Kind;
use crate::kinds::names::builtin;
use crate::kinds::version_order;
use std::sync::{Arc, LazyLock};

/// All served kinds. A registry is immutable: a new one is built when a CustomResourceDefinition
/// changes.
#[derive(Clone, Debug)]
pub struct KindRegistry {
    /// In the order of discovery.
    all: Vec<Arc<Kind>>,
    /// Indexes into `all`, ordered by (group, version, plural).
    by_path: Vec<usize>,
}

impl KindRegistry {
    /// The built-in kinds and `custom`. A custom kind never hides a built-in one.
    #[must_use]
    pub fn new(custom: impl IntoIterator<Item = Arc<Kind>>) -> Self {
        static BUILTIN: LazyLock<Vec<Arc<Kind>>> =
            LazyLock::new(|| builtin().iter().cloned().map(Arc::new).collect());
        let mut all = BUILTIN.clone();
        let builtin_count = all.len();
        for kind in custom {
            let taken = all[..builtin_count]
                .iter()
                .any(|known| known.group == kind.group && known.plural == kind.plural);
            if !taken {
                all.push(kind);
            }
        }
        let mut by_path: Vec<usize> = (0..all.len()).collect();
        by_path.sort_by(|a, b| path(&all[*a]).cmp(&path(&all[*b])));
        Self { all, by_path }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<Kind>> {
        self.all.iter()
    }

    /// Returns the kind that is served at `/apis/GROUP/VERSION/…/PLURAL`.
    #[must_use]
    pub fn get(&self, group: &str, version: &str, plural: &str) -> Option<&Arc<Kind>> {
        let wanted = (group, version, plural);
        let found = self.by_path.binary_search_by(|at| path(&self.all[*at]).cmp(&wanted)).ok()?;
        Some(&self.all[self.by_path[found]])
    }

    #[must_use]
    pub fn by_kind(&self, group: &str, version: &str, kind: &str) -> Option<&Arc<Kind>> {
        self.all
            .iter()
            .find(|known| (&*known.group, &*known.version, &*known.kind) == (group, version, kind))
    }

    /// Finds a kind by an object's `apiVersion` and `kind`.
    #[must_use]
    pub fn by_api_version(&self, api_version: &str, kind: &str) -> Option<&Arc<Kind>> {
        let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
        self.by_kind(group, version, kind)
    }

    /// The first (preferred) kind stored under `resource`.
    #[must_use]
    pub fn by_resource(&self, resource: &str) -> Option<&Arc<Kind>> {
        self.all.iter().find(|known| &*known.resource == resource)
    }

    /// Finds a kind by plural, singular, short name or `plural.group`.
    #[must_use]
    pub fn by_name(&self, name: &str) -> Option<&Arc<Kind>> {
        let plain = |kind: &&Arc<Kind>| {
            &*kind.plural == name
                || &*kind.singular == name
                || kind.short_names.iter().any(|short| &**short == name)
        };
        self.all.iter().find(plain).or_else(|| {
            let (plural, group) = name.split_once('.')?;
            self.all.iter().find(|kind| {
                &*kind.group == group && (&*kind.plural == plural || &*kind.singular == plural)
            })
        })
    }

    /// The kinds of a category: `all`, `api-extensions`.
    pub fn by_category<'a>(&'a self, category: &'a str) -> impl Iterator<Item = &'a Arc<Kind>> {
        self.all.iter().filter(move |kind| kind.categories.iter().any(|known| &**known == category))
    }

    /// Groups in the order of discovery, the core group (empty) first.
    #[must_use]
    pub fn groups(&self) -> Vec<&str> {
        let mut groups: Vec<&str> = Vec::new();
        for kind in &self.all {
            if !groups.contains(&&*kind.group) {
                groups.push(&kind.group);
            }
        }
        groups
    }

    /// The versions of `group`, most stable and newest first.
    #[must_use]
    pub fn versions(&self, group: &str) -> Vec<&str> {
        let mut versions: Vec<&str> = Vec::new();
        for kind in self.all.iter().filter(|kind| &*kind.group == group) {
            if !versions.contains(&&*kind.version) {
                versions.push(&kind.version);
            }
        }
        versions.sort_by(|a, b| version_order::compare(a, b));
        versions
    }

    /// The kinds of one group and version.
    pub fn by_group_version<'a>(
        &'a self,
        group: &'a str,
        version: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Kind>> {
        self.all.iter().filter(move |kind| &*kind.group == group && &*kind.version == version)
    }
}

fn path(kind: &Kind) -> (&str, &str, &str) {
    (&kind.group, &kind.version, &kind.plural)
}

#[cfg(test)]
mod tests {
    use super::KindRegistry;

    #[test]
    fn kinds_are_found_by_all_their_names() {
        let kinds = KindRegistry::new([]);
        assert_eq!(&*kinds.get("apps", "v1", "deployments").expect("built in").kind, "Deployment");
        assert!(kinds.get("apps", "v1", "pods").is_none());
        assert_eq!(&*kinds.by_name("deploy").expect("short name").plural, "deployments");
        assert_eq!(
            &*kinds.by_name("events.events.k8s.io").expect("qualified").group,
            "events.k8s.io"
        );
        assert_eq!(
            &*kinds.by_api_version("apps/v1", "ReplicaSet").expect("built in").plural,
            "replicasets"
        );
        assert_eq!(kinds.by_resource("events").map(|kind| &*kind.group), Some(""));
        assert_eq!(kinds.groups()[0], "");
        assert!(kinds.by_category("all").any(|kind| &*kind.plural == "services"));
    }
}
