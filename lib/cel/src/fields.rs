//! Finds fields that a schema does not define. This is the part of type checking that finds
//! misspelt names. It follows selections and the variables of macros, and accepts all else.
use crate::error::CompileError;
use crate::schema::{Form, Schema};
use crate::tree::{Comprehension, Fold, Literal, Node};
use crate::value::map::unescape;

/// Every resource has these fields, also if its schema does not list them.
const IMPLICIT_FIELDS: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// The schema of a value, if it is known.
type Known<'s> = Option<&'s dyn Schema>;

struct Checker<'s> {
    source: &'s str,
    variables: &'s dyn Schema,
    locals: Vec<Known<'s>>,
}

pub(crate) fn check(root: &Node, source: &str, schema: &dyn Schema) -> Result<(), CompileError> {
    Checker { source, variables: schema, locals: Vec::new() }.check(root).map(|_| ())
}

impl<'s> Checker<'s> {
    fn check(&mut self, node: &Node) -> Result<Known<'s>, CompileError> {
        match node {
            Node::Literal(_) | Node::Lazy(_) => Ok(None),
            Node::Variable(_) => Ok(Some(self.variables)),
            Node::Local(depth) => Ok(self.locals[self.locals.len() - 1 - depth]),
            Node::Select { operands, field_offset, .. } => self.select(operands, *field_offset),
            Node::Comprehension(comprehension) => self.comprehension(comprehension),
            Node::Logical { operands, .. } => self.check_all(&operands[..]),
            Node::Conditional(operands) => self.check_all(&operands[..]),
            Node::Operator(_, arguments)
            | Node::Call { arguments, .. }
            | Node::Search(_, _, arguments) => self.check_all(arguments),
            Node::List(elements) => self.check_all(elements.iter().map(|element| &element.value)),
            Node::Map(_, entries) => {
                self.check_all(entries.iter().flat_map(|(key, element)| [key, &element.value]))
            }
            Node::Optional(_, operands) => self.check_all(&operands[..1]),
        }
    }

    fn check_all<'n>(
        &mut self,
        nodes: impl IntoIterator<Item = &'n Node>,
    ) -> Result<Known<'s>, CompileError> {
        for node in nodes {
            self.check(node)?;
        }
        Ok(None)
    }

    fn select(
        &mut self,
        [container, key]: &[Node; 2],
        field_offset: Option<usize>,
    ) -> Result<Known<'s>, CompileError> {
        self.check(key)?;
        let Some(container) = self.check(container)? else { return Ok(None) };
        let (Some(offset), Node::Literal(Literal::String(name))) = (field_offset, key) else {
            return Ok(container.items());
        };
        if container.form() != Form::Object {
            return Ok(container.field(name));
        }
        if IMPLICIT_FIELDS.contains(&&**name) {
            return Ok(None);
        }

        let undefined =
            || CompileError::at(self.source, offset, &format!("undefined field '{name}'"));
        container.field(&unescape(name)).map(Some).ok_or_else(undefined)
    }

    fn comprehension(&mut self, comprehension: &Comprehension) -> Result<Known<'s>, CompileError> {
        let range = self.check(&comprehension.range)?;
        let outer = self.locals.len();
        self.locals.resize(outer + comprehension.variables - 1, None);
        self.locals.push(range.and_then(Schema::items));
        self.check_all(comprehension.filter.iter().chain([&comprehension.body]))?;
        self.locals.truncate(outer);

        let is_filter =
            comprehension.fold == Fold::List && matches!(comprehension.body, Node::Local(0));
        Ok(range.filter(|range| is_filter && range.items().is_some()))
    }
}
