//! Checks the types of an expression and estimates its worst-case cost, in one pass (upstream:
//! cel-go's `checker`). The crate `cel` has neither.
mod cost;
mod estimate;
mod format;
mod macros;
mod signatures;
pub(crate) mod types;

use crate::error::CompileError;
use crate::program::Program;
use crate::tree::{Element, Literal, Node, Selection, Site};
use crate::value::map::unescape;
use cost::{NEW_LIST, NEW_MAP, ONE, ZERO};
use estimate::{Amount, Estimate, Place};
use std::collections::BTreeMap;
use std::num::Saturating;
use types::{Declared, Type};

/// The types of the variables of an expression. One that is not listed is `dyn`.
#[derive(Clone, Debug, Default)]
pub struct Declarations {
    /// A lazy variable has its whole name, such as `variables.size`.
    pub variables: BTreeMap<String, Type>,
    /// The schema that bounds the sizes of all variables.
    pub bounds: Option<Declared>,
}

/// The type of an expression, and the most that one evaluation can cost in Kubernetes.
#[derive(Clone, Debug)]
pub struct Checked {
    pub r#type: Type,
    pub cost_max: u64,
}

type Estimated<'a> = Result<Estimate<'a>, CompileError>;

struct Checker<'a> {
    source: &'a str,
    variables: &'a BTreeMap<String, Type>,
    root: &'a Declared,
    locals: Vec<Estimate<'a>>,
    /// The last position that the tree has named.
    offset: usize,
    /// The arguments of `format` may mix types in a list.
    is_in_format: bool,
    /// The types of the elements of the last literal.
    element_types: Vec<Type>,
}

impl Program {
    /// Checks the expression, whose text is `source`, in time linear in its length.
    ///
    /// # Errors
    /// The first field that does not exist, or the first operation on the wrong types.
    pub fn check(
        &self,
        source: &str,
        declarations: &Declarations,
    ) -> Result<Checked, CompileError> {
        let unbounded = Declared::of(Type::Dyn);
        let root = declarations.bounds.as_ref().unwrap_or(&unbounded);
        let variables = &declarations.variables;
        let mut checker = Checker {
            source,
            variables,
            root,
            locals: Vec::new(),
            offset: 0,
            is_in_format: false,
            element_types: Vec::new(),
        };
        let Estimate { r#type, cost, .. } = checker.check(&self.root)?;
        Ok(Checked { r#type, cost_max: cost.0 })
    }
}

impl<'a> Checker<'a> {
    fn check(&mut self, node: &'a Node) -> Estimated<'a> {
        match node {
            Node::Literal(literal) => Ok(self.literal(literal)),
            Node::Variable(name) => Ok(self.variable(name)),
            Node::Lazy(name) => Ok(self.variable(&format!("variables.{name}"))),
            Node::Local(depth) => Ok(self.locals[self.locals.len() - 1 - depth].clone()),
            Node::Select { operands, selection, field_offset } => match (&**operands, field_offset)
            {
                ([container, Node::Literal(Literal::String(name))], Some(offset)) => {
                    let container = self.check(container)?;
                    self.offset = *offset;
                    self.select(&container, name, *selection)
                }
                _ => self.index(operands, *selection),
            },
            Node::Logical { operands, .. } => {
                let cost = self.condition(&operands[0])? + self.condition(&operands[1])?;
                Ok(self.computed(Type::BOOL, cost))
            }
            Node::Conditional(operands) => self.conditional(operands),
            Node::Operator(_, arguments, site)
            | Node::Call { arguments, site, .. }
            | Node::Search(_, _, arguments, site) => self.call(site, arguments),
            Node::List(elements) => self.list(elements),
            Node::Map(None, entries) => self.map(entries),
            Node::Map(Some(name), fields) => self.object(name, fields),
            Node::Comprehension(comprehension) => self.comprehension(comprehension),
            Node::Optional(step, operands) => self.optional(*step, operands),
        }
    }

    fn check_all(&mut self, nodes: &'a [Node]) -> Result<Vec<Estimate<'a>>, CompileError> {
        nodes.iter().map(|node| self.check(node)).collect()
    }

    fn computed(&self, r#type: Type, cost: Amount) -> Estimate<'a> {
        let place = Place::Computed(self.root);
        Estimate { r#type, cost, computed_size: None, entry_sizes: None, place, literal: None }
    }

    fn variable(&self, name: &str) -> Estimate<'a> {
        let r#type = self.variables.get(name).cloned().unwrap_or(Type::Dyn);
        Estimate { place: Place::At(self.root), ..self.computed(r#type, ONE) }
    }

    fn literal(&self, literal: &'a Literal) -> Estimate<'a> {
        let (name, size) = match literal {
            Literal::Null => ("null", 1),
            Literal::Bool(_) => ("bool", 1),
            Literal::Int(_) => ("int", 1),
            Literal::Uint(_) => ("uint", 1),
            Literal::Double(_) => ("double", 1),
            Literal::String(text) => ("string", text.chars().count()),
            Literal::Bytes(bytes) => ("bytes", bytes.len()),
            Literal::Type(name) => {
                return Estimate { r#type: Type::Named("type"), ..self.variable(name) };
            }
        };
        let computed_size = Some(Saturating(size as u64));
        Estimate { computed_size, literal: Some(literal), ..self.computed(Type::Named(name), ZERO) }
    }

    /// Returns the cost of an operand that must be a bool.
    fn condition(&mut self, node: &'a Node) -> Result<Amount, CompileError> {
        let Estimate { r#type, cost, .. } = self.check(node)?;
        Type::BOOL.join(&r#type).map(|_| cost).ok_or_else(|| self.mismatch(&Type::BOOL, &r#type))
    }

    fn select(&self, container: &Estimate<'a>, name: &str, selection: Selection) -> Estimated<'a> {
        let (target, is_optional) = match container.r#type.split() {
            ("optional_type", [inner]) => (inner, true),
            _ => (&container.r#type, false),
        };
        let plain_name = unescape(name);
        let field = match target {
            Type::Object(fields) => {
                let undefined = || self.error(&format!("undefined field '{name}'"));
                fields.get(&*plain_name).ok_or_else(undefined)?.r#type.clone()
            }
            Type::Generic("map", parts) => parts[1].clone(),
            Type::Dyn | Type::Free | Type::Named("Object" | "JSONPatch") => Type::Dyn,
            _ => {
                return Err(
                    self.error(&format!("type '{target}' does not support field selection"))
                );
            }
        };

        Ok(match selection {
            Selection::Presence => self.computed(Type::BOOL, container.cost),
            Selection::Optional => self.computed(Type::optional(field), container.cost + ONE),
            Selection::Required => {
                let step = if is_optional || target.name() == "dyn" { ZERO } else { ONE };
                let field = if is_optional { Type::optional(field) } else { field };
                let place = container.place.step(|declared| declared.field(&plain_name));
                Estimate { place, ..self.computed(field, container.cost + step) }
            }
        })
    }

    fn index(&mut self, operands: &'a [Node; 2], selection: Selection) -> Estimated<'a> {
        let operands = self.check_all(operands)?;
        if selection == Selection::Optional {
            return self.apply("_[?_]", &operands);
        }
        let mut item = self.apply("_[_]", &operands)?;
        if operands[0].r#type.name() != "optional_type" {
            item.computed_size = operands[0].entry_sizes.map(|[_, value]| value);
            item.place = operands[0].place.element();
        }
        Ok(item)
    }

    fn conditional(&mut self, operands: &'a [Node; 3]) -> Estimated<'a> {
        let operands = self.check_all(operands)?;
        let [condition, then, otherwise] = [0, 1, 2].map(|at| &operands[at]);
        Ok(Estimate {
            cost: condition.cost + then.cost.max(otherwise.cost),
            computed_size: Some(then.size().max(otherwise.size())),
            entry_sizes: then.entries_with(otherwise),
            ..self.apply("_?_:_", &operands)?
        })
    }

    fn call(&mut self, site: &Site, arguments: &'a [Node]) -> Estimated<'a> {
        let was_in_format = self.is_in_format;
        self.is_in_format |= &*site.name == ".format";
        let estimates = self.check_all(arguments)?;
        self.is_in_format = was_in_format;
        self.offset = site.offset;
        if let (".format", [Node::Literal(Literal::String(text)), Node::List(_)]) =
            (&*site.name, arguments)
        {
            format::check(text, &self.element_types).map_err(|problem| self.error(&problem))?;
        }
        self.apply(&site.name, &estimates)
    }

    /// With an argument of type `dyn`, several overloads may fit. The worst of them counts.
    fn apply(&self, name: &str, arguments: &[Estimate<'a>]) -> Estimated<'a> {
        let types: Vec<_> = arguments.iter().map(|argument| &argument.r#type).collect();
        let overloads = signatures::matching(name, &types);
        let Some((_, first)) = overloads.first() else {
            return Err(self.no_overload(name, &types));
        };

        let mut result = self.computed(first.clone(), ZERO);
        for (parameters, r#type) in &overloads {
            let (cost, size) = cost::of_call(name, parameters, arguments);
            result.cost = result.cost.max(cost);
            result.computed_size = result.computed_size.max(size);
            if r#type.name() != first.name() || !r#type.is(first) {
                result.r#type = Type::Dyn;
            }
        }
        result.cost = arguments.iter().fold(result.cost, |sum, argument| sum + argument.cost);
        if name == "_+_" {
            result.entry_sizes = arguments[0].entries_with(&arguments[1]);
        }
        Ok(result)
    }

    fn list(&mut self, elements: &'a [Element]) -> Estimated<'a> {
        let items =
            self.elements(elements.iter().map(|one| (&one.value, one.is_optional)).collect())?;
        Ok(Estimate {
            computed_size: Some(Saturating(elements.len() as u64)),
            entry_sizes: Some([ONE, items.size()]),
            ..self.computed(Type::list(items.r#type), items.cost + NEW_LIST)
        })
    }

    fn map(&mut self, entries: &'a [(Node, Element)]) -> Estimated<'a> {
        let keys = self.elements(entries.iter().map(|(key, _)| (key, false)).collect())?;
        let values =
            self.elements(entries.iter().map(|(_, one)| (&one.value, one.is_optional)).collect())?;
        Ok(Estimate {
            computed_size: Some(Saturating(entries.len() as u64)),
            entry_sizes: Some([keys.size(), values.size()]),
            ..self
                .computed(Type::map(keys.r#type, values.r#type), keys.cost + values.cost + NEW_MAP)
        })
    }

    /// Only mutating policies build objects, and their cost is not estimated.
    fn object(&mut self, name: &str, fields: &'a [(Node, Element)]) -> Estimated<'a> {
        for (_, field) in fields {
            self.check(&field.value)?;
        }
        Ok(self
            .computed(Type::Named(if name == "JSONPatch" { "JSONPatch" } else { "Object" }), ZERO))
    }

    /// Returns the one type of a literal's elements, their whole cost and their largest size.
    fn elements(&mut self, nodes: Vec<(&'a Node, bool)>) -> Estimated<'a> {
        let mut all = Estimate { computed_size: Some(ZERO), ..self.computed(Type::Free, ZERO) };
        let mut types = Vec::new();
        for (node, is_optional) in nodes {
            let element = self.check(node)?;
            all.cost += element.cost;
            all.computed_size = Some(all.size().max(element.size()));
            let own = if is_optional { self.apply(".value", &[element])? } else { element }.r#type;
            if !self.is_in_format && !all.r#type.is(&own) {
                return Err(self.mismatch(&all.r#type, &own));
            }
            all.r#type = all.r#type.join(&own).unwrap_or(Type::Dyn);
            types.push(own);
        }
        self.element_types = types;
        Ok(all)
    }

    fn no_overload(&self, name: &str, types: &[&Type]) -> CompileError {
        let mut shown: Vec<_> = types.iter().map(ToString::to_string).collect();
        let receiver = if name.starts_with('.') { shown.remove(0) + "." } else { String::new() };
        let name = name.trim_start_matches('.');
        let arguments = shown.join(", ");
        self.error(&format!(
            "found no matching overload for '{name}' applied to '{receiver}({arguments})'"
        ))
    }

    fn mismatch(&self, expected: &Type, found: &Type) -> CompileError {
        self.error(&format!("expected type '{expected}' but found '{found}'"))
    }

    fn error(&self, message: &str) -> CompileError {
        CompileError::at(self.source, self.offset, message)
    }
}
