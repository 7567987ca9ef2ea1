//! The flag that turns parts of the cluster off.
use api::parts::Part;
use clap::builder::{PossibleValuesParser, TypedValueParser};

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PartFlags {
    /// Turn these parts off for the whole cluster. They stay off until you edit the ConfigMap
    /// kube-system/parts.
    #[arg(long, value_name = "PARTS", value_delimiter = ',', value_parser = part_parser())]
    pub(crate) disable: Vec<Part>,
}

fn part_parser() -> impl TypedValueParser<Value = Part> {
    PossibleValuesParser::new(Part::ALL.map(Part::name)).try_map(|name| name.parse::<Part>())
}
