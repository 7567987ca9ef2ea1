//! Builds a document as Go's reader sees it when it fills a struct without the step through JSON.
//! A scalar keeps its text there, so the password `0123` is not the number 83.
use super::error::YamlError;
use super::scalars::Scalar;
use super::tree::{Children, Tree, TreeNode};

/// A value of a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// From 1. For the value of a key, it is the line of that key.
    pub line: usize,
    pub content: Content,
}

/// What a [`Node`] is. Aliases are expanded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    Null,
    Text(String),
    List(Vec<Node>),
    /// The entries in the order in which they take effect, with repeated keys. Merged entries stand
    /// in the place of their `<<`.
    Map(Vec<(String, Node)>),
}

pub(super) fn build(tree: &Tree) -> Result<Node, YamlError> {
    if tree.is_empty() {
        return Ok(Node { line: 1, content: Content::Null });
    }
    node(tree, 0)
}

fn node(tree: &Tree, index: usize) -> Result<Node, YamlError> {
    let line = tree.line(index);
    let content = match tree.node(index) {
        TreeNode::Scalar(text, tag) => match Scalar::resolve(text, tag) {
            Ok(Scalar::Null) => Content::Null,
            Ok(Scalar::Text(decoded)) => Content::Text(decoded.into_owned()),
            Ok(_) => Content::Text(text.to_owned()),
            Err(message) => return Err(YamlError::syntax(line, message)),
        },
        TreeNode::List(items) => {
            Content::List(items.map(|item| node(tree, item)).collect::<Result<_, _>>()?)
        }
        TreeNode::Map(children) => {
            let mut entries = Vec::new();
            add_entries(tree, children, &mut entries)?;
            Content::Map(entries)
        }
    };
    Ok(Node { line, content })
}

fn add_entries(
    tree: &Tree,
    mut children: Children<'_>,
    entries: &mut Vec<(String, Node)>,
) -> Result<(), YamlError> {
    while let (Some(key), Some(value)) = (children.next(), children.next()) {
        if tree.is_merge(key) {
            for merged in tree.merged_maps(value)? {
                add_entries(tree, merged, entries)?;
            }
            continue;
        }
        let (name, _) = tree.key(key)?;
        entries.push((name.to_owned(), Node { line: tree.line(key), ..node(tree, value)? }));
    }
    Ok(())
}
