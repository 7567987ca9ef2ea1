//! An example CSI driver, whose volumes are directories. docs/guides/parts/storage.md shows
//! how to run it.
mod driver;
mod messages;

use std::future::ready;
use std::path::PathBuf;
use std::sync::Arc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [node, kubelet_dir, data_dir] = arguments.as_slice() else {
        eprintln!("usage: csi-driver NODE KUBELET_DIR DATA_DIR");
        std::process::exit(2);
    };
    let driver = driver::Driver {
        node: node.clone(),
        kubelet_dir: PathBuf::from(kubelet_dir),
        data_dir: PathBuf::from(data_dir),
    };

    let sockets = driver.sockets();
    let handler: grpc::Handler =
        Arc::new(move |path, request| Box::pin(ready(driver.answer(path, request))));
    for socket in &sockets {
        rt::spawn("gRPC server", grpc::serve(handler.clone(), grpc::socket::listen(socket)?));
    }
    tokio::signal::ctrl_c().await?;
    // The node unregisters a driver whose socket is removed.
    sockets.iter().try_for_each(std::fs::remove_file)
}
