//! Asks a runtime for its cgroup driver (KEP-4033). The cgroups of pods must use the same driver.
//!
//! The call is `RuntimeConfig`. containerd 1 lacks it, so there the node reads `SystemdCgroup` of
//! the default handler. Debian's containerd is such a version, so only a mock answers the call in
//! tests.
use super::client::CriClient;
use super::messages as cri;
use crate::runtime::cgroup::{Driver, slice};
use node::runtime::RuntimeError;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// Returns the driver. `status` is the runtime's verbose status.
///
/// # Errors
/// `Config` if the driver is systemd, and systemd does not answer.
pub(super) async fn detect(
    client: &CriClient,
    status: &cri::StatusResponse,
) -> Result<Driver, RuntimeError> {
    let driver = ask(client, status).await?;
    if driver == Driver::Systemd
        && let Err(error) = blocking(slice::check_systemd).await?
    {
        return Err(RuntimeError::Config(format!(
            "the runtime uses the systemd cgroup driver, but systemd does not answer ({error}): \
             run the node on a machine with systemd and D-Bus, or set SystemdCgroup = false in \
             containerd's config.toml (CRI-O: cgroup_manager = \"cgroupfs\")"
        )));
    }
    Ok(driver)
}

/// Runs work that may wait for systemd.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, RuntimeError> {
    let done = rt::blocking("cgroups", work).await;
    done.map_err(|_| RuntimeError::Failed("the task that changes cgroups was aborted".into()))
}

async fn ask(client: &CriClient, status: &cri::StatusResponse) -> Result<Driver, RuntimeError> {
    let response: Option<cri::RuntimeConfigResponse> =
        client.call_if_implemented(method!("RuntimeConfig"), cri::Empty {}).await?;
    Ok(match response.and_then(|response| response.linux) {
        Some(linux) if linux.cgroup_driver == cri::DRIVER_SYSTEMD => Driver::Systemd,
        Some(_) => Driver::Cgroupfs,
        // Without either answer the driver is cgroupfs, which is also the default of a kubelet.
        None => status.info.get("config").map_or(Driver::Cgroupfs, |text| of_containerd(text)),
    })
}

/// containerd has `RuntimeConfig` only from version 2.0 on, but each version reports its settings.
fn of_containerd(config: &str) -> Driver {
    // Another runtime may put any text here, which then names no driver.
    let CriSettings { containerd } = serde_json::from_str(config).unwrap_or_default();
    let handler = containerd.runtimes.get(&containerd.default_runtime_name);
    let options = handler.and_then(|handler| handler.options.as_ref());
    // containerd's parser of TOML also accepts the key in other cases.
    let is_systemd = options.into_iter().flatten().any(|(key, value)| {
        key.eq_ignore_ascii_case("SystemdCgroup") && value.as_bool() == Some(true)
    });
    if is_systemd { Driver::Systemd } else { Driver::Cgroupfs }
}

/// The settings of containerd's CRI plug-in.
#[derive(Default, Deserialize)]
struct CriSettings {
    containerd: Handlers,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Handlers {
    default_runtime_name: String,
    runtimes: BTreeMap<String, HandlerSettings>,
}

#[derive(Deserialize)]
struct HandlerSettings {
    options: Option<BTreeMap<String, Value>>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use grpc::Status;
    use serde_json::json;
    use std::sync::Arc;

    #[tokio::test]
    async fn the_answer_to_runtime_config_gives_the_driver() {
        // The bytes follow CRI's api.proto, in which SYSTEMD is 0 and so is not encoded.
        for (answer, expected) in [
            (Ok(vec![0x0a, 0]), Some(Driver::Systemd)),
            (Ok(vec![0x0a, 2, 0x08, 1]), Some(Driver::Cgroupfs)),
            (Ok(vec![]), Some(Driver::Cgroupfs)),
            (Err(Status::unimplemented("")), Some(Driver::Cgroupfs)),
            (Err(Status::unavailable("")), None),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let socket = dir.path().join("socket");
            let listener = tokio::net::UnixListener::bind(&socket).expect("listens");
            let handler: grpc::Handler =
                Arc::new(move |_, _| Box::pin(std::future::ready(answer.clone())));
            rt::spawn("runtime", grpc::serve(handler, listener));

            let driver = ask(&CriClient::open(&socket), &cri::StatusResponse::default()).await;
            assert_eq!(driver.ok(), expected);
        }
    }

    #[test]
    fn the_default_handler_of_containerd_gives_the_driver() {
        let runtimes = json!({
            "on": {"options": {"SystemdCgroup": true}},
            "off": {"options": {"SystemdCgroup": false}},
            "plain": {"options": null},
        });
        for (name, driver) in
            [("on", Driver::Systemd), ("off", Driver::Cgroupfs), ("plain", Driver::Cgroupfs)]
        {
            let config = json!({"containerd": {"defaultRuntimeName": name, "runtimes": runtimes}});
            assert_eq!(of_containerd(&config.to_string()), driver, "{name}");
        }
        assert_eq!(of_containerd("no JSON"), Driver::Cgroupfs);
    }
}
