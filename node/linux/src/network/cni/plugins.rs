//! The pod network of the embedded runtime that executes the machine's CNI configuration.
//!
//! A record of each attachment is on disk before the first plug-in starts, and until the last one
//! has confirmed `DEL`. So a later agent can release every address, also after a reboot.
//!
//! The directory of configurations is read for each pod, and the pods' namespaces are in
//! `/var/run/netns`. If a plug-in refuses a pod's last address, the pod gets another. A limit on
//! bandwidth has a burst of one second.
//!
//! A pod gets no further address until `DEL` has succeeded. If it fails with the recorded
//! configuration, the current one of the same network is tried too, so correcting a mistake helps.
//! A purge tries `DEL` once, and leaves a plug-in's own bridge alone.
use super::CniPaths;
use super::configuration::{Capabilities, Configuration, pod_address};
use super::filters::{self, PodLink};
use super::process::{self, Invocation};
use crate::context::Context as _;
use crate::limits::{CNI_PLUGIN_WAIT, CNI_PURGE_SILENT};
use crate::network::frame_hook::FrameHook;
use crate::network::netns;
use crate::nft;
use crate::shim::protocol;
use crate::tree;
use api::pod_range::Cidr;
use node::network::cni::CniError;
use node::network::{Attachment, NetworkError, NetworkFuture, PodNetwork};
use node::runtime::SandboxSpec;
use node::system_error::SystemError;
use parking_lot::Mutex;
use rt::durable::{self, Readers};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Holds a directory for each attached sandbox. It is relative to the agent's directory.
pub(crate) const DIR: &str = "network/cni";
const RECORD_FILE: &str = "attachment.json";
/// The daemons of plug-ins mount this directory to find the namespaces of pods.
const NAMESPACES: &str = "/var/run/netns";

pub struct CniNetwork {
    paths: CniPaths,
    dir: PathBuf,
    namespaces: PathBuf,
    table: String,
    timeout: Duration,
    range: Mutex<Option<Cidr>>,
    checks_sources: AtomicBool,
    /// The links of running pods by sandbox; `None` until the records are read. The lock serializes
    /// changes of the filters, and is never held while a plug-in runs.
    links: tokio::sync::Mutex<Option<BTreeMap<String, PodLink>>>,
    /// The lock of each sandbox that is being attached or detached.
    sandbox_locks: Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>,
}

/// All that `DEL` needs.
#[derive(Serialize, Deserialize)]
struct AttachmentRecord {
    configuration: Configuration,
    plugin_dirs: Vec<PathBuf>,
    netns: PathBuf,
    /// The value of `CNI_ARGS`.
    arguments: String,
    capabilities: Capabilities,
    /// The result of the last plug-in; `None` until `ADD` has succeeded.
    result: Option<Value>,
    link: Option<PodLink>,
}

impl CniNetwork {
    /// Stores its records under `dir`, the agent's directory.
    #[must_use]
    pub fn new(paths: CniPaths, dir: &Path, agent: &str) -> Self {
        Self {
            paths,
            dir: dir.join(DIR),
            namespaces: NAMESPACES.into(),
            table: nft::table("rutter_cni", agent),
            timeout: CNI_PLUGIN_WAIT,
            range: Mutex::new(None),
            checks_sources: AtomicBool::new(true),
            links: tokio::sync::Mutex::default(),
            sandbox_locks: Mutex::default(),
        }
    }

    /// Mounts the network namespaces in another directory.
    #[must_use]
    pub fn with_namespaces(self, namespaces: PathBuf) -> Self {
        Self { namespaces, ..self }
    }

    /// Sets how long one plug-in may run.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Reads the first configuration of the directory, and checks that its plug-ins are installed.
    fn configuration(&self) -> Result<Configuration, CniError> {
        let none = || CniError::NoConfiguration { dir: self.paths.configurations.clone() };
        let file = self.paths.foreign_configuration()?.ok_or_else(none)?;
        let text = rt::input::read_text(&file).cannot_on("read", &file)?;
        let configuration = Configuration::parse(text.as_bytes())
            .map_err(|source| CniError::InvalidConfiguration { file, source })?;
        for plugin in &configuration.plugins {
            process::find(&plugin.program, &self.paths.plugins)?;
        }
        Ok(configuration)
    }

    /// Plug-ins must not run in parallel for one sandbox.
    async fn lock_sandbox(&self, id: &str) -> tokio::sync::OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.sandbox_locks.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(id).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(id.to_owned(), Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }

    async fn attach_pod(&self, id: &str, pod: &SandboxSpec) -> Result<Attachment, NetworkError> {
        let range = *self.range.lock();
        let range = range.ok_or(NetworkError::NoPodCidr)?;
        let configuration = self.configuration()?;
        let mut record = AttachmentRecord {
            capabilities: configuration.capabilities(pod, range)?,
            configuration,
            plugin_dirs: self.paths.plugins.clone(),
            netns: self.namespaces.join(format!("cni-{id}")),
            arguments: format!(
                "IgnoreUnknown=1;K8S_POD_NAMESPACE={};K8S_POD_NAME={};\
                 K8S_POD_INFRA_CONTAINER_ID={id};K8S_POD_UID={}",
                pod.namespace, pod.name, pod.uid
            ),
            result: None,
            link: None,
        };

        if let Some(address) = pod.address
            && record.configuration.declares("ips")
        {
            record.capabilities.insert("ips".into(), json!([address]));
            match self.add(id, pod, &mut record).await {
                Ok(attachment) => return Ok(attachment),
                Err(error) => tracing::info!(
                    pod = pod.name, %error, "a pod cannot have its last address; asking for any"
                ),
            }
            record.capabilities.remove("ips");
        }
        self.add(id, pod, &mut record).await
    }

    async fn add(
        &self,
        id: &str,
        pod: &SandboxSpec,
        record: &mut AttachmentRecord,
    ) -> Result<Attachment, NetworkError> {
        // Plug-ins refuse a second `ADD`, and a failed one may have left a link in the namespace.
        self.detach_pod(id).await?;
        let dir = self.dir.join(id);
        save(&dir, record).await?;
        std::fs::create_dir_all(&self.namespaces).cannot_on("create", &self.namespaces)?;
        crate::volume::mount::share(&self.namespaces)?;
        netns::make(&record.netns, pod.first_host_id).await?;
        filters::prepare_namespace(&record.netns).await?;

        let invocation = self.invocation("ADD", id, &dir, record);
        let mut result = None;
        for plugin in &record.configuration.plugins {
            let request =
                record.configuration.request(plugin, &record.capabilities, result.as_ref());
            result = Some(invocation.run(&plugin.program, &request).await?);
        }
        let network = record.configuration.name.clone();
        let ip = result.as_ref().and_then(pod_address).ok_or(CniError::NoAddress { network })?;
        record.link = filters::find_link(&record.netns, ip).await?;
        record.result = result;
        save(&dir, record).await?;

        if let Some(link) = &record.link {
            self.write_filters(Some((id, link))).await?;
            filters::route_loopback(link).await?;
        }
        Ok(Attachment { netns: record.netns.clone(), ips: vec![ip.to_string()] })
    }

    async fn detach_pod(&self, id: &str) -> Result<(), NetworkError> {
        let dir = self.dir.join(id);
        if let Some(mut record) = load(&dir)? {
            if let Err(error) = self.delete(id, &record).await {
                // A mistake in the saved configuration would block the pod for ever. The plug-ins
                // of another network know nothing of an attachment that has succeeded.
                let replaces = |current: &Configuration| {
                    *current != record.configuration
                        && (record.result.is_none() || current.name == record.configuration.name)
                };
                record.configuration = self.configuration().ok().filter(replaces).ok_or(error)?;
                record.plugin_dirs.clone_from(&self.paths.plugins);
                self.delete(id, &record).await?;
            }
            netns::remove(&record.netns);
        }
        if let Some(links) = &mut *self.links.lock().await {
            // Its rules stay until the next change: the kernel does not reuse the link's index.
            links.remove(id);
        }
        Ok(tree::remove(&dir).cannot_on("remove", &dir)?)
    }

    async fn delete(&self, id: &str, record: &AttachmentRecord) -> Result<(), CniError> {
        let AttachmentRecord { configuration, capabilities, result, .. } = record;
        let dir = self.dir.join(id);
        let invocation = self.invocation("DEL", id, &dir, record);
        for plugin in configuration.plugins.iter().rev() {
            let request = configuration.request(plugin, capabilities, result.as_ref());
            invocation.run(&plugin.program, &request).await?;
        }
        Ok(())
    }

    fn invocation<'a>(
        &self,
        command: &'static str,
        sandbox: &'a str,
        dir: &'a Path,
        record: &'a AttachmentRecord,
    ) -> Invocation<'a> {
        Invocation {
            command,
            sandbox,
            netns: Some(record.netns.as_path()).filter(|path| netns::is_namespace(path)),
            arguments: &record.arguments,
            plugin_dirs: &record.plugin_dirs,
            dir,
            timeout: self.timeout,
        }
    }

    fn saved_links(&self) -> Result<BTreeMap<String, PodLink>, SystemError> {
        let mut links = BTreeMap::new();
        for id in tree::names(&self.dir)? {
            // After a reboot, a saved index may belong to another link.
            let record = load(&self.dir.join(&id))?;
            let running = record.filter(|record| netns::is_namespace(&record.netns));
            links.extend(running.and_then(|record| Some((id, record.link?))));
        }
        Ok(links)
    }

    /// Writes the filters of all pods, including a new one.
    async fn write_filters(&self, new: Option<(&str, &PodLink)>) -> Result<(), NetworkError> {
        let mut known = self.links.lock().await;
        let links = match &mut *known {
            Some(links) => links,
            None => known.insert(self.saved_links()?),
        };
        links.extend(new.map(|(id, link)| (id.to_owned(), link.clone())));

        let hook = FrameHook::detect().await;
        if self.checks_sources.load(Ordering::Relaxed) {
            let checked: Vec<PodLink> = links.values().cloned().collect();
            let rules = filters::host_rules(&self.table, &checked)
                + &filters::bridge_rules(hook, &self.table, &checked);
            return nft::apply(&rules).await.map_err(NetworkError::SourceChecks);
        }
        nft::remove_or_warn(&hook.delete_table(&self.table)).await;
        Ok(nft::apply(&filters::host_rules(&self.table, &[])).await?)
    }

    /// Forgets the attachments whose `DEL` fails, because a purge often follows the end of the
    /// cluster on which a plug-in depends.
    async fn clear(&self) {
        for sandbox in tree::names_or_warn(&self.dir) {
            let progress = async {
                rt::sleep(CNI_PURGE_SILENT).await;
                let seconds_max = self.timeout.as_secs();
                tracing::info!(sandbox, seconds_max, "waiting for a CNI plug-in to release a pod");
                std::future::pending().await
            };
            if let Err(error) = rt::race(self.detach_pod(&sandbox), progress).await {
                tracing::warn!(sandbox, %error, "a CNI plug-in may keep the address of a pod");
                if let Ok(Some(record)) = load(&self.dir.join(&sandbox)) {
                    netns::remove(&record.netns);
                }
            }
        }
        // Nothing would retry these steps.
        nft::remove_or_warn(&filters::delete_host_table(&self.table)).await;
        nft::remove_or_warn(&FrameHook::detect().await.delete_table(&self.table)).await;
        tree::remove_or_warn(&self.dir);
    }
}

/// Writes a record that survives a power loss, as the plug-ins' own files may.
async fn save(dir: &Path, record: &AttachmentRecord) -> Result<(), SystemError> {
    let path = dir.join(RECORD_FILE);
    let text = serde_json::to_vec(record).cannot_on("write", &path)?;
    let dir = dir.to_owned();
    let written = rt::blocking("CNI record", move || {
        durable::create_directory(&dir)?;
        durable::write(&dir.join(RECORD_FILE), &text, Readers::All)
    });
    written.await.unwrap_or_else(|_| Err(ErrorKind::Interrupted.into())).cannot_on("write", &path)
}

fn load(dir: &Path) -> Result<Option<AttachmentRecord>, SystemError> {
    let path = dir.join(RECORD_FILE);
    match protocol::read_file(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some).cannot_on("read", &path),
    }
}

impl PodNetwork for CniNetwork {
    fn limits_bandwidth(&self) -> bool {
        self.configuration().is_ok_and(|configuration| configuration.declares("bandwidth"))
    }

    fn problem(&self) -> Option<String> {
        self.configuration().err().map(|error| format!("NetworkPluginNotReady: {error}"))
    }

    fn set_pod_cidr(&self, cidr: &str) -> Result<(), NetworkError> {
        *self.range.lock() = Some(Cidr::parse(cidr)?);
        Ok(())
    }

    fn attach<'a>(
        &'a self,
        id: &'a str,
        spec: &'a SandboxSpec,
    ) -> NetworkFuture<'a, Result<Attachment, NetworkError>> {
        Box::pin(async move {
            let _lock = self.lock_sandbox(id).await;
            self.attach_pod(id, spec).await
        })
    }

    fn detach<'a>(&'a self, id: &'a str) -> NetworkFuture<'a, Result<(), NetworkError>> {
        Box::pin(async move {
            let _lock = self.lock_sandbox(id).await;
            self.detach_pod(id).await
        })
    }

    fn set_source_checks(&self, enabled: bool) {
        self.checks_sources.store(enabled, Ordering::Relaxed);
    }

    fn restore(&self) -> NetworkFuture<'_, Result<(), NetworkError>> {
        Box::pin(self.write_filters(None))
    }

    fn purge(&self) -> NetworkFuture<'_, ()> {
        Box::pin(self.clear())
    }
}
