//! A table column of a built-in kind: its definition, and the function that computes its cell.
use crate::table::cells;
use model::revision::Millis;
use serde_json::Value;

pub struct Column {
    pub(super) name: &'static str,
    /// The OpenAPI type in the column definition.
    pub(super) declared_type: &'static str,
    pub(super) format: &'static str,
    pub(super) description: &'static str,
    pub(super) priority: i64,
    cell: Cell,
}

enum Cell {
    Text(fn(&Value, Millis) -> String),
    Number(fn(&Value) -> i64),
}

impl Column {
    pub(crate) const NAME: Self = Self {
        format: "name",
        ..Self::text("Name", "The name of the object, unique within its scope.", |object, _| {
            cells::text_or(&object["metadata"]["name"], "")
        })
    };
    pub(crate) const AGE: Self = Self::text("Age", "The time since creation.", |object, now| {
        cells::since(&object["metadata"]["creationTimestamp"], now)
    });

    /// `cell` receives the object and the current time.
    pub(crate) const fn text(
        name: &'static str,
        description: &'static str,
        cell: fn(&Value, Millis) -> String,
    ) -> Self {
        Self {
            name,
            declared_type: "string",
            format: "",
            description,
            priority: 0,
            cell: Cell::Text(cell),
        }
    }

    pub(crate) const fn integer(
        name: &'static str,
        description: &'static str,
        cell: fn(&Value) -> i64,
    ) -> Self {
        Self {
            name,
            declared_type: "integer",
            format: "",
            description,
            priority: 0,
            cell: Cell::Number(cell),
        }
    }

    /// A column that Kubernetes declares as a string but fills with a number.
    pub(crate) const fn count(
        name: &'static str,
        description: &'static str,
        cell: fn(&Value) -> i64,
    ) -> Self {
        Self { declared_type: "string", ..Self::integer(name, description, cell) }
    }

    /// The column of names, for a kind that adds a remark to some of them.
    pub(crate) const fn name(cell: fn(&Value, Millis) -> String) -> Self {
        Self { cell: Cell::Text(cell), ..Self::NAME }
    }

    /// Shows the column only with `-o wide`.
    pub(crate) const fn wide(self) -> Self {
        Self { priority: 1, ..self }
    }

    pub(super) fn cell(&self, object: &Value, now: Millis) -> Value {
        match self.cell {
            Cell::Text(cell) => cell(object, now).into(),
            Cell::Number(cell) => cell(object).into(),
        }
    }
}
