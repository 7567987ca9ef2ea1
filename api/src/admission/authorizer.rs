//! The variable `authorizer` of expressions (Kubernetes: `cel/library/authz.go`).
use crate::authorization::AuthorizationAttributes;
use crate::unstructured::text;
use crate::user::UserInfo;
use crate::validation::names;
use cel::{Error, Library, Meter, Opaque, Value};
use std::rc::Rc;

/// Returns the reason for allowing or for denying an action.
pub type Authorize<'a> =
    dyn Fn(&UserInfo, &AuthorizationAttributes<'_>) -> Result<String, String> + 'a;

pub(crate) static LIBRARY: Library = Library {
    functions: &[],
    methods: &[
        ("path", 1),
        ("group", 1),
        ("serviceAccount", 2),
        ("resource", 1),
        ("subresource", 1),
        ("namespace", 1),
        ("name", 1),
        ("fieldSelector", 1),
        ("labelSelector", 1),
        ("check", 1),
        ("allowed", 0),
        ("reason", 0),
        ("errored", 0),
        ("error", 0),
    ],
};

/// Kubernetes charges 350,000, because its authorizers may call webhooks.
const CHECK_COST: u64 = 2_500;

/// `authorizer`, and each check that its methods build.
#[derive(Clone)]
pub(crate) struct Check<'r> {
    stage: CheckStage,
    authorize: &'r Authorize<'r>,
    user: &'r UserInfo,
    /// Replaces `user`.
    service_account: Option<Rc<UserInfo>>,
    /// By the position in `PARTS`.
    parts: [Option<Rc<str>>; PARTS.len()],
}

/// The methods that set one attribute. No authorizer reads a label selector.
const PARTS: [&str; 8] = [
    "path",
    "group",
    "resource",
    "subresource",
    "namespace",
    "name",
    "fieldSelector",
    "labelSelector",
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum CheckStage {
    Authorizer,
    Path,
    Group,
    Resource,
}

impl<'r> Check<'r> {
    pub(crate) fn new(authorize: &'r Authorize<'r>, user: &'r UserInfo) -> Self {
        let stage = CheckStage::Authorizer;
        Self { stage, authorize, user, service_account: None, parts: Default::default() }
    }

    /// The check of the resource that an AdmissionRequest names.
    pub(crate) fn of(&self, request: &serde_json::Value) -> Self {
        let mut check = Self { stage: CheckStage::Resource, ..self.clone() };
        check.set("group", text(request, "/requestResource/group"));
        check.set("resource", text(request, "/requestResource/resource"));
        check.set("subresource", text(request, "/subResource"));
        check.set("namespace", text(request, "/namespace"));
        check.set("name", text(request, "/name"));
        check
    }

    fn set(&mut self, part: &str, value: &str) {
        let at = PARTS.iter().position(|known| *known == part).expect("PARTS has each attribute");
        self.parts[at] = Some(value.into());
    }

    fn as_service_account(&self, namespace: &str, name: &str) -> Result<Self, Error> {
        if !names::subdomain(name).is_empty() {
            return Err(Error::failed("Invalid service account name"));
        }
        if !names::label(namespace).is_empty() {
            return Err(Error::failed("Invalid service account namespace"));
        }

        let groups = ["system:serviceaccounts", &format!("system:serviceaccounts:{namespace}")];
        let user = UserInfo::new(&format!("system:serviceaccount:{namespace}:{name}"), &groups);
        Ok(Self { service_account: Some(Rc::new(user)), ..self.clone() })
    }

    fn decide(&self, verb: &str) -> AuthorizerDecision {
        let [path, group, resource, subresource, namespace, name, selector, _] =
            self.parts.each_ref().map(|part| part.as_deref().unwrap_or_default());
        let fields = &required_fields(selector);
        let attributes = AuthorizationAttributes {
            verb,
            group,
            resource,
            subresource,
            namespace,
            name,
            path,
            fields,
        };
        let user = self.service_account.as_deref().unwrap_or(self.user);
        AuthorizerDecision((self.authorize)(user, &attributes))
    }
}

impl Opaque for Check<'_> {
    fn type_name(&self) -> &'static str {
        match self.stage {
            CheckStage::Authorizer => "kubernetes.authorization.Authorizer",
            CheckStage::Path => "kubernetes.authorization.PathCheck",
            CheckStage::Group => "kubernetes.authorization.GroupCheck",
            CheckStage::Resource => "kubernetes.authorization.ResourceCheck",
        }
    }

    fn call<'a>(
        &self,
        method: &str,
        arguments: &[Value<'a>],
        meter: &mut Meter,
    ) -> Result<Value<'a>, Error>
    where
        Self: 'a,
    {
        let argument = arguments.first().ok_or(Error::NoSuchOverload)?.as_str()?;
        meter.allocate_bytes(size_of::<Self>() + argument.len())?;
        let stage = match (self.stage, method, arguments) {
            (CheckStage::Authorizer, "serviceAccount", [_, name]) => {
                return self.as_service_account(argument, name.as_str()?).map(Value::opaque);
            }
            (CheckStage::Path | CheckStage::Resource, "check", _) => {
                meter.charge(CHECK_COST)?;
                return Ok(Value::opaque(self.decide(argument)));
            }
            (_, "path" | "resource", _) if argument.trim().is_empty() => {
                return Err(Error::failed(format!("{method} must not be empty")));
            }
            (CheckStage::Authorizer, "path", _) => CheckStage::Path,
            (CheckStage::Authorizer, "group", _) => CheckStage::Group,
            (CheckStage::Group, "resource", _) => CheckStage::Resource,
            (CheckStage::Resource, ..) if PARTS[3..].contains(&method) => CheckStage::Resource,
            _ => return Err(Error::NoSuchOverload),
        };

        let mut next = Self { stage, ..self.clone() };
        next.set(method, argument);
        Ok(Value::opaque(next))
    }
}

struct AuthorizerDecision(Result<String, String>);

impl Opaque for AuthorizerDecision {
    fn type_name(&self) -> &'static str {
        "kubernetes.authorization.Decision"
    }

    /// The authorizers read only the view, so they have no errors.
    fn call<'a>(&self, method: &str, _: &[Value<'a>], meter: &mut Meter) -> Result<Value<'a>, Error>
    where
        Self: 'a,
    {
        let (Ok(reason) | Err(reason)) = &self.0;
        match method {
            "allowed" => Ok(Value::Bool(self.0.is_ok())),
            "reason" => meter.allocate_bytes(reason.len()).map(|()| Value::string(reason)),
            "errored" => Ok(Value::Bool(false)),
            "error" => Ok(Value::string("")),
            _ => Err(Error::NoSuchOverload),
        }
    }
}

/// The equality terms of a field selector. Leaving terms out can only turn an allowed check into a
/// denied one, so a selector with escapes gives none.
fn required_fields(selector: &str) -> Vec<(String, String)> {
    if selector.contains('\\') {
        return Vec::new();
    }
    let equality = |term: &str| {
        let (path, value) = term.split_once("==").or_else(|| term.split_once('='))?;
        (!path.ends_with('!')).then(|| (path.to_owned(), value.to_owned()))
    };
    selector.split(',').filter_map(equality).collect()
}
