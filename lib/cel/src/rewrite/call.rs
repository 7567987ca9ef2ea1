//! Rewrites calls: operators, macros and functions.
use super::{Rewriter, Rewritten, qualified_name};
use crate::error::CompileError;
use crate::function::Function;
use crate::library::regex::Search;
use crate::limits::EXPRESSION_COST_MAX;
use crate::meter::{Budget, Effort};
use crate::operators;
use crate::pattern::Pattern;
use crate::tree::{Comprehension, Fold, Literal, Node, OptionalStep, Selection, Site};
use crate::value::Value;
use cel_interpreter::IdedExpr;
use cel_interpreter::common::ast::{CallExpr, Expr, LiteralValue};

impl<'r> Rewriter<'r> {
    pub(super) fn call(&mut self, id: u64, call: &'r CallExpr) -> Rewritten {
        let name = call.func_name.trim_start_matches('.');
        let arguments = &call.args[..];
        let Some(receiver) = call.target.as_deref() else {
            return self.global(id, name, arguments);
        };

        if let Some(qualified) = qualified_name(receiver).map(|prefix| prefix + "." + name)
            && self.functions().any(|function| function.name == qualified)
        {
            return self.function(id, &qualified, None, arguments);
        }
        if let Some((fold, variables)) = comprehension(name, arguments.len()) {
            return self.comprehension((fold, variables), receiver, call);
        }
        match (name, arguments) {
            ("size", []) => Ok(Node::Operator(
                operators::size,
                vec![self.rewrite(receiver)?],
                self.site(id, ".size"),
            )),
            ("or" | "orValue", [fallback]) => {
                let step = if name == "or" { OptionalStep::Or } else { OptionalStep::OrValue };
                Ok(Node::Optional(step, self.pair(receiver, fallback)?))
            }
            ("optMap" | "optFlatMap", [variable, body]) => {
                let step = if name == "optMap" { OptionalStep::Map } else { OptionalStep::FlatMap };
                let optional = self.rewrite(receiver)?;
                self.declare(variable)?;
                let body = self.rewrite(body)?;
                self.locals.pop();
                Ok(Node::Optional(step, Box::new([optional, body])))
            }
            _ => self.function(id, name, Some(receiver), arguments),
        }
    }

    fn global(&mut self, id: u64, name: &str, arguments: &'r [IdedExpr]) -> Rewritten {
        match (name, arguments) {
            ("_&&_" | "_||_", [left, right]) => {
                Ok(Node::Logical { operands: self.pair(left, right)?, decisive: name == "_||_" })
            }
            ("_?_:_", [condition, then, otherwise]) => {
                let operands =
                    [self.rewrite(condition)?, self.rewrite(then)?, self.rewrite(otherwise)?];
                Ok(Node::Conditional(Box::new(operands)))
            }
            ("_[_]" | "_[?_]", [container, key]) => {
                let selection =
                    if name == "_[_]" { Selection::Required } else { Selection::Optional };
                let operands = self.pair(container, key)?;
                Ok(Node::Select { operands, selection, field_offset: None })
            }
            (
                "_?._",
                [operand, IdedExpr { expr: Expr::Literal(LiteralValue::String(key)), .. }],
            ) => self.select(id, operand, key.inner(), Selection::Optional),
            ("has", [IdedExpr { expr: Expr::Select(select), .. }]) => {
                self.select(id, &select.operand, &select.field, Selection::Presence)
            }
            ("has", [other]) => Err(self.error(other.id, "invalid argument to has() macro")),
            _ => match operators::find(name, arguments.len()) {
                Some(body) => {
                    Ok(Node::Operator(body, self.all(None, arguments)?, self.site(id, name)))
                }
                None => self.function(id, name, None, arguments),
            },
        }
    }

    fn function(
        &mut self,
        id: u64,
        name: &str,
        receiver: Option<&'r IdedExpr>,
        parsed: &'r [IdedExpr],
    ) -> Rewritten {
        let arguments = self.all(receiver, parsed)?;
        let wanted = (name, receiver.is_some(), parsed.len());
        let function =
            self.functions().find(|one| (one.name, one.is_member, one.arguments) == wanted);
        let methods = || self.environment.libraries.iter().flat_map(|library| library.methods);
        let method = methods().find(|(known, arguments)| (*known, true, *arguments) == wanted);
        if function.is_none() && method.is_none() {
            let is_known = self.functions().any(|function| function.name == name)
                || methods().any(|(known, _)| *known == name);
            if !is_known {
                return Err(self.undeclared(id, name));
            }
            return Err(self.error(id, &format!("found no matching overload for '{name}'")));
        }

        let dot = if receiver.is_some() { "." } else { "" };
        let site = self.site(id, &format!("{dot}{name}"));
        if let (Some(search), Some(Node::Literal(Literal::String(pattern)))) =
            (Search::named(name), arguments.get(1))
        {
            let at = parsed[usize::from(receiver.is_none())].id;
            return Ok(Node::Search(search, self.pattern(at, name, pattern)?, arguments, site));
        }
        if let ("duration" | "timestamp", Some(function), [Node::Literal(Literal::String(text))]) =
            (name, function, &arguments[..])
        {
            let convert = |meter: &mut _| (function.body)(&[Value::string(text)], meter);
            if Budget::new(EXPRESSION_COST_MAX, &Effort::unlimited()).measure(convert).is_err() {
                return Err(self.error(parsed[0].id, &format!("invalid {name} argument")));
            }
        }
        let method = method.map(|(name, _)| *name);
        let function = function.map(|one| one.body);
        Ok(Node::Call { method, function, arguments, site })
    }

    /// Compiles a literal pattern. An expression and its patterns share the limit of an evaluation.
    fn pattern(&mut self, id: u64, function: &str, text: &str) -> Result<Pattern, CompileError> {
        let effort = Effort::unlimited();
        let mut budget = Budget::new(EXPRESSION_COST_MAX.saturating_sub(self.cost), &effort);
        let compiled = budget.measure(|meter| Pattern::compile(text, meter));
        self.cost += budget.spent();
        compiled.map_err(|error| {
            let reason = if error.is_cost() { "too large".into() } else { error.to_string() };
            self.error(id, &format!("invalid {function} argument: {reason}"))
        })
    }

    fn comprehension(
        &mut self,
        (fold, variables): (Fold, usize),
        range: &'r IdedExpr,
        call: &'r CallExpr,
    ) -> Rewritten {
        let range = self.rewrite(range)?;
        let (names, parts) = call.args.split_at(variables);
        if let [first, second] = names
            && first.expr == second.expr
        {
            return Err(self.error(second.id, "duplicate variable name"));
        }
        for name in names {
            self.declare(name)?;
        }

        let first = self.rewrite(&parts[0])?;
        let (filter, body) = match parts.get(1) {
            Some(body) => (Some(first), self.rewrite(body)?),
            None if call.func_name == "filter" => (Some(first), Node::Local(0)),
            None => (None, first),
        };
        self.locals.truncate(self.locals.len() - variables);
        Ok(Node::Comprehension(Box::new(Comprehension { fold, range, variables, filter, body })))
    }

    fn declare(&mut self, variable: &'r IdedExpr) -> Result<(), CompileError> {
        let Expr::Ident(name) = &variable.expr else {
            return Err(self.error(variable.id, "argument must be a simple name"));
        };
        self.locals.push(name);
        Ok(())
    }

    fn site(&self, id: u64, name: &str) -> Site {
        Site { name: name.into(), offset: self.offset(id) }
    }

    fn pair(
        &mut self,
        left: &'r IdedExpr,
        right: &'r IdedExpr,
    ) -> Result<Box<[Node; 2]>, CompileError> {
        Ok(Box::new([self.rewrite(left)?, self.rewrite(right)?]))
    }

    fn all(
        &mut self,
        receiver: Option<&'r IdedExpr>,
        arguments: &'r [IdedExpr],
    ) -> Result<Vec<Node>, CompileError> {
        receiver.into_iter().chain(arguments).map(|argument| self.rewrite(argument)).collect()
    }

    fn functions(&self) -> impl Iterator<Item = &'static Function> + use<'r> {
        self.environment.libraries.iter().flat_map(|library| library.functions)
    }
}

/// The fold of the macro with this name and number of arguments, and the number of its variables.
fn comprehension(name: &str, arguments: usize) -> Option<(Fold, usize)> {
    Some(match (name, arguments) {
        ("all", 2 | 3) => (Fold::All, arguments - 1),
        ("exists", 2 | 3) => (Fold::Exists, arguments - 1),
        ("exists_one" | "existsOne", 2 | 3) => (Fold::ExistsOne, arguments - 1),
        ("map", 2 | 3) | ("filter", 2) => (Fold::List, 1),
        ("sortBy", 2) => (Fold::SortBy, 1),
        ("transformList", 3 | 4) => (Fold::List, 2),
        ("transformMap", 3 | 4) => (Fold::Map, 2),
        ("transformMapEntry", 3 | 4) => (Fold::MapEntries, 2),
        _ => return None,
    })
}
