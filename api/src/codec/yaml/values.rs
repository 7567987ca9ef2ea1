//! Builds the JSON of a document, with Go's rules for keys and merges (`decode.go`).
//!
//! Keys and merges take effect in the order of the document. So the last of two keys wins, and `<<`
//! replaces the keys before it. Within one `<<: [*a, *b]`, the first map wins.
use super::error::YamlError;
use super::scalars::Scalar;
use super::tree::{Children, Tree, TreeNode};
use model::field_path;
use model::json::parsed::Parsed;
use model::limits::STRICT_ERRORS_MAX;
use serde_json::map::Entry;
use serde_json::{Map, Value};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Built {
    pub(super) parsed: Parsed,
    /// The line and the name of each key of `parsed.duplicates`.
    pub(super) duplicate_lines: Vec<(usize, String)>,
}

/// The path of a node. Only a duplicate needs it as a text.
enum NodePath<'p> {
    Root,
    Field(&'p NodePath<'p>, &'p str),
    Item(&'p NodePath<'p>, usize),
}

struct ValueBuilder<'t> {
    tree: &'t Tree,
    built: Built,
}

pub(super) fn build(tree: &Tree) -> Result<Built, YamlError> {
    let mut builder = ValueBuilder { tree, built: Built::default() };
    if !tree.is_empty() {
        builder.built.parsed.value = builder.value(0, &NodePath::Root)?;
    }
    Ok(builder.built)
}

impl<'t> ValueBuilder<'t> {
    fn value(&mut self, index: usize, path: &NodePath<'_>) -> Result<Value, YamlError> {
        match self.tree.node(index) {
            TreeNode::Scalar(text, tag) => {
                let value = Scalar::resolve(text, tag).and_then(Scalar::into_value);
                value.map_err(|message| self.error(index, message))
            }
            TreeNode::List(children) => {
                let mut items = Vec::new();
                for child in children {
                    items.push(self.value(child, &NodePath::Item(path, items.len()))?);
                }
                Ok(Value::Array(items))
            }
            TreeNode::Map(children) => {
                let mut fields = Map::new();
                self.fill(&mut fields, children, path)?;
                Ok(Value::Object(fields))
            }
        }
    }

    /// Adds the entries of one map to `fields`, which has others already if that map is merged.
    fn fill(
        &mut self,
        fields: &mut Map<String, Value>,
        mut children: Children<'t>,
        path: &NodePath<'_>,
    ) -> Result<(), YamlError> {
        // To replace a merged key is no duplicate. `None` means that no key is a merged one.
        let mut own_keys = (!fields.is_empty()).then(BTreeSet::new);
        while let (Some(key), Some(child)) = (children.next(), children.next()) {
            if self.tree.is_merge(key) {
                own_keys.get_or_insert_with(|| fields.keys().cloned().collect());
                for merged in self.tree.merged_maps(child)? {
                    self.fill(fields, merged, path)?;
                }
                continue;
            }

            let name = self.key(key)?;
            let value = self.value(child, &NodePath::Field(path, &name))?;
            let is_first_own = own_keys.as_mut().is_some_and(|keys| keys.insert(name.clone()));
            match fields.entry(name) {
                Entry::Vacant(entry) => {
                    entry.insert(value);
                }
                Entry::Occupied(mut entry) => {
                    entry.insert(value);
                    if !is_first_own {
                        self.note_duplicate(entry.key(), child, path);
                    }
                }
            }
        }
        Ok(())
    }

    fn key(&self, index: usize) -> Result<String, YamlError> {
        let (text, tag) = self.tree.key(index)?;
        let name = Scalar::resolve(text, tag).and_then(Scalar::into_key);
        name.map_err(|message| self.error(index, message))
    }

    /// Like Go, this notes the line of the `value`.
    fn note_duplicate(&mut self, name: &str, value: usize, parent: &NodePath<'_>) {
        if self.built.duplicate_lines.len() < STRICT_ERRORS_MAX {
            self.built.parsed.duplicates.push(NodePath::Field(parent, name).text());
            let name = field_path::truncate(name.to_owned());
            self.built.duplicate_lines.push((self.tree.line(value), name));
        }
    }

    fn error(&self, index: usize, message: &str) -> YamlError {
        YamlError::syntax(self.tree.line(index), message)
    }
}

impl NodePath<'_> {
    fn text(&self) -> String {
        match self {
            Self::Root => String::new(),
            Self::Field(parent, name) => field_path::member(&parent.text(), name),
            Self::Item(parent, index) => field_path::item(&parent.text(), *index),
        }
    }
}
