//! Stores a document compactly, and measures it. An alias stays a reference, and adds the known
//! size of its anchor, so even a document that would expand exponentially costs only its length.
use super::error::{YamlCause, YamlError};
use super::events::{Event, EventKind, Events, LineEnds, Source};
use super::scalars::Tag;
use super::size::{Limits, Size};
use model::json::memory::{MAP_BYTES, VALUE_BYTES};
use model::limits::YAML_ANCHORS_MAX;
use std::collections::BTreeMap;

/// The nodes of a document in their order, so the root is the first. It is within its limits, and
/// no alias is inside its own anchor.
#[derive(Default)]
pub(super) struct Tree {
    nodes: Vec<Stored>,
    /// The texts of all scalars.
    texts: String,
}

/// What a node is, or what its alias stands for.
pub(super) enum TreeNode<'t> {
    Scalar(&'t str, Tag),
    List(Children<'t>),
    /// Keys and values alternate.
    Map(Children<'t>),
}

/// The indexes of the nodes in a list or a map.
pub(super) struct Children<'t> {
    tree: &'t Tree,
    next: usize,
    end: usize,
}

/// 32 bits keep a document of the largest size small. The limits are far below them.
struct Stored {
    line: u32,
    shape: NodeShape,
}

#[derive(Clone, Copy)]
enum NodeShape {
    /// It has a range of `Tree::texts`.
    Scalar {
        start: u32,
        end: u32,
        tag: Tag,
    },
    /// `end` is the index after the last descendant.
    List {
        end: u32,
    },
    Map {
        end: u32,
    },
    Alias {
        target: u32,
    },
}

struct Anchor {
    index: usize,
    /// It is `None` until the node has ended.
    measured: Option<Measured>,
}

#[derive(Clone, Copy)]
struct Measured {
    size: Size,
    levels: usize,
}

/// A list or a map whose end has not been read.
struct Open {
    index: usize,
    anchor: Option<String>,
    size_before: Size,
    /// Those of its deepest child.
    levels: usize,
}

struct TreeBuilder<'l> {
    tree: Tree,
    limits: &'l Limits,
    /// It includes earlier documents.
    size: Size,
    /// The size of the earlier documents.
    earlier: Size,
    open: Vec<Open>,
    anchors: BTreeMap<String, Anchor>,
}

impl Tree {
    /// Parses the first document of `text`, and adds its size to `spent`.
    pub(super) fn parse(
        text: &str,
        line_ends: LineEnds,
        limits: &Limits,
        spent: &mut Size,
    ) -> Result<Self, YamlError> {
        let source = Source::new(text, line_ends)?;
        let mut events = Events::new(&source);
        let mut builder = TreeBuilder {
            tree: Self::default(),
            limits,
            size: *spent,
            earlier: *spent,
            open: Vec::new(),
            anchors: BTreeMap::new(),
        };
        while let Some(event) = events.next()? {
            builder.add(event)?;
        }
        *spent = builder.size;
        Ok(builder.tree)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub(super) fn node(&self, index: usize) -> TreeNode<'_> {
        let children = |end: u32| Children { tree: self, next: index + 1, end: end as usize };
        match self.nodes[index].shape {
            NodeShape::Scalar { start, end, tag } => {
                TreeNode::Scalar(&self.texts[start as usize..end as usize], tag)
            }
            NodeShape::List { end } => TreeNode::List(children(end)),
            NodeShape::Map { end } => TreeNode::Map(children(end)),
            NodeShape::Alias { target } => self.node(target as usize),
        }
    }

    pub(super) fn has_root_key(&self, name: &str) -> bool {
        let TreeNode::Map(children) = self.node(0) else { return false };
        let is_named = |key| matches!(self.node(key), TreeNode::Scalar(text, _) if text == name);
        children.step_by(2).any(is_named)
    }

    /// Returns the text and the tag of a key.
    pub(super) fn key(&self, index: usize) -> Result<(&str, Tag), YamlError> {
        if let TreeNode::Scalar(text, tag) = self.node(index) {
            return Ok((text, tag));
        }
        let message = "a key is a list or a map; if the file is a template, render it first, or \
            else put a value that begins with `{{` in quotes";
        Err(YamlError::syntax(self.line(index), message))
    }

    pub(super) fn is_merge(&self, key: usize) -> bool {
        matches!(self.node(key), TreeNode::Scalar("<<", Tag::Plain | Tag::Merge))
            && !self.is_alias(key)
    }

    /// Returns the maps of the value of a `<<`, with the one that wins as the last.
    pub(super) fn merged_maps(&self, value: usize) -> Result<Vec<Children<'_>>, YamlError> {
        let sources = match self.node(value) {
            TreeNode::List(items) if !self.is_alias(value) => items.collect(),
            _ => vec![value],
        };
        let maps = sources.into_iter().rev().map(|source| match self.node(source) {
            TreeNode::Map(children) => Ok(children),
            _ => {
                let message = "`<<` merges only maps; write `<<: *one` or `<<: [*one, *other]`";
                Err(YamlError::syntax(self.line(source), message))
            }
        });
        maps.collect()
    }

    pub(super) fn line(&self, index: usize) -> usize {
        self.nodes[index].line as usize
    }

    fn is_alias(&self, index: usize) -> bool {
        matches!(self.nodes[index].shape, NodeShape::Alias { .. })
    }
}

impl Iterator for Children<'_> {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        let index = self.next;
        if index == self.end {
            return None;
        }
        self.next = match self.tree.nodes[index].shape {
            NodeShape::List { end } | NodeShape::Map { end } => end as usize,
            NodeShape::Scalar { .. } | NodeShape::Alias { .. } => index + 1,
        };
        Some(index)
    }
}

impl TreeBuilder<'_> {
    fn add(&mut self, event: Event) -> Result<(), YamlError> {
        let Event { kind, line, anchor, tag_bytes } = event;
        let index = self.tree.nodes.len();
        let size_before = self.size;
        let shape = match kind {
            EventKind::End => return self.close(line),
            EventKind::Alias(name) => self.alias(&name, line)?,
            EventKind::Scalar(text, tag) => {
                self.count_node(text.len(), tag_bytes, line)?;
                let start = narrow(self.tree.texts.len());
                self.tree.texts.push_str(&text);
                NodeShape::Scalar { start, end: narrow(self.tree.texts.len()), tag }
            }
            EventKind::List => NodeShape::List { end: 0 },
            EventKind::Map => NodeShape::Map { end: 0 },
        };
        self.tree.nodes.push(Stored { line: u32::try_from(line).unwrap_or(u32::MAX), shape });

        if matches!(shape, NodeShape::List { .. } | NodeShape::Map { .. }) {
            self.count_node(0, tag_bytes, line)?;
            self.limits.check_depth(self.open.len() + 1, line)?;
            if let Some(name) = &anchor {
                self.define(name.clone(), Anchor { index, measured: None }, line)?;
            }
            self.open.push(Open { index, anchor, size_before, levels: 0 });
        } else if let Some(name) = anchor {
            let measured = Some(Measured { size: self.size_since(&size_before), levels: 0 });
            self.define(name, Anchor { index, measured }, line)?;
        }
        Ok(())
    }

    fn count_node(
        &mut self,
        text_bytes: usize,
        tag_bytes: usize,
        line: usize,
    ) -> Result<(), YamlError> {
        self.size.nodes += 1;
        self.size.text_bytes += text_bytes;
        // A tag is not kept, but the parser has copied it, and that work needs a limit too.
        self.size.memory_bytes += VALUE_BYTES + text_bytes + tag_bytes;
        self.limits.check(&self.size, line)
    }

    fn close(&mut self, line: usize) -> Result<(), YamlError> {
        let open = self.open.pop().expect("the parser ends only what it has begun");
        let count = self.tree.nodes.len();
        let shape = &mut self.tree.nodes[open.index].shape;
        if matches!(shape, NodeShape::Map { .. }) && count > open.index + 1 {
            // The first key and value have been counted.
            self.size.memory_bytes += MAP_BYTES - 2 * VALUE_BYTES;
        }
        if let NodeShape::List { end } | NodeShape::Map { end } = shape {
            *end = narrow(count);
        }

        let measured =
            Measured { size: self.size_since(&open.size_before), levels: open.levels + 1 };
        self.note_levels(measured.levels);
        // A descendant may have taken the name.
        if let Some(anchor) = open.anchor.and_then(|name| self.anchors.get_mut(&name))
            && anchor.index == open.index
        {
            anchor.measured = Some(measured);
        }
        self.limits.check(&self.size, line)
    }

    fn define(&mut self, name: String, anchor: Anchor, line: usize) -> Result<(), YamlError> {
        self.anchors.insert(name, anchor);
        if self.anchors.len() <= YAML_ANCHORS_MAX {
            return Ok(());
        }
        let message = format!("a document may have {YAML_ANCHORS_MAX} anchors; split it");
        Err(YamlError::new(YamlCause::Limit, line, message))
    }

    fn alias(&mut self, name: &str, line: usize) -> Result<NodeShape, YamlError> {
        let Some(&Anchor { index, measured }) = self.anchors.get(name) else {
            let message = "an alias has no anchor before it in this document; add the anchor, or \
                put a value that begins with `*` in quotes";
            return Err(YamlError::syntax(line, message));
        };
        let Some(Measured { size, levels }) = measured else {
            return Err(YamlError::syntax(line, "an alias is inside its own anchor; move it out"));
        };

        // As in Go, the alias itself counts as a node that is no copy.
        self.size.nodes += size.nodes + 1;
        self.size.alias_nodes += size.nodes;
        self.size.text_bytes = self.size.text_bytes.saturating_add(size.text_bytes);
        self.size.memory_bytes = self.size.memory_bytes.saturating_add(size.memory_bytes);
        self.limits.check(&self.size, line)?;
        self.limits.check_depth(self.open.len() + levels, line)?;
        check_alias_share(&self.size_since(&self.earlier), line)?;

        self.note_levels(levels);
        Ok(NodeShape::Alias { target: narrow(index) })
    }

    fn note_levels(&mut self, levels: usize) {
        if let Some(parent) = self.open.last_mut() {
            parent.levels = parent.levels.max(levels);
        }
    }

    fn size_since(&self, before: &Size) -> Size {
        Size {
            nodes: self.size.nodes - before.nodes,
            alias_nodes: self.size.alias_nodes - before.alias_nodes,
            text_bytes: self.size.text_bytes - before.text_bytes,
            memory_bytes: self.size.memory_bytes - before.memory_bytes,
        }
    }
}

/// Go's rule against "excessive aliasing": copies may be 99 % of up to 400,000 nodes, and that
/// share falls evenly to 10 % of 4,000,000. Documents of up to 1,000 nodes are exempt.
fn check_alias_share(size: &Size, line: usize) -> Result<(), YamlError> {
    // Go counts the document too.
    let nodes = (size.nodes + 1) as f64;
    let share_max = 0.99 - 0.89 * ((nodes - 400_000.0) / 3_600_000.0).clamp(0.0, 1.0);
    if nodes <= 1_000.0 || size.alias_nodes as f64 / nodes <= share_max {
        return Ok(());
    }
    let message = format!(
        "aliases may make up {:.0} % of a document of this size, as in Kubernetes; use fewer",
        share_max * 100.0
    );
    Err(YamlError::new(YamlCause::Limit, line, message))
}

fn narrow(count: usize) -> u32 {
    u32::try_from(count).expect("the limits on nodes and text are below 32 bits")
}
