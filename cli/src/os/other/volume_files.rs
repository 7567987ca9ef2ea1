//! The items of `linux::volume_files`, for a system that has no nodes of its own.
use crate::failure::Failure;
use crate::flags::scope::ScopedConnection;
use std::collections::BTreeMap;
use std::path::Path;

pub(crate) enum NoFiles {}

impl NoFiles {
    pub(crate) fn open(_: &Path) -> Result<Option<Self>, Failure> {
        Ok(None)
    }

    pub(crate) fn is_of_service(&self) -> bool {
        match *self {}
    }

    pub(crate) async fn sizes(
        &self,
        _: &mut ScopedConnection,
    ) -> Result<BTreeMap<String, u64>, Failure> {
        match *self {}
    }

    pub(crate) fn saved_claims(&self, _: u64) -> Result<Vec<String>, Failure> {
        match *self {}
    }

    pub(crate) async fn save(
        &self,
        _: &mut ScopedConnection,
        _: u64,
        _: &[String],
    ) -> Result<(), Failure> {
        match *self {}
    }

    pub(crate) async fn check_users(
        &self,
        _: &mut ScopedConnection,
        _: &[String],
    ) -> Result<(), Failure> {
        match *self {}
    }

    pub(crate) async fn retain_existing(
        &self,
        _: &mut ScopedConnection,
        _: &mut Vec<String>,
    ) -> Result<(), Failure> {
        match *self {}
    }

    pub(crate) fn owners(&self) -> Result<BTreeMap<String, u64>, Failure> {
        match *self {}
    }

    pub(crate) async fn put_back(
        &self,
        _: &mut ScopedConnection,
        _: &[String],
        _: u64,
        _: u64,
    ) -> Result<Vec<String>, Failure> {
        match *self {}
    }

    pub(crate) fn assign(&self, _: &[(&str, Option<u64>)]) -> Result<(), Failure> {
        match *self {}
    }
}
