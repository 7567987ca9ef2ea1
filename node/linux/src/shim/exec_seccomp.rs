//! Runs the process of an exec under its container's seccomp filter: libcontainer 0.7 gives the
//! filter only to a container's first process.
use libcontainer::capabilities::drop_privileges;
use libcontainer::oci_spec::runtime::{LinuxCapabilities, LinuxSeccomp, Spec};
use libcontainer::seccomp::initialize_seccomp;
use libcontainer::syscall::syscall::create_syscall;
use libcontainer::workload::default::DefaultExecutor;
use libcontainer::workload::{Executor, ExecutorError, ExecutorValidationError};
use serde_json::Value;

/// Capabilities needed to load a filter without `no_new_privs`, and to reduce the bounding set
/// afterwards.
const SETUP_CAPABILITIES: [&str; 2] = ["CAP_SYS_ADMIN", "CAP_SETPCAP"];

#[derive(Clone)]
pub(super) struct SeccompExecutor {
    filter: LinuxSeccomp,
    capabilities: LinuxCapabilities,
}

impl SeccompExecutor {
    /// Returns `None` if `filter` is null. Adds to `process` the capabilities that it needs until
    /// the filter is loaded.
    ///
    /// # Errors
    /// If the bundle is corrupt.
    pub(super) fn of(filter: &Value, process: &mut Value) -> Result<Option<Self>, String> {
        if filter.is_null() {
            return Ok(None);
        }
        let damaged = |error: serde_json::Error| {
            format!("cannot read the container's seccomp filter: {error}")
        };
        let filter = serde_json::from_value(filter.clone()).map_err(damaged)?;
        let capabilities =
            serde_json::from_value(process["capabilities"].clone()).map_err(damaged)?;
        if process["noNewPrivileges"] != true {
            for set in ["bounding", "effective", "permitted"] {
                let Some(names) = process["capabilities"][set].as_array_mut() else { continue };
                names.extend(SETUP_CAPABILITIES.map(Value::from));
            }
        }
        Ok(Some(Self { filter, capabilities }))
    }
}

impl Executor for SeccompExecutor {
    fn exec(&self, spec: &Spec) -> Result<(), ExecutorError> {
        let failed = |what: &str, error: &dyn std::error::Error| {
            ExecutorError::Other(format!("{what}: {error}"))
        };
        initialize_seccomp(&self.filter)
            .map_err(|error| failed("cannot load the container's seccomp filter", &error))?;
        drop_privileges(&self.capabilities, create_syscall().as_ref())
            .map_err(|error| failed("cannot drop capabilities", &error))?;
        DefaultExecutor {}.exec(spec)
    }

    fn validate(&self, spec: &Spec) -> Result<(), ExecutorValidationError> {
        DefaultExecutor {}.validate(spec)
    }
}
