//! The audit log flags, named as in kube-apiserver.
use crate::failure::Failure;
use control::config::AuditFile;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, clap::Args)]
pub struct AuditFlags {
    /// Audit policy (audit.k8s.io/v1) that selects the requests to log. Exec, attach and
    /// port-forward are always logged.
    #[arg(long)]
    audit_policy_file: Option<PathBuf>,
    /// Path of the audit log. Default: audit.log in the member's directory.
    #[arg(long)]
    audit_log_path: Option<PathBuf>,
    /// Size in MiB at which the audit log is rotated.
    #[arg(long, default_value_t = MAXSIZE)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=100_000))]
    audit_log_maxsize: u64,
    /// Number of rotated audit logs to keep.
    #[arg(long, default_value_t = MAXBACKUP)]
    audit_log_maxbackup: u32,
    /// Behavior when the disk is too slow: `blocking` delays requests, `batch` drops events.
    #[arg(long, default_value = BLOCKING, value_parser = [BLOCKING, "batch"])]
    audit_log_mode: String,
}

const MAXSIZE: u64 = 100;
const MAXBACKUP: u32 = 10;
const BLOCKING: &str = "blocking";
const MEBIBYTE: u64 = 1024 * 1024;

impl Default for AuditFlags {
    /// The defaults of the flags.
    fn default() -> Self {
        Self {
            audit_policy_file: None,
            audit_log_path: None,
            audit_log_maxsize: MAXSIZE,
            audit_log_maxbackup: MAXBACKUP,
            audit_log_mode: BLOCKING.to_owned(),
        }
    }
}

impl AuditFlags {
    /// The audit configuration of the member in `dir`.
    pub(crate) fn file(&self, dir: &Path) -> AuditFile {
        AuditFile {
            policy: self.audit_policy_file.clone(),
            log: self.audit_log_path.clone().unwrap_or_else(|| dir.join("audit.log")),
            bytes_max: self.audit_log_maxsize * MEBIBYTE,
            old: self.audit_log_maxbackup,
            blocking: self.audit_log_mode == BLOCKING,
        }
    }

    /// Makes the policy path absolute and validates the policy, so that errors appear before any
    /// member starts.
    pub(crate) fn absolute(&self) -> Result<Self, Failure> {
        let Some(policy) = &self.audit_policy_file else { return Ok(self.clone()) };
        let invalid = |error: String| {
            Failure::new(
                format!("--audit-policy-file {}: {error}", policy.display()),
                "fix the policy, or omit the flag",
            )
        };
        let absolute = std::fs::canonicalize(policy).map_err(|error| invalid(error.to_string()))?;
        let text = rt::input::read_text(&absolute).map_err(|error| invalid(error.to_string()))?;
        api::audit::Policy::parse(&text).map_err(invalid)?;
        Ok(Self { audit_policy_file: Some(absolute), ..self.clone() })
    }

    /// The flags for one member of `rutter up`. Each member gets its own log file.
    pub(crate) fn arguments(&self, dir: &Path) -> Vec<String> {
        let log = match (&self.audit_log_path, dir.file_name()) {
            (Some(path), Some(name)) => {
                let mut path = path.clone().into_os_string();
                path.push("-");
                path.push(name);
                PathBuf::from(path)
            }
            _ => self.file(dir).log,
        };
        let size = self.audit_log_maxsize.to_string();
        let old = self.audit_log_maxbackup.to_string();
        let policy = self
            .audit_policy_file
            .as_ref()
            .map(|policy| ("--audit-policy-file", policy.display().to_string()));
        let flags = [
            ("--audit-log-path", log.display().to_string()),
            ("--audit-log-maxsize", size),
            ("--audit-log-maxbackup", old),
            ("--audit-log-mode", self.audit_log_mode.clone()),
        ];
        policy.into_iter().chain(flags).flat_map(|(flag, value)| [flag.to_owned(), value]).collect()
    }
}
