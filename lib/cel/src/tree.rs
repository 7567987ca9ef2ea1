//! The rewritten syntax tree, in which all names are resolved.
use crate::function::Body;
use crate::library::regex::Search;
use crate::pattern::Pattern;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) enum Node {
    Literal(Literal),
    Variable(&'static str),
    /// `variables.NAME`
    Lazy(Box<str>),
    /// The variable of a macro. The innermost one is 0.
    Local(usize),
    /// A field, or an index. The operands are the container and the key.
    Select {
        operands: Box<[Node; 2]>,
        selection: Selection,
        field_offset: Option<usize>,
    },
    /// `||` if `decisive` is true, and else `&&`.
    Logical {
        operands: Box<[Node; 2]>,
        decisive: bool,
    },
    Conditional(Box<[Node; 3]>),
    /// A function that charges for the size of its arguments itself.
    Operator(Body, Vec<Node>, Site),
    /// The method of an opaque receiver, or else the function.
    Call {
        method: Option<&'static str>,
        function: Option<Body>,
        arguments: Vec<Node>,
        site: Site,
    },
    /// A search whose pattern is a literal.
    Search(Search, Pattern, Vec<Node>, Site),
    List(Vec<Element>),
    /// A map, or an object with the name of its type.
    Map(Option<Arc<str>>, Vec<(Node, Element)>),
    Comprehension(Box<Comprehension>),
    /// A function on an optional that may leave its second operand unevaluated.
    Optional(OptionalStep, Box<[Node; 2]>),
}

/// A call in the source, for the type checker.
#[derive(Debug)]
pub(crate) struct Site {
    /// That of a method has a dot in front.
    pub(crate) name: Box<str>,
    pub(crate) offset: usize,
}

#[derive(Debug)]
pub(crate) enum Literal {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Arc<str>),
    Bytes(Arc<[u8]>),
    Type(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    /// `a.b` and `a[b]`
    Required,
    /// `a.?b` and `a[?b]`
    Optional,
    /// `has(a.b)`
    Presence,
}

/// An item of a list literal, or the value of an entry.
#[derive(Debug)]
pub(crate) struct Element {
    pub(crate) value: Node,
    /// It has a `?`, and is left out if it is `optional.none()`.
    pub(crate) is_optional: bool,
}

/// A macro that iterates over a list or a map.
#[derive(Debug)]
pub(crate) struct Comprehension {
    pub(crate) fold: Fold,
    pub(crate) range: Node,
    /// 1 for the item or key; 2 for the index or key, and then the value.
    pub(crate) variables: usize,
    pub(crate) filter: Option<Node>,
    pub(crate) body: Node,
}

/// What a comprehension makes of the results of its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fold {
    All,
    Exists,
    ExistsOne,
    List,
    Map,
    MapEntries,
    SortBy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OptionalStep {
    Or,
    OrValue,
    Map,
    FlatMap,
}
