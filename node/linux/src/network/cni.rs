//! Writes the CNI configuration (bridge and pod CIDR) for runtimes that call CNI plug-ins
//! themselves, such as containerd. It never changes another program's configuration. For the
//! embedded runtime, `plugins` executes the plug-ins.
mod configuration;
mod filters;
pub mod plugins;
mod process;

use super::bridge::Bridge;
use crate::context::Context as _;
use crate::tree;
use api::pod_range::Cidr;
use node::network::NetworkError;
use node::network::routes::RoutesError;
use node::network::routes::{DesiredRoutes, RouteChanges, Routes};
use node::network::{Attachment, NetworkFuture, PodNetwork};
use node::runtime::SandboxSpec;
use node::system_error::SystemError;
use rt::durable::{self, Readers};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Sorts last, so that other configurations win: the runtime uses the first file.
const FILE: &str = "99-rutter.conflist";
/// The plug-ins that Rutter's configuration needs.
const PLUGINS: [&str; 3] = ["bridge", "host-local", "portmap"];

/// Where a runtime looks for configurations and plug-ins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CniPaths {
    pub configurations: PathBuf,
    pub plugins: Vec<PathBuf>,
}

impl Default for CniPaths {
    fn default() -> Self {
        let plugins =
            ["/opt/cni/bin", "/usr/lib/cni", "/usr/libexec/cni"].map(PathBuf::from).to_vec();
        Self { configurations: "/etc/cni/net.d".into(), plugins }
    }
}

impl CniPaths {
    /// Parses `cniconfig` of containerd's status. Missing fields get the default paths.
    #[must_use]
    pub fn read(status: &Value) -> Self {
        let defaults = Self::default();
        let plugins =
            status["PluginDirs"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let plugins: Vec<PathBuf> = plugins.map(PathBuf::from).collect();
        Self {
            configurations: status["PluginConfDir"]
                .as_str()
                .map_or(defaults.configurations, PathBuf::from),
            plugins: if plugins.is_empty() { defaults.plugins } else { plugins },
        }
    }

    /// The first configuration of another program, if there is one.
    fn foreign_configuration(&self) -> Result<Option<PathBuf>, SystemError> {
        let mut files = tree::entries(&self.configurations)?;
        files.retain(|path| is_configuration(path));
        files.sort();
        Ok(files.into_iter().find(|path| {
            let read =
                rt::input::read_text(path).ok().and_then(|text| serde_json::from_str(&text).ok());
            // An unreadable file counts too, because the runtime fails on it.
            read.is_none_or(|read: Value| !only_loopback(&read))
        }))
    }

    /// The first required plug-in that is not installed.
    fn missing_plugin(&self) -> Option<&'static str> {
        PLUGINS.into_iter().find(|name| !self.plugins.iter().any(|dir| dir.join(name).exists()))
    }
}

/// Whether the runtime reads this file and Rutter did not write it.
fn is_configuration(path: &Path) -> bool {
    let kind = path.extension().and_then(|extension| extension.to_str());
    matches!(kind, Some("conf" | "conflist" | "json"))
        && path.file_name().is_some_and(|name| name != FILE)
}

/// CRI-O's package installs a loopback-only file beside its network configuration.
fn only_loopback(configuration: &Value) -> bool {
    plugins_of(configuration).all(|plugin| plugin["type"] == "loopback")
}

/// A configuration is a list of plug-ins, or a single one.
fn plugins_of(configuration: &Value) -> impl Iterator<Item = &Value> {
    let single = std::slice::from_ref(configuration);
    configuration["plugins"].as_array().map_or(single, Vec::as_slice).iter()
}

/// All subnets in a configuration. Some plug-ins list none and get them elsewhere.
fn subnets(configuration: &Value) -> Vec<&str> {
    match configuration {
        Value::Array(all) => all.iter().flat_map(subnets).collect(),
        Value::Object(members) => {
            let own = members.get("subnet").and_then(Value::as_str);
            own.into_iter().chain(members.values().flat_map(subnets)).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns a warning if another program's configuration is invalid or does not match the pod CIDR.
fn check_foreign(file: &Path, text: &[u8], range: Cidr) -> Option<String> {
    let file = file.display();
    let read: Value = match serde_json::from_slice(text) {
        Ok(read) => read,
        Err(error) => {
            return Some(format!(
                "{file} is not a valid CNI configuration ({error}): correct or remove it"
            ));
        }
    };
    let subnets = subnets(&read);
    let fits = subnets.is_empty() || subnets.iter().any(|subnet| Cidr::parse(subnet) == Ok(range));
    (!fits).then(|| {
        format!(
            "{file} assigns pod addresses from {}, but this node's podCIDR is {range}: remove that \
             file, or set its subnet to {range}",
            subnets.join(", ")
        )
    })
}

/// Wraps `Routes`, and writes the CNI configuration first, so that pods get addresses from the
/// routed CIDR.
pub struct Cni {
    paths: CniPaths,
    bridge: Arc<Bridge>,
    /// The data directory of the `host-local` plug-in.
    addresses: PathBuf,
    routes: Arc<dyn Routes>,
}

impl Cni {
    /// `dir` is the agent's directory. Pods attach to `bridge`; `routes` connects them to other
    /// nodes.
    #[must_use]
    pub fn new(paths: CniPaths, dir: &Path, bridge: Arc<Bridge>, routes: Arc<dyn Routes>) -> Self {
        Self { paths, bridge, addresses: dir.join("cni"), routes }
    }

    fn own_file(&self) -> PathBuf {
        self.paths.configurations.join(FILE)
    }

    async fn write(&self, desired: &DesiredRoutes) -> Result<Option<String>, RoutesError> {
        let own = match desired.own {
            Some(range) => self.configure(range).await?,
            None => None,
        };
        let others = self.routes.apply(desired).await?;
        let both: Vec<String> = own.into_iter().chain(others).collect();
        Ok(Some(both.join("; ")).filter(|text| !text.is_empty()))
    }

    async fn configure(&self, range: Cidr) -> Result<Option<String>, RoutesError> {
        self.bridge.set_pod_cidr(&range.to_string())?;
        let ours = self.own_file();
        if let Some(file) = self.paths.foreign_configuration()? {
            remove(&ours)?;
            self.bridge.write_rules().await?;
            let text = rt::input::read_text(&file).cannot_on("read", &file)?;
            return Ok(check_foreign(&file, text.as_bytes(), range));
        }
        if let Some(name) = self.paths.missing_plugin() {
            let dirs: Vec<String> =
                self.paths.plugins.iter().map(|dir| dir.display().to_string()).collect();
            return Err(RoutesError::MissingCniPlugin { name, dirs });
        }
        self.bridge.ensure().await?;
        let text = format!("{:#}\n", self.configuration(range));
        if std::fs::read_to_string(&ours).is_ok_and(|before| before == text) {
            return Ok(None);
        }
        // The runtime reloads the directory on a rename, and must never read a partial file.
        let written = durable::create_directory(&self.paths.configurations)
            .and_then(|()| durable::write(&ours, text.as_bytes(), Readers::All));
        written.cannot_on("write", &ours)?;
        Ok(None)
    }

    /// Uses CNI 0.4.0, which old and new plug-ins support. `ipMasq` is off, because only Rutter
    /// knows the CIDRs of other nodes.
    fn configuration(&self, range: Cidr) -> Value {
        let ipam = json!({
            "type": "host-local", "dataDir": self.addresses,
            "ranges": [[{"subnet": range.to_string()}]],
        });
        let mut bridge = json!({
            "type": "bridge", "bridge": self.bridge.name(), "isDefaultGateway": true,
            "forceAddress": true, "hairpinMode": true, "ipMasq": false, "ipam": ipam,
        });
        if let Some(mtu) = self.bridge.mtu() {
            bridge["mtu"] = mtu.into();
        }
        json!({"cniVersion": "0.4.0", "name": "rutter",
            "plugins": [bridge, {"type": "portmap", "capabilities": {"portMappings": true}}]})
    }

    async fn clear(&self) -> Result<(), RoutesError> {
        remove(&self.own_file())?;
        tree::remove_or_warn(&self.addresses);
        self.routes.remove().await
    }
}

impl Routes for Cni {
    fn apply<'a>(
        &'a self,
        desired: &'a DesiredRoutes,
    ) -> NetworkFuture<'a, Result<Option<String>, RoutesError>> {
        Box::pin(self.write(desired))
    }

    fn update<'a>(
        &'a self,
        changed: &'a RouteChanges,
    ) -> NetworkFuture<'a, Result<bool, RoutesError>> {
        self.routes.update(changed)
    }

    fn remove(&self) -> NetworkFuture<'_, Result<(), RoutesError>> {
        Box::pin(self.clear())
    }
}

impl PodNetwork for Cni {
    /// Rutter's own configuration has no plug-in for that.
    fn limits_bandwidth(&self) -> bool {
        // The runtime cannot use a configuration that is unreadable, so that limits nothing.
        let Ok(Some(file)) = self.paths.foreign_configuration() else { return false };
        let text = std::fs::read(file).unwrap_or_default();
        let configuration: Value = serde_json::from_slice(&text).unwrap_or_default();
        plugins_of(&configuration).any(|plugin| plugin["capabilities"]["bandwidth"] == true)
    }

    /// Deletes a configuration for another CIDR at once, so that the runtime starts no pods until
    /// `apply` writes the new one.
    fn set_pod_cidr(&self, cidr: &str) -> Result<(), NetworkError> {
        self.bridge.set_pod_cidr(cidr)?;
        let text = format!("{:#}\n", self.configuration(Cidr::parse(cidr)?));
        match std::fs::read_to_string(self.own_file()) {
            Ok(before) if before != text => Ok(remove(&self.own_file())?),
            _ => Ok(()),
        }
    }

    fn attach<'a>(
        &'a self,
        id: &'a str,
        spec: &'a SandboxSpec,
    ) -> NetworkFuture<'a, Result<Attachment, NetworkError>> {
        self.bridge.attach(id, spec)
    }

    fn detach<'a>(&'a self, id: &'a str) -> NetworkFuture<'a, Result<(), NetworkError>> {
        self.bridge.detach(id)
    }

    fn restore(&self) -> NetworkFuture<'_, Result<(), NetworkError>> {
        self.bridge.restore()
    }

    fn purge(&self) -> NetworkFuture<'_, ()> {
        self.bridge.purge()
    }
}

fn remove(file: &Path) -> Result<(), SystemError> {
    match std::fs::remove_file(file) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        result => result.cannot_on("remove", file),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_foreign_cni_configuration_is_found_and_checked_against_the_pod_cidr() {
        let dir = tempfile::tempdir().expect("a directory");
        let paths = CniPaths { configurations: dir.path().into(), plugins: Vec::new() };
        let write = |name: &str, text: &Value| {
            std::fs::write(dir.path().join(name), text.to_string()).expect("writes")
        };
        assert_eq!(
            (paths.foreign_configuration().expect("lists"), paths.missing_plugin()),
            (None, Some("bridge"))
        );
        write(FILE, &json!({"plugins": [{"type": "bridge"}]}));
        write("200-loopback.conf", &json!({"type": "loopback"}));
        write("readme.txt", &json!({}));
        assert_eq!(paths.foreign_configuration().expect("lists"), None);
        write("87-podman.conflist", &json!({"plugins": [{"type": "bridge"}]}));
        write("10-flannel.conflist", &json!({"plugins": [{"type": "flannel"}]}));
        assert_eq!(
            paths.foreign_configuration().expect("lists"),
            Some(dir.path().join("10-flannel.conflist"))
        );
        let range = Cidr::parse("10.244.3.0/24").expect("a range");
        let checked = |text: &str| check_foreign(Path::new("/f"), text.as_bytes(), range);
        assert_eq!(checked(r#"{"plugins": [{"type": "flannel"}]}"#), None, "the subnet is unknown");
        assert_eq!(
            checked(r#"{"plugins": [{"ipam": {"ranges": [[{"subnet": "10.244.3.0/24"}]]}}]}"#),
            None
        );
        let error =
            checked(r#"{"type": "bridge", "ipam": {"subnet": "10.88.0.0/16"}}"#).expect("a remark");
        assert!(
            error.contains("10.88.0.0/16")
                && error.contains("/f")
                && error.contains("10.244.3.0/24"),
            "{error}"
        );
        assert!(checked("{").is_some_and(|error| error.contains("not a valid CNI configuration")));
    }

    #[test]
    fn cni_paths_come_from_the_runtime_status_or_the_defaults() {
        let status = json!({"PluginDirs": ["/p"], "PluginConfDir": "/c"});
        assert_eq!(
            CniPaths::read(&status),
            CniPaths { configurations: "/c".into(), plugins: vec!["/p".into()] }
        );
        assert_eq!(CniPaths::read(&Value::Null), CniPaths::default());
    }

    #[test]
    fn an_unreadable_directory_may_have_a_foreign_configuration() {
        let paths = CniPaths { configurations: "/dev/null".into(), plugins: Vec::new() };
        assert!(paths.foreign_configuration().is_err());
    }
}
