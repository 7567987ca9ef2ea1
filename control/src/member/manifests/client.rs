//! The requests that a member sends to its own API server, in the name of one file.
//!
//! A file is one Transaction together with its record. Only a file that is too large for that is
//! written in parts. Each part then has the record too, in which the member has marked the file as
//! unfinished, so the parts of two members cannot mix.
use super::record::{self, ManifestRecord};
use crate::error::Cause;
use crate::limits::{MANIFEST_PART_OBJECTS_MAX, MANIFEST_RECORD_BYTES_MAX};
use api::user::{MASTERS, UserInfo};
use apiserver::http::request::{Content, Request};
use apiserver::server::ApiServer;
use debugger::describe::MANIFEST_USER_PREFIX;
use debugger::undo::messages::{TransactionSpec, TransactionStatus};
use debugger::undo::plan::sort_for_apply;
use hyper::header::{CONTENT_TYPE, HeaderValue, USER_AGENT};
use hyper::{HeaderMap, Method};
use model::json::memory;
use model::limits::{DECODED_DOCUMENT_BYTES_MAX, REQUEST_BYTES_MAX};
use serde::Deserialize;
use serde_json::{Value, json};
use std::ops::Range;

/// All files share one field manager, so that an object can move from one file to another.
const FIELD_MANAGER: &str = "rutter-manifests";
const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// An object without a namespace goes to that of the Transaction.
const TRANSACTIONS: &str = "/apis/history.rutter.dev/v1/namespaces/default/transactions";

#[derive(Clone, Copy)]
pub(super) struct FileClient<'a> {
    pub(super) api: &'a ApiServer,
    pub(super) member: &'a str,
    pub(super) file: &'a str,
}

/// What happens to a field that a client has set to another value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Conflicts {
    Overwrite,
    Refuse,
}

/// The result of writing a file's objects.
#[derive(Default)]
pub(super) struct Written {
    /// The first revision, if anything has changed.
    pub(super) revision: Option<u64>,
    pub(super) warnings: Vec<String>,
}

/// The API server's answer to a request that has failed.
#[derive(Debug, Deserialize, thiserror::Error)]
#[error("{message}")]
pub(super) struct Refusal {
    pub(super) code: u16,
    message: String,
}

/// The API server's answer to a Transaction.
#[derive(Deserialize)]
struct Applied {
    status: TransactionStatus,
}

impl FileClient<'_> {
    pub(super) async fn read_record(self) -> Result<ManifestRecord, Cause> {
        let key = record::key(self.file);
        let path = format!("/api/v1/namespaces/{}/secrets/{}", key.namespace, key.name);
        match self.call(Method::GET, &path, Value::Null).await {
            Ok(secret) => ManifestRecord::of_secret(&secret).ok_or_else(|| {
                format!("the Secret {}/{} is malformed; delete it", key.namespace, key.name).into()
            }),
            Err(refusal) if refusal.code == 404 => Ok(ManifestRecord::default()),
            Err(refusal) => Err(refusal.into()),
        }
    }

    pub(super) async fn write_record(self, record: &ManifestRecord) -> Result<(), Cause> {
        self.transact(&[], record, Conflicts::Overwrite, &mut Written::default()).await?;
        Ok(())
    }

    /// Writes `objects`, and replaces the record `stored` with `new`. If that fails after some
    /// parts, `stored` is the record that they have left.
    pub(super) async fn write(
        self,
        mut objects: Vec<Value>,
        stored: &mut ManifestRecord,
        new: ManifestRecord,
        conflicts: Conflicts,
    ) -> Result<Written, Cause> {
        let mut written = Written::default();
        sort_for_apply(&self.api.kinds(), &mut objects);
        // Only the server knows how many writes the objects need, as for the addresses of Services.
        if divide(&objects, usize::MAX).len() == 1 {
            match self.transact(&objects, &new, conflicts, &mut written).await {
                Err(refusal)
                    if refusal.code == 413 && objects.len() > MANIFEST_PART_OBJECTS_MAX => {}
                result => return result.map(|()| written).map_err(Into::into),
            }
        }

        let mut parts = divide(&objects, MANIFEST_PART_OBJECTS_MAX);
        let last = parts.pop().expect("there is at least one part");
        let mut has_written_any = false;
        let writing = async {
            for part in parts {
                let marked = stored.clone().unfinished_by(self.member);
                self.transact(&objects[part], &marked, conflicts, &mut written).await?;
                has_written_any = true;
                *stored = self.read_record().await?;
                if !stored.has_content_of(&marked) {
                    return Err("another member is applying a file of this name".into());
                }
            }
            let new = new.replacing(stored);
            Ok::<(), Cause>(self.transact(&objects[last], &new, conflicts, &mut written).await?)
        };
        match writing.await {
            Ok(()) => Ok(written),
            Err(error) if has_written_any => Err(format!(
                "the file is too large for one change, and its first parts are written; of the \
                 next part, {error}"
            )
            .into()),
            Err(error) => Err(error),
        }
    }

    /// Writes `objects` and the record in one Transaction, and adds the result to `written`.
    async fn transact(
        self,
        objects: &[Value],
        record: &ManifestRecord,
        conflicts: Conflicts,
        written: &mut Written,
    ) -> Result<(), Refusal> {
        let spec = TransactionSpec {
            apply: objects.iter().cloned().chain([record.to_secret(self.file)]).collect(),
            field_manager: Some(FIELD_MANAGER.into()),
            lenient: true,
            force: conflicts == Conflicts::Overwrite,
            ..TransactionSpec::default()
        };
        let answer = self.call(Method::POST, TRANSACTIONS, json!({"spec": spec})).await?;
        let Applied { status } = serde_json::from_value(answer).map_err(malformed)?;

        written.revision = written.revision.or(status.revisions.map(|[first, _]| first));
        written.warnings.extend(status.remarks.into_iter().map(|remark| remark.message));
        Ok(())
    }

    /// Sends a request with all rights.
    async fn call(self, method: Method, path: &str, body: Value) -> Result<Value, Refusal> {
        let agent = HeaderValue::from_static(FIELD_MANAGER);
        let request = Request {
            method,
            uri: path.parse().expect("the path has only names of objects"),
            headers: HeaderMap::from_iter([(CONTENT_TYPE, JSON), (USER_AGENT, agent)]),
            body: body.to_string().into(),
            user: Some(UserInfo::new(&format!("{MANIFEST_USER_PREFIX}{}", self.file), &[MASTERS])),
            from: None,
        };
        let response = self.api.handle(request).await;

        let Content::Whole(bytes) = response.content else {
            unreachable!("only lists, watches and streams are sent in pieces")
        };
        if response.code.is_success() {
            return serde_json::from_slice(&bytes).map_err(malformed);
        }
        Err(serde_json::from_slice(&bytes).unwrap_or_else(malformed))
    }
}

fn malformed(error: serde_json::Error) -> Refusal {
    Refusal { code: 500, message: error.to_string() }
}

/// Divides `objects` into at least one part, of which each fits into a request beside the record.
fn divide(objects: &[Value], objects_max: usize) -> Vec<Range<usize>> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut bytes = 0;
    let mut memory_bytes = 0;
    for (index, object) in objects.iter().enumerate() {
        let json = object.to_string() + ",";
        let own_memory_bytes = memory::estimate(json.as_bytes());
        let fits = index - start < objects_max
            && bytes + json.len() + MANIFEST_RECORD_BYTES_MAX <= REQUEST_BYTES_MAX
            && memory_bytes + own_memory_bytes + MANIFEST_RECORD_BYTES_MAX
                <= DECODED_DOCUMENT_BYTES_MAX;
        if !fits && index > start {
            parts.push(start..index);
            start = index;
            bytes = 0;
            memory_bytes = 0;
        }
        bytes += json.len();
        memory_bytes += own_memory_bytes;
    }
    parts.push(start..objects.len());
    parts
}
