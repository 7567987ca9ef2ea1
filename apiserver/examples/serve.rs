//! A standalone in-memory API server for trying clients by hand. Prints the path of its kubeconfig
//! and serves until killed.
#[path = "../tests/serve/mod.rs"]
mod serve;

#[tokio::main]
async fn main() {
    let https = serve::https(serve::standalone().await).await;
    println!("{}", https.kubeconfig.display());
    std::future::pending::<()>().await;
}
