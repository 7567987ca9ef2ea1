//! Runs the example CSI driver in the test's process, records its requests, and loses its replies.
#[path = "../../../../docs/examples/csi/driver.rs"]
mod driver;
#[path = "../../../../docs/examples/csi/messages.rs"]
mod messages;

use bytes::Bytes;
use driver::Driver;
pub(super) use driver::{NAME, VOLUMES_MAX};
use grpc::{Message, Status};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(super) struct CsiDriver {
    driver: Driver,
    /// While this file exists, staging reports a failure.
    lose: PathBuf,
    /// The last request of each method.
    requests: Mutex<BTreeMap<String, Bytes>>,
}

impl CsiDriver {
    pub(super) fn start(agent_dir: &Path) -> Arc<Self> {
        let driver = Driver {
            node: "n1".into(),
            kubelet_dir: agent_dir.join("kubelet"),
            data_dir: agent_dir.join("data"),
        };
        let sockets = driver.sockets();
        let lose = agent_dir.join("lose");
        let started = Arc::new(Self { driver, lose, requests: Mutex::default() });
        let server = started.clone();
        let handler: grpc::Handler = Arc::new(move |path, request| {
            let method = path.rsplit('/').next().unwrap_or_default();
            Box::pin(std::future::ready(server.answer(method, request)))
        });
        for socket in &sockets {
            let listener = grpc::socket::listen(socket).expect("it listens");
            rt::spawn("gRPC server", grpc::serve(handler.clone(), listener));
        }
        started
    }

    /// Does the work of a provisioner.
    pub(super) fn create(&self, name: &str) {
        let mount = Some(messages::MountVolume::default());
        let request = messages::CreateVolumeRequest {
            name: name.into(),
            capacity_range: None,
            volume_capabilities: vec![messages::VolumeCapability { mount, ..Default::default() }],
        };
        self.answer("CreateVolume", request.encode_to_vec().into()).expect("it is created");
    }

    pub(super) fn last<M: Message + Default>(&self, method: &str) -> M {
        let request = self.requests.lock()[method].clone();
        M::decode(request).expect("the request is valid")
    }

    fn answer(&self, method: &str, request: Bytes) -> Result<Vec<u8>, Status> {
        self.requests.lock().insert(method.into(), request.clone());
        let answer = self.driver.answer(method, request);
        if method == "NodeStageVolume" && self.lose.exists() {
            return Err(Status::unavailable("it does not answer"));
        }
        answer
    }
}
