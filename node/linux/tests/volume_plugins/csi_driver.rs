//! A CSI driver with its registrar. It stages a tmpfs, and sees the kubelet directory at
//! `/var/lib/kubelet`, as a container does.
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use nix::mount::{MsFlags, mount, umount};
use node_linux::volume::csi::messages as csi;
use prost::Message;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use tokio::net::UnixListener;

pub(super) const NAME: &str = "csi.example.com";

#[derive(Clone)]
pub(super) struct CsiDriver {
    agent_dir: PathBuf,
    /// The last request of each method.
    requests: Arc<Mutex<BTreeMap<String, Bytes>>>,
}

impl CsiDriver {
    pub(super) fn start(agent_dir: &Path) -> Self {
        let driver = Self { agent_dir: agent_dir.to_owned(), requests: Arc::default() };
        for socket in ["kubelet/plugins/csi.sock", "kubelet/plugins_registry/example.sock"] {
            let listener = UnixListener::bind(agent_dir.join(socket)).expect("it listens");
            rt::spawn("CSI driver", driver.clone().serve(listener));
        }
        driver
    }

    pub(super) fn last<M: Message + Default>(&self, method: &str) -> M {
        let request = self.requests.lock().expect("no test has panicked")[method].clone();
        M::decode(request).expect("the request is valid")
    }

    async fn serve(self, listener: UnixListener) {
        while let Ok((stream, _)) = listener.accept().await {
            let driver = self.clone();
            let service = hyper::service::service_fn(move |request: Request<Incoming>| {
                let driver = driver.clone();
                async move {
                    let (head, body) = request.into_parts();
                    let method = head.uri.path().rsplit('/').next().unwrap_or_default();
                    let message = body.collect().await?.to_bytes().slice(5..);
                    driver
                        .requests
                        .lock()
                        .expect("no test has panicked")
                        .insert(method.into(), message);
                    let (answer, trailers) = driver.respond(method);
                    let body =
                        Full::new(answer).with_trailers(std::future::ready(Some(Ok(trailers))));
                    Ok::<_, hyper::Error>(Response::new(body))
                }
            });
            let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            rt::spawn("CSI call", server.serve_connection(TokioIo::new(stream), service));
        }
    }

    /// The body and the trailers of the response.
    fn respond(&self, method: &str) -> (Bytes, HeaderMap) {
        let answer = self.answer(method);
        let mut trailers = HeaderMap::new();
        if method == "NodeStageVolume" && self.agent_dir.join("lose").exists() {
            trailers.insert("grpc-status", 14.into());
            trailers.insert("grpc-message", "it does not answer".parse().expect("a value"));
            return (Bytes::new(), trailers);
        }
        trailers.insert("grpc-status", 0.into());
        let length = u32::try_from(answer.len()).expect("it is short").to_be_bytes();
        ([&[0], &length[..], &answer].concat().into(), trailers)
    }

    fn answer(&self, method: &str) -> Vec<u8> {
        let (none, real) = (None::<&str>, |path: &str| {
            self.agent_dir.join(path.strip_prefix("/var/lib/").expect("a path of a kubelet"))
        });
        match method {
            "GetInfo" => {
                let info = csi::PluginInfo {
                    r#type: "CSIPlugin".into(),
                    name: NAME.into(),
                    endpoint: "/var/lib/kubelet/plugins/csi.sock".into(),
                    supported_versions: vec!["1.0.0".into()],
                };
                return info.encode_to_vec();
            }
            "NodeGetInfo" => {
                let (node_id, accessible_topology) = ("id".into(), None);
                let info = csi::NodeGetInfoResponse {
                    node_id,
                    max_volumes_per_node: 3,
                    accessible_topology,
                };
                return info.encode_to_vec();
            }
            "NodeGetCapabilities" => {
                let all = (csi::STAGE_UNSTAGE_VOLUME..=csi::VOLUME_CONDITION).map(|value| {
                    csi::NodeServiceCapability { rpc: Some(csi::Enumerated { value }) }
                });
                return csi::NodeGetCapabilitiesResponse { capabilities: all.collect() }
                    .encode_to_vec();
            }
            "NodeGetVolumeStats" => {
                let message = "the disk is worn".into();
                let volume_condition = Some(csi::VolumeCondition { abnormal: true, message });
                return csi::NodeGetVolumeStatsResponse { volume_condition }.encode_to_vec();
            }
            "NodeStageVolume" => {
                let staging =
                    real(&self.last::<csi::NodeStageVolumeRequest>(method).staging_target_path);
                mount(Some("csi"), &staging, Some("tmpfs"), MsFlags::empty(), none)
                    .expect("staged");
            }
            "NodePublishVolume" => {
                let request: csi::NodePublishVolumeRequest = self.last(method);
                let (staging, target) =
                    (real(&request.staging_target_path), real(&request.target_path));
                std::fs::create_dir_all(&target).expect("a directory");
                mount(Some(&staging), &target, none, MsFlags::MS_BIND, none).expect("published");
            }
            "NodeUnpublishVolume" | "NodeUnstageVolume" => {
                // The path is not mounted after a reboot or a failed call.
                let _ = umount(&real(&self.last::<csi::PathRequest>(method).path));
            }
            _ => {}
        }
        Vec::new()
    }
}
