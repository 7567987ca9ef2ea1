//! The tools of `rutter mcp`: their arguments, and the command line that each call becomes.
//!
//! A value from the assistant is either joined to its flag by `=`, or stands after `--`, or goes to
//! standard input. So it cannot become a flag, and no argument names a file.
use crate::failure::Failure;
use crate::flags::scope::ScopeFlags;
use rmcp::model::{JsonObject, ToolAnnotations};
use serde_json::{Value, json};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// The longest value of any argument but the manifests.
const VALUE_BYTES_MAX: usize = 1_000;

pub(super) struct Tool {
    pub(super) name: &'static str,
    description: &'static str,
    /// The subcommand, with the flags that each call has.
    command: &'static [&'static str],
    /// Those that become words of the command line come in the order of these words.
    parameters: &'static [Parameter],
    /// How to get a shorter answer.
    pub(super) narrowing: &'static str,
}

struct Parameter {
    name: &'static str,
    form: Form,
    is_required: bool,
    description: &'static str,
}

/// The type of an argument, and its place in the command line.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// A text, for this flag.
    Text(&'static str),
    /// A number, for this flag.
    Count(&'static str),
    /// A boolean, for this flag.
    Switch(&'static str),
    /// A text whose words follow `--`.
    Words,
    /// A number that follows `--`.
    Number,
    /// One of `CHANGES`, which is a further subcommand.
    Change,
    /// A text for standard input, which this argument of the command names.
    Input(&'static str),
}

/// What the flags of `rutter mcp` give to each call.
pub(super) struct Defaults {
    /// The flags that select the cluster.
    cluster: Vec<OsString>,
    dir: Option<PathBuf>,
    namespace: Option<String>,
}

/// The arguments and the standard input of one command.
pub(super) struct Invocation {
    pub(super) words: Vec<OsString>,
    pub(super) input: String,
}

/// The changes of a forecast, each with the arguments that it needs and takes.
const CHANGES: [(&str, &[&str]); 5] = [
    ("apply", &["manifests"]),
    ("delete", &["object"]),
    ("scale", &["object", "replicas"]),
    ("drain", &["object"]),
    ("lose", &["object"]),
];

const fn optional(name: &'static str, form: Form, description: &'static str) -> Parameter {
    Parameter { name, form, is_required: false, description }
}

const fn required(name: &'static str, form: Form, description: &'static str) -> Parameter {
    Parameter { name, form, is_required: true, description }
}

const NAMESPACE: Parameter =
    optional("namespace", Form::Text("--namespace"), "Default: that of the server's kubeconfig.");
const ALL_NAMESPACES: Parameter = optional(
    "all_namespaces",
    Form::Switch("--all-namespaces"),
    "All namespaces, and the objects that have none.",
);
const SELECTOR: Parameter =
    optional("selector", Form::Text("--selector"), "Only objects with these labels: app=web.");
const AT: Parameter = optional(
    "at",
    Form::Text("--at"),
    "The moment: a revision, an age such as 15m, an RFC 3339 time, or a mark. Default: now.",
);
const SINCE: Parameter = optional(
    "since",
    Form::Text("--since"),
    "Only changes after this revision, age (15m), RFC 3339 time or mark.",
);
const BY: Parameter = optional(
    "by",
    Form::Text("--by"),
    "Only changes by this author, as the tool `changes` names it.",
);
const FIELD: Parameter = optional("field", Form::Text("--field"), "Only this field: data.MODE.");

pub(super) const TOOLS: &[Tool] = &[
    Tool {
        name: "why",
        description: "Explains what is wrong with an object, which change by whom has caused it, \
            and which command repairs it. Without an object, it finds what is unhealthy.",
        command: &["why"],
        parameters: &[
            optional("object", Form::Words, "KIND/NAME, as in deployment/web, or a revision."),
            NAMESPACE,
            ALL_NAMESPACES,
            SELECTOR,
            AT,
        ],
        narrowing: "name one `object`",
    },
    Tool {
        name: "changes",
        description: "Lists who changed which fields, with the revision and the old and the new \
            value, newest last. The values of Secrets are hidden.",
        command: &["log"],
        parameters: &[
            optional("object", Form::Words, "KIND/NAME, or a KIND. Default: the whole namespace."),
            NAMESPACE,
            ALL_NAMESPACES,
            SELECTOR,
            SINCE,
            optional("until", Form::Text("--until"), "Only changes up to this moment."),
            BY,
            FIELD,
            optional("deleted", Form::Switch("--deleted"), "Only deletions."),
            optional("all", Form::Switch("--all"), "Also the status, and what controllers wrote."),
            optional("limit", Form::Count("--limit"), "How many of the newest changes to list."),
        ],
        narrowing: "give a smaller `limit`, or `object`, `by`, `since` or `until`",
    },
    Tool {
        name: "object",
        description: "Shows an object as it is or was, also a deleted one, as YAML with the \
            revision and the author of each field. The values of Secrets are hidden.",
        command: &["blame"],
        parameters: &[
            required("object", Form::Words, "KIND/NAME, as in configmap/web."),
            NAMESPACE,
            AT,
            optional("all", Form::Switch("--all"), "Also the status."),
        ],
        narrowing: "ask the tool `changes` for one `field` of the object",
    },
    Tool {
        name: "forecast",
        description: "Says what a change would do, by running the real controllers on a copy of \
            the cluster: which pods stop or start, which data is lost, which problems begin or \
            end. It changes nothing, and needs no right to make the change.",
        command: &["forecast"],
        parameters: &[
            required(
                "change",
                Form::Change,
                "apply needs `manifests`; scale needs `object` and `replicas`; delete needs \
                 `object`; drain and lose need a node as `object`.",
            ),
            optional("object", Form::Words, "KIND/NAME, as in deployment/web or node/n1."),
            optional("replicas", Form::Number, "The new number of replicas."),
            optional("manifests", Form::Input("--filename=-"), "The text of YAML or JSON objects."),
            NAMESPACE,
        ],
        narrowing: "ask about fewer objects at once",
    },
    Tool {
        name: "check",
        description: "Checks manifests as an API server would, and names each error with its \
            line. It asks no cluster, so `forecast` finds what depends on the existing objects. On \
            a recording, it checks against the recorded objects.",
        command: &["check"],
        parameters: &[
            required("manifests", Form::Input("-"), "The text of YAML or JSON objects."),
            optional("namespace", Form::Text("--namespace"), "For the objects that name none."),
            optional(
                "ignore_unknown_kinds",
                Form::Switch("--ignore-unknown-kinds"),
                "Skip the objects whose CustomResourceDefinition is not among the manifests.",
            ),
        ],
        narrowing: "check fewer objects at once",
    },
    Tool {
        name: "preview_undo",
        description: "Shows what `rutter undo` would write and delete, with its conflicts and \
            what it cannot take back. It changes nothing, and needs no right to write.",
        command: &["undo", "--dry-run"],
        parameters: &[
            optional(
                "changes",
                Form::Words,
                "Revisions (120 135), a range (120..140, 15m..now), or KIND/NAME for the last \
                 change of that object. Default: all that `by` has changed, or else your last \
                 operation.",
            ),
            NAMESPACE,
            ALL_NAMESPACES,
            BY,
            SINCE,
            FIELD,
            optional(
                "operation",
                Form::Switch("--operation"),
                "The whole operation of the change, such as a Helm upgrade.",
            ),
            optional("force", Form::Switch("--force"), "Overwrite the fields changed since."),
        ],
        narrowing: "name fewer `changes`, a later `since`, or one `namespace`",
    },
];

impl Defaults {
    pub(super) fn of(flags: &ScopeFlags) -> Self {
        let ScopeFlags { namespace, cluster } = flags;
        let values = [
            ("--kubeconfig", cluster.kubeconfig.as_deref()),
            ("--dir", cluster.dir.as_deref()),
            ("--context", cluster.context.as_deref().map(Path::new)),
        ];
        let words = values.into_iter().filter_map(|(flag, value)| Some(joined(flag, value?)));
        Self { cluster: words.collect(), dir: cluster.dir.clone(), namespace: namespace.clone() }
    }

    /// The flags that tell the subcommand which objects exist.
    fn source(&self, subcommand: &str) -> Vec<OsString> {
        if subcommand != "check" {
            return self.cluster.clone();
        }
        // `--from` reads the files of a log, so for a cluster it would ignore the caller's rights.
        let recording = self.dir.as_deref().filter(|dir| crate::replay::is_recording(dir));
        Vec::from_iter(recording.map(|dir| joined("--from", dir)))
    }
}

impl Tool {
    pub(super) fn definition(&self) -> rmcp::model::Tool {
        let properties = self.parameters.iter().map(|one| (one.name.to_owned(), one.schema()));
        let required = self.parameters.iter().filter(|parameter| parameter.is_required);
        let schema = JsonObject::from_iter([
            ("type".into(), json!("object")),
            ("properties".into(), Value::Object(properties.collect())),
            ("required".into(), required.map(|parameter| parameter.name).collect()),
            ("additionalProperties".into(), json!(false)),
        ]);
        let annotations = ToolAnnotations::new().read_only(true).destructive(false);
        rmcp::model::Tool::new(self.name, self.description, schema)
            .with_annotations(annotations.idempotent(true).open_world(false))
    }

    /// Returns the command of one call.
    ///
    /// # Errors
    /// For an argument that is unknown, missing, or of the wrong type. The command checks the rest.
    pub(super) fn invocation(
        &self,
        mut arguments: JsonObject,
        defaults: &Defaults,
    ) -> Result<Invocation, Failure> {
        // Some clients send null for each argument that they leave out.
        arguments.retain(|_, value| !value.is_null());
        self.check_names(&arguments)?;
        if let Some(namespace) = &defaults.namespace {
            arguments.entry(NAMESPACE.name).or_insert(json!(namespace));
        }

        let mut words = Vec::from_iter(self.command.iter().map(OsString::from));
        let mut operands = Vec::new();
        let mut input = String::new();
        for parameter in self.parameters {
            let Some(value) = arguments.get(parameter.name) else { continue };
            let text = parameter.text_of(value)?;
            match parameter.form {
                Form::Text(flag) | Form::Count(flag) => words.push(joined(flag, text.as_ref())),
                Form::Switch(flag) if value == true => words.push(flag.into()),
                Form::Switch(_) => {}
                Form::Words | Form::Number => {
                    operands.extend(text.split_whitespace().map(OsString::from));
                }
                Form::Change => {
                    check_change(&text, &arguments)?;
                    words.push(text.into());
                }
                Form::Input(argument) => {
                    words.push(argument.into());
                    input = text;
                }
            }
        }

        words.extend(defaults.source(self.command[0]));
        words.push("--".into());
        words.extend(operands);
        Ok(Invocation { words, input })
    }

    fn check_names(&self, arguments: &JsonObject) -> Result<(), Failure> {
        let names = Vec::from_iter(self.parameters.iter().map(|parameter| parameter.name));
        if let Some(unknown) = arguments.keys().find(|name| !names.contains(&name.as_str())) {
            let unknown = &unknown[..unknown.floor_char_boundary(VALUE_BYTES_MAX)];
            let what = format!("{} has no argument `{unknown}`", self.name);
            return Err(Failure::new(what, format!("use only {}", names.join(", "))));
        }
        for Parameter { name, is_required, description, .. } in self.parameters {
            if *is_required && !arguments.contains_key(*name) {
                let what = format!("{} needs the argument `{name}`", self.name);
                return Err(Failure::new(what, format!("add it: {description}")));
            }
        }
        Ok(())
    }
}

impl Parameter {
    fn schema(&self) -> Value {
        let mut schema = match self.form {
            Form::Text(_) | Form::Words | Form::Input(_) => json!({"type": "string"}),
            Form::Count(_) => json!({"type": "integer", "minimum": 1}),
            Form::Number => json!({"type": "integer", "minimum": 0}),
            Form::Switch(_) => json!({"type": "boolean"}),
            Form::Change => json!({"type": "string", "enum": CHANGES.map(|(name, _)| name)}),
        };
        schema["description"] = self.description.into();
        schema
    }

    /// Returns the value as the command line has it.
    fn text_of(&self, value: &Value) -> Result<String, Failure> {
        let fits = |text: &str| text.len() <= VALUE_BYTES_MAX && !text.contains('\0');
        let expected = match (self.form, value) {
            (Form::Input(_), Value::String(text)) => return Ok(text.clone()),
            (Form::Input(_), _) => "the manifests as one string".into(),
            (Form::Switch(_), Value::Bool(_)) => return Ok(value.to_string()),
            (Form::Switch(_), _) => "true or false".into(),
            // A revision is a number, although its argument is a text.
            _ if value.is_u64() => return Ok(value.to_string()),
            (Form::Count(_) | Form::Number, _) => "a whole number that is not negative".into(),
            // An empty text would select everything, or the default.
            (_, Value::String(text)) if fits(text) && !text.trim().is_empty() => {
                return Ok(text.clone());
            }
            _ => format!("a string of 1 to {VALUE_BYTES_MAX} bytes"),
        };
        Err(Failure::new(
            format!("the argument `{}` is invalid", self.name),
            format!("give {expected}"),
        ))
    }
}

/// Checks that a forecast has exactly the arguments of its change.
fn check_change(change: &str, arguments: &JsonObject) -> Result<(), Failure> {
    let Some((_, needed)) = CHANGES.iter().find(|(name, _)| *name == change) else {
        let names = CHANGES.map(|(name, _)| name).join(", ");
        return Err(Failure::new("there is no such `change`", format!("give one of {names}")));
    };
    let mut all = CHANGES.iter().flat_map(|(_, names)| *names);
    if all.any(|name| arguments.contains_key(*name) != needed.contains(name)) {
        let what = format!("the arguments do not fit the change {change}");
        return Err(Failure::new(what, format!("give only `{}`", needed.join("` and `"))));
    }
    Ok(())
}

/// `FLAG=VALUE`.
fn joined(flag: &str, value: &Path) -> OsString {
    let mut word = OsString::from(format!("{flag}="));
    word.push(value);
    word
}
