//! ComponentStatus: the health of a control plane component. The API server computes it for each
//! request.
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;

pub const STRATEGY: Strategy =
    Strategy { resource: "componentstatuses", columns: COLUMNS, ..Strategy::NONE };

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Status", "The health of the component.", |object, _| {
        cells::text_or(&object["conditions"][0]["type"], "")
    }),
    Column::text("Message", "The message of the health check.", |object, _| {
        cells::text_or(&object["conditions"][0]["message"], "")
    }),
];
