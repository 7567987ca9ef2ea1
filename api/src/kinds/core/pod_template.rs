//! PodTemplate: a pod template that is stored as an object of its own.
use crate::kinds::core::pod;
use crate::kinds::field_setters::object_mut;
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;

pub const STRATEGY: Strategy = Strategy {
    resource: "podtemplates",
    default: |_, object| pod::defaults::default_template(object_mut(object, "template")),
    validate: |_, object, errors| {
        pod::validation::validate_template(&object["template"], "template", errors)
    },
    columns: COLUMNS,
    pod_template: Some("template"),
    generation: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Containers", "The container names.", |object, _| {
        cells::join_field(&object["template"]["spec"]["containers"], "name")
    }),
    Column::text("Images", "The container images.", |object, _| {
        cells::join_field(&object["template"]["spec"]["containers"], "image")
    }),
    Column::text("Pod Labels", "The labels in the template.", |object, _| {
        cells::pairs(&object["template"]["metadata"]["labels"])
    }),
];
