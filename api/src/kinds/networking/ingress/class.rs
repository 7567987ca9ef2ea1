//! Decides which Ingresses Rutter's controller serves.
use crate::typed::networking_v1::{Ingress, IngressClass};
use crate::typed::{FromJson as _, Map};
use model::object::Object;
use model::object::reader::ObjectReader;
use std::collections::BTreeSet;

/// The `spec.controller` of the classes that Rutter serves.
pub const CONTROLLER: &str = "rutter.dev/ingress";
/// The annotation that makes an IngressClass the default.
pub const DEFAULT_ANNOTATION: &str = "ingressclass.kubernetes.io/is-default-class";
/// The annotation that named the class before `spec.ingressClassName` existed.
pub(crate) const NAME_ANNOTATION: &str = "kubernetes.io/ingress.class";

/// The names of the classes that Rutter serves. The empty name stands for the default class.
pub struct ServedClasses(BTreeSet<String>);

impl ServedClasses {
    /// Reads the IngressClasses of a cluster.
    #[must_use]
    pub fn of(cluster: &dyn ObjectReader) -> Self {
        let mut names = BTreeSet::new();
        for class in cluster.list(IngressClass::RESOURCE, None) {
            let value = class.value();
            let class = IngressClass::new(&value);
            if is_own(class) {
                names.insert(class.metadata().name().to_owned());
                names.extend(is_default(class).then(String::new));
            }
        }
        Self(names)
    }

    /// Whether Rutter serves this Ingress.
    #[must_use]
    pub fn serves(&self, ingress: Ingress<'_>) -> bool {
        let class = Ingress::FIELD.spec().ingress_class_name().json(ingress.json()).as_str();
        let class = class.or_else(|| ingress.metadata().annotations().get(NAME_ANNOTATION));
        self.0.contains(class.unwrap_or(""))
    }

    /// As [`Self::serves`], without decoding the rules.
    #[must_use]
    pub fn serves_stored(&self, ingress: &Object) -> bool {
        if let Some(class) = Ingress::FIELD.spec().ingress_class_name().decode(ingress).as_str() {
            return self.0.contains(class);
        }
        let annotations = Ingress::FIELD.metadata().annotations().decode(ingress);
        self.0.contains(Map::<&str>::from_json(&annotations).get(NAME_ANNOTATION).unwrap_or(""))
    }
}

/// Whether the class names Rutter's controller.
#[must_use]
pub fn is_own(class: IngressClass<'_>) -> bool {
    class.spec().controller() == CONTROLLER
}

/// Whether the class is marked as the default.
#[must_use]
pub fn is_default(class: IngressClass<'_>) -> bool {
    class.metadata().annotations().get(DEFAULT_ANNOTATION) == Some("true")
}
