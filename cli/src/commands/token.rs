//! `rutter token`: creates a join token for a node or a member.
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::operator;
use crate::output::{self, field};
use control::operator::request::OperatorRequest;

#[derive(Debug, clap::Args)]
pub(crate) struct Token {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// Whether the token is for a node or a member.
    #[arg(long, value_enum, default_value = "node")]
    role: Role,
    /// Admit only a node of this name. A machine needs such a token to take an existing Node.
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Lifetime of the token. Default: one day for a node, one hour for a member.
    #[arg(long)]
    valid_seconds: Option<u64>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Role {
    Node,
    Member,
}

pub(crate) async fn run(flags: &Token, output: Output) -> Result<(), Failure> {
    let role = match flags.role {
        Role::Node => pki::token::Role::Node,
        Role::Member => pki::token::Role::Member,
    };
    let response = operator::call(
        &flags.cluster.target()?,
        &OperatorRequest::CreateToken {
            role,
            valid_seconds: flags.valid_seconds,
            node: flags.node.clone(),
        },
    )
    .await?;
    output::print(output, &response, |response| format!("{}\n", field(response, "token")));
    Ok(())
}
