//! The error of an nftables transaction. The pod network, the routes, the Service proxy and DNS all
//! write rules.
use std::io;

/// Why `nft` did not apply a transaction.
#[derive(Debug, thiserror::Error)]
pub enum NftError {
    #[error("cannot run nft ({0}); install nftables")]
    Start(#[source] io::Error),
    #[error("nft: {0}")]
    Pipe(#[source] io::Error),
    #[error("nft timed out")]
    TimedOut,
    /// `output` is the beginning of its standard error.
    #[error("nft: {output}")]
    Rejected { output: String },
}
