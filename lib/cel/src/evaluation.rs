//! Evaluates a tree. Each node except a literal costs 1, and work that grows with the size of a
//! value is charged before it is done.
mod comprehension;

use crate::bindings::Bindings;
use crate::error::Error;
use crate::function::Body;
use crate::limits::{EVALUATION_DEPTH_MAX, EXPRESSION_COST_MAX};
use crate::meter::{Budget, Meter};
use crate::operators;
use crate::program::Program;
use crate::tree::{Element, Literal, Node, OptionalStep};
use crate::value::{Map, Text, Value};
use std::sync::Arc;

type Evaluated<'a> = Result<Value<'a>, Error>;

struct Evaluation<'e, 'a> {
    bindings: &'e Bindings<'a>,
    meter: &'e mut Meter,
    /// The variables of the enclosing macros, the innermost last.
    locals: Vec<Value<'a>>,
    depth: usize,
}

impl Program {
    /// Evaluates the expression under a meter.
    ///
    /// # Errors
    /// If the expression fails, or a limit is exceeded.
    pub fn evaluate<'a>(
        &self,
        bindings: &Bindings<'a>,
        budget: &mut Budget<'_>,
    ) -> Result<Value<'a>, Error> {
        budget.measure(|meter| run(&self.root, bindings, meter))
    }

    /// Evaluates an expression whose result is a bool.
    ///
    /// # Errors
    /// As [`Program::evaluate`], or if the result is not a bool.
    pub fn evaluate_bool(
        &self,
        bindings: &Bindings<'_>,
        budget: &mut Budget<'_>,
    ) -> Result<bool, Error> {
        match self.evaluate(bindings, budget)? {
            Value::Bool(result) => Ok(result),
            other => Err(wrong_result("bool", &other)),
        }
    }

    /// Evaluates an expression whose result is a string.
    ///
    /// # Errors
    /// As [`Program::evaluate`], or if the result is not a string.
    pub fn evaluate_string(
        &self,
        bindings: &Bindings<'_>,
        budget: &mut Budget<'_>,
    ) -> Result<String, Error> {
        let result = self.evaluate(bindings, budget)?;
        let Value::String(text) = &result else { return Err(wrong_result("string", &result)) };
        budget.measure(|meter| meter.charge_bytes(text.len()))?;
        Ok(text.to_string())
    }

    /// Evaluates the expression, and converts the result with [`Value::to_json`].
    ///
    /// # Errors
    /// As [`Program::evaluate`] and [`Value::to_json`].
    pub fn evaluate_json(
        &self,
        bindings: &Bindings<'_>,
        budget: &mut Budget<'_>,
    ) -> Result<serde_json::Value, Error> {
        self.evaluate(bindings, budget)?.to_json(budget)
    }
}

fn wrong_result(wanted: &str, found: &Value<'_>) -> Error {
    Error::failed(format!("must evaluate to {wanted} but got {}", found.type_name()))
}

fn run<'a>(root: &Node, bindings: &Bindings<'a>, meter: &mut Meter) -> Evaluated<'a> {
    // Even a literal costs something, because rules run for each item of a list.
    meter.charge(u64::from(matches!(root, Node::Literal(_))))?;
    meter.allocated = bindings.retained.get();
    Evaluation { bindings, meter, locals: Vec::new(), depth: 0 }.evaluate(root)
}

impl<'a> Evaluation<'_, 'a> {
    fn evaluate(&mut self, node: &Node) -> Evaluated<'a> {
        if let Node::Literal(value) = node {
            return Ok(literal(value));
        }
        self.meter.charge(1)?;
        if self.depth >= EVALUATION_DEPTH_MAX {
            return Err(Error::failed("the expression and its variables are nested too deeply"));
        }

        self.depth += 1;
        let result = self.evaluate_charged(node);
        self.depth -= 1;
        result
    }

    fn evaluate_charged(&mut self, node: &Node) -> Evaluated<'a> {
        match node {
            Node::Literal(value) => Ok(literal(value)),
            Node::Variable(name) => self.bindings.get(name),
            Node::Lazy(name) => self.lazy(name),
            Node::Local(depth) => Ok(self.locals[self.locals.len() - 1 - depth].clone()),
            Node::Select { operands, selection, .. } => {
                let container = self.evaluate(&operands[0])?;
                if let Node::Literal(Literal::String(name)) = &operands[1] {
                    let key = Value::String(Text::Borrowed(name));
                    return operators::select(&container, &key, *selection, self.meter);
                }
                let key = self.evaluate(&operands[1])?;
                operators::select(&container, &key, *selection, self.meter)
            }
            Node::Logical { operands, decisive } => self.logical(operands, *decisive),
            Node::Conditional(operands) => {
                let condition = self.condition(&operands[0])?;
                self.evaluate(&operands[if condition { 1 } else { 2 }])
            }
            Node::Operator(body, arguments, _) => self.apply(arguments, body),
            Node::Call { method, function, arguments, .. } => {
                self.apply(arguments, |values, meter| call(*method, *function, values, meter))
            }
            Node::Search(search, pattern, arguments, _) => {
                self.apply(arguments, |values, meter| search.run(pattern, values, meter))
            }
            Node::List(elements) => self.list(elements),
            Node::Map(type_name, entries) => self.map(type_name.clone(), entries),
            Node::Comprehension(comprehension) => self.comprehension(comprehension),
            Node::Optional(step, operands) => self.optional(*step, operands),
        }
    }

    fn condition(&mut self, node: &Node) -> Result<bool, Error> {
        self.evaluate(node)?.as_bool()
    }

    /// A decisive operand hides an error of the other one, on either side.
    fn logical(&mut self, [left, right]: &[Node; 2], decisive: bool) -> Evaluated<'a> {
        let left = match self.condition(left) {
            Ok(left) if left == decisive => return Ok(Value::Bool(decisive)),
            Err(error) if error.is_cost() => return Err(error),
            left => left,
        };
        match self.condition(right) {
            Ok(right) if right == decisive => Ok(Value::Bool(decisive)),
            Err(error) if error.is_cost() => Err(error),
            right => left.and(right).map(Value::Bool),
        }
    }

    fn apply(
        &mut self,
        arguments: &[Node],
        body: impl FnOnce(&[Value<'a>], &mut Meter) -> Evaluated<'a>,
    ) -> Evaluated<'a> {
        match arguments {
            [only] => body(&[self.evaluate(only)?], self.meter),
            [left, right] => body(&[self.evaluate(left)?, self.evaluate(right)?], self.meter),
            _ => {
                let values = arguments.iter().map(|argument| self.evaluate(argument));
                body(&values.collect::<Result<Vec<_>, _>>()?, self.meter)
            }
        }
    }

    fn list(&mut self, elements: &[Element]) -> Evaluated<'a> {
        self.meter.allocate(elements.len())?;
        let mut items = Vec::with_capacity(elements.len());
        for element in elements {
            items.extend(self.element(element)?);
        }
        Value::list(items, self.meter)
    }

    fn map(&mut self, type_name: Option<Arc<str>>, entries: &[(Node, Element)]) -> Evaluated<'a> {
        self.meter.allocate(2 * entries.len())?;
        let mut values = Vec::with_capacity(entries.len());
        for (key, element) in entries {
            let key = self.evaluate(key)?;
            values.extend(self.element(element)?.map(|value| (key, value)));
        }
        Map::build(values, type_name, self.meter)
    }

    fn element(&mut self, element: &Element) -> Result<Option<Value<'a>>, Error> {
        let value = self.evaluate(&element.value)?;
        if element.is_optional { Ok(value.as_optional()?.cloned()) } else { Ok(Some(value)) }
    }

    fn optional(&mut self, step: OptionalStep, [first, second]: &[Node; 2]) -> Evaluated<'a> {
        let optional = self.evaluate(first)?;
        match (step, optional.as_optional()?) {
            (OptionalStep::Or | OptionalStep::OrValue, None) => self.evaluate(second),
            (OptionalStep::OrValue, Some(value)) => Ok(value.clone()),
            (OptionalStep::Or, Some(_)) | (_, None) => Ok(optional),
            (OptionalStep::Map | OptionalStep::FlatMap, Some(value)) => {
                self.locals.push(value.clone());
                let result = self.evaluate(second);
                self.locals.pop();
                if step == OptionalStep::Map { result?.some(self.meter) } else { result }
            }
        }
    }

    /// Evaluates `variables.NAME` once. It has the limit of an expression to itself.
    fn lazy(&mut self, name: &str) -> Evaluated<'a> {
        self.meter.charge_scan(name.len())?;
        let bindings = self.bindings;
        let missing = || Error::failed(format!("no such key: {name}"));
        let variable = bindings.lazy.get(name).ok_or_else(missing)?;
        if let Some(result) = variable.result.get() {
            return result.clone();
        }

        let cost_left = self.meter.expression_end - self.meter.spent();
        let temporary = self.meter.allocated - bindings.retained.get();
        self.meter.expression_end = self.meter.spent() + EXPRESSION_COST_MAX;
        let result = self.evaluate(&variable.program.root);
        self.meter.expression_end = self.meter.spent() + cost_left;

        let result = match result {
            Err(error) if error.is_cost() => return Err(error),
            result => result.map_err(|error| {
                Error::failed(format!("composited variable {name:?} fails to evaluate: {error}"))
            }),
        };
        bindings.retained.set(self.meter.allocated - temporary);
        variable.result.get_or_init(|| result).clone()
    }
}

fn call<'a>(
    method: Option<&str>,
    function: Option<Body>,
    arguments: &[Value<'a>],
    meter: &mut Meter,
) -> Evaluated<'a> {
    meter.charge_bytes(arguments.iter().map(Value::size_bytes).sum())?;
    match (method, arguments, function) {
        (Some(method), [Value::Opaque(receiver), rest @ ..], _) => {
            receiver.call(method, rest, meter)
        }
        (_, _, Some(function)) => function(arguments, meter),
        _ => Err(Error::NoSuchOverload),
    }
}

fn literal<'a>(literal: &Literal) -> Value<'a> {
    match literal {
        Literal::Null => Value::Null,
        Literal::Bool(value) => Value::Bool(*value),
        Literal::Int(value) => Value::Int(*value),
        Literal::Uint(value) => Value::Uint(*value),
        Literal::Double(value) => Value::Double(*value),
        Literal::String(text) => Value::String(Text::Shared(text.clone())),
        Literal::Bytes(bytes) => Value::Bytes(bytes.clone()),
        Literal::Type(name) => Value::Type(Text::Borrowed(name)),
    }
}
