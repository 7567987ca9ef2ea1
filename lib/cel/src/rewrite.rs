//! Parses an expression with the crate `cel`, and rewrites its tree: resolves names, expands
//! macros, and compiles patterns. The messages are those of cel-go's checker.
mod call;

use crate::environment::Environment;
use crate::error::CompileError;
use crate::limits::{EXPRESSION_COST_MAX, SOURCE_BYTES_MAX};
use crate::program::Program;
use crate::tree::{Element, Literal, Node, Selection};
use cel_interpreter::common::ast::{
    EntryExpr, Expr, IdedEntryExpr, ListExpr, LiteralValue, SourceInfo, StructExpr,
};
use cel_interpreter::{Env, IdedExpr, ParseErrors};

/// The cost of parsing one byte.
const BYTE_COST: u64 = 20;
/// The further cost of parsing a minus sign. In `-1` it is ambiguous, and the parser then looks at
/// all enclosing brackets.
const MINUS_COST: u64 = 500;

const TYPES: [&str; 15] = [
    "bool",
    "bytes",
    "double",
    "int",
    "list",
    "map",
    "null_type",
    "optional_type",
    "string",
    "type",
    "uint",
    "google.protobuf.Duration",
    "google.protobuf.Timestamp",
    "net.CIDR",
    "net.IP",
];

type Rewritten = Result<Node, CompileError>;

struct Rewriter<'r> {
    environment: &'r Environment,
    source: &'r SourceInfo,
    /// The variables of the enclosing macros, the innermost last.
    locals: Vec<&'r str>,
    used: Vec<&'static str>,
    cost: u64,
}

impl Environment {
    /// Parses `source`, and checks its names. [`Program::check`] checks the types. This takes far
    /// longer than an evaluation, so keep the program.
    ///
    /// # Errors
    /// If `source` is too long, has a syntax error or an invalid literal, or names something that
    /// is not declared.
    pub fn compile(&self, source: &str) -> Result<Program, CompileError> {
        compile(self, source)
    }
}

fn compile(environment: &Environment, source: &str) -> Result<Program, CompileError> {
    if source.len() > SOURCE_BYTES_MAX {
        let size = source.len();
        let message =
            format!("expression size exceeds limit: size: {size}, limit {SOURCE_BYTES_MAX}");
        return Err(CompileError::at(source, 0, &message));
    }

    let signs = source.split('-').skip(1).filter(|rest| !rest.starts_with(char::is_alphabetic));
    let cost = BYTE_COST * (source.len() as u64 + 10) + MINUS_COST * signs.count() as u64;
    if cost > EXPRESSION_COST_MAX {
        return Err(CompileError::at(source, 0, "the expression has too many negative numbers"));
    }

    // This environment has no macros, so they stay calls.
    let parser = Env::default().parser().enable_ident_escape_syntax(true).error_recovery_limit(1);
    let (parsed, positions) =
        parser.parse_with_source_info(source).map_err(|errors| syntax_error(source, &errors))?;

    let mut rewriter =
        Rewriter { environment, source: &positions, locals: Vec::new(), used: Vec::new(), cost };
    let root = rewriter.rewrite(&parsed)?;
    Ok(Program { root, variables: rewriter.used, compile_cost: rewriter.cost })
}

impl<'r> Rewriter<'r> {
    fn rewrite(&mut self, parsed: &'r IdedExpr) -> Rewritten {
        if let Some(node) = qualified_name(parsed).and_then(|name| self.resolve(&name)) {
            return Ok(node);
        }
        match &parsed.expr {
            Expr::Literal(value) => Ok(Node::Literal(literal(value))),
            Expr::Ident(name) => Err(self.undeclared(parsed.id, name)),
            Expr::Select(select) => {
                self.select(parsed.id, &select.operand, &select.field, Selection::Required)
            }
            Expr::Call(call) => self.call(parsed.id, call),
            Expr::List(list) => self.list(list),
            Expr::Map(map) => Ok(Node::Map(None, self.entries(&map.entries)?)),
            Expr::Struct(object) => self.object(parsed.id, object),
            Expr::Comprehension(_) | Expr::Unspecified => {
                Err(self.error(parsed.id, "Syntax error: unsupported expression"))
            }
        }
    }

    /// The variable or type of this name, which may have dots.
    fn resolve(&mut self, name: &str) -> Option<Node> {
        let root = name.split('.').next().unwrap_or_default();
        if let Some(depth) = self.locals.iter().rev().position(|local| *local == root) {
            return (root == name).then_some(Node::Local(depth));
        }

        let name = name.trim_start_matches('.');
        if let Some(variable) = self.environment.variables.iter().find(|known| **known == name) {
            if !self.used.contains(variable) {
                self.used.push(variable);
            }
            return Some(Node::Variable(variable));
        }
        TYPES.iter().find(|known| **known == name).map(|name| Node::Literal(Literal::Type(name)))
    }

    fn select(
        &mut self,
        id: u64,
        operand: &'r IdedExpr,
        field: &str,
        selection: Selection,
    ) -> Rewritten {
        let lazy = &self.environment.lazy_variables;
        let is_lazy = matches!(&operand.expr, Expr::Ident(name) if name == "variables")
            && !lazy.is_empty()
            && !self.locals.contains(&"variables");
        if is_lazy && !lazy.contains(field) {
            return Err(self.error(id, &format!("undefined field '{field}'")));
        }

        let key = || Node::Literal(Literal::String(field.into()));
        let container = match (is_lazy, selection) {
            (false, _) => self.rewrite(operand)?,
            (true, Selection::Required) => return Ok(Node::Lazy(field.into())),
            (true, _) => {
                let element = Element { value: Node::Lazy(field.into()), is_optional: false };
                Node::Map(None, vec![(key(), element)])
            }
        };
        let field_offset = Some(self.offset(id));
        Ok(Node::Select { operands: Box::new([container, key()]), selection, field_offset })
    }

    fn list(&mut self, list: &'r ListExpr) -> Rewritten {
        let mut elements = Vec::new();
        for (at, item) in list.elements.iter().enumerate() {
            let is_optional = list.optional_indices.binary_search(&at).is_ok();
            elements.push(Element { value: self.rewrite(item)?, is_optional });
        }
        Ok(Node::List(elements))
    }

    fn entries(
        &mut self,
        entries: &'r [IdedEntryExpr],
    ) -> Result<Vec<(Node, Element)>, CompileError> {
        let mut rewritten = Vec::new();
        for entry in entries {
            let (key, value, is_optional) = match &entry.expr {
                EntryExpr::MapEntry(entry) => {
                    (self.rewrite(&entry.key)?, &entry.value, entry.optional)
                }
                EntryExpr::StructField(entry) => {
                    let name = Literal::String(entry.field.as_str().into());
                    (Node::Literal(name), &entry.value, entry.optional)
                }
            };
            rewritten.push((key, Element { value: self.rewrite(value)?, is_optional }));
        }
        Ok(rewritten)
    }

    fn object(&mut self, id: u64, object: &'r StructExpr) -> Rewritten {
        let name = object.type_name.as_str();
        let is_known = name == "JSONPatch" || name.split('.').next() == Some("Object");
        if !is_known || !self.environment.has_mutation_types {
            return Err(self.undeclared(id, name));
        }

        for entry in &object.entries {
            if let EntryExpr::StructField(field) = &entry.expr
                && name == "JSONPatch"
                && !["op", "path", "from", "value"].contains(&field.field.as_str())
            {
                return Err(self.error(entry.id, &format!("undefined field '{}'", field.field)));
            }
        }
        Ok(Node::Map(Some(name.into()), self.entries(&object.entries)?))
    }

    fn undeclared(&self, id: u64, name: &str) -> CompileError {
        self.error(id, &format!("undeclared reference to '{name}' (in container '')"))
    }

    fn error(&self, id: u64, message: &str) -> CompileError {
        CompileError::at(&self.source.source, self.offset(id), message)
    }

    fn offset(&self, id: u64) -> usize {
        self.source.offset_for(id).map_or(0, |(start, _)| start as usize)
    }
}

/// The text of an identifier with any fields, such as `a.b.c`.
fn qualified_name(parsed: &IdedExpr) -> Option<String> {
    match &parsed.expr {
        Expr::Ident(name) => Some(name.clone()),
        Expr::Select(select) => Some(qualified_name(&select.operand)? + "." + &select.field),
        _ => None,
    }
}

fn literal(value: &LiteralValue) -> Literal {
    match value {
        LiteralValue::Null => Literal::Null,
        LiteralValue::Boolean(value) => Literal::Bool(*value.inner()),
        LiteralValue::Int(value) => Literal::Int(*value.inner()),
        LiteralValue::UInt(value) => Literal::Uint(*value.inner()),
        LiteralValue::Double(value) => Literal::Double(*value.inner()),
        LiteralValue::String(value) => Literal::String(value.inner().into()),
        LiteralValue::Bytes(value) => Literal::Bytes(value.inner().into()),
    }
}

/// The first error that has a position.
fn syntax_error(source: &str, errors: &ParseErrors) -> CompileError {
    let first = errors.errors.iter().find(|error| error.pos.0 > 0).or(errors.errors.first());
    let Some(error) = first else { return CompileError::at(source, 0, "Syntax error") };
    let position = |number: isize| number.max(1).unsigned_abs();
    CompileError::in_line(source, position(error.pos.0), position(error.pos.1), &error.msg)
}
