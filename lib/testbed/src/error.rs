//! Why a test or a check could not be carried out.
use client::ApiError;
use loopback::TemporaryFileError;
use std::fmt::Display;
use std::io;

/// A failure of the test's own machinery. A finding or a refused manifest is a result instead.
#[derive(Debug)]
pub enum TestError {
    /// A step has failed. `next` tells the user what to do.
    Failed {
        what: String,
        next: String,
    },
    /// The cluster of a run does not answer.
    Api(ApiError),
    /// The API server has refused an object of the setup. `body` is its `Status`.
    SetupRefused {
        code: u16,
        body: Vec<u8>,
    },
    /// The controller does not work even without a fault. `output` is all that it has printed.
    Controller {
        problem: &'static str,
        output: io::Result<Vec<u8>>,
    },
    /// The path of this program is unknown, so no supervisor can start.
    OwnProgram(io::Error),
    TemporaryFile(TemporaryFileError),
}

impl TestError {
    pub(crate) fn failed(what: impl Display, next: impl Display) -> Self {
        Self::Failed { what: what.to_string(), next: next.to_string() }
    }
}

impl From<ApiError> for TestError {
    fn from(error: ApiError) -> Self {
        Self::Api(error)
    }
}

impl From<TemporaryFileError> for TestError {
    fn from(error: TemporaryFileError) -> Self {
        Self::TemporaryFile(error)
    }
}
