//! Finds the server to benchmark and its processes. For a Rutter cluster this is the leader,
//! bypassing any load balancer.
use cli::client::ApiClient;
use cli::failure::Failure;
use cli::kubeconfig::{self, Kubeconfig, KubeconfigFiles};
use cli::operator;

pub(crate) struct BenchServer {
    /// A client for the kubeconfig's user.
    pub(crate) target: ApiClient,
    config: Kubeconfig,
    /// Empty for servers other than Rutter, unless `--pids` is given.
    pub(crate) pids: Vec<u32>,
}

pub(crate) async fn find_server(
    files: &KubeconfigFiles,
    pids: &[u32],
) -> Result<BenchServer, Failure> {
    let mut config = kubeconfig::log_in(files)?;
    let target = ApiClient::new(&config)?;
    let known = BenchServer { target: target.clone(), config: config.clone(), pids: pids.to_vec() };
    // Other servers do not have this path. If the server is unreachable, the benchmark reports that
    // later.
    let Ok(status) = operator::status(&target).await else { return Ok(known) };
    let pids = if pids.is_empty() {
        status.members.iter().filter_map(|member| member.pid).collect()
    } else {
        pids.to_vec()
    };
    let leader = status.members.iter().find(|member| member.role == "leader");
    if let Some(leader) = leader {
        config.server = format!("https://{}", leader.api);
        let direct = ApiClient::new(&config)?;
        if direct.connect().await.is_ok() {
            return Ok(BenchServer { target: direct, config, pids });
        }
    }
    Ok(BenchServer { pids, ..known })
}

impl BenchServer {
    /// A client for the same server that authenticates with `token`.
    pub(crate) fn with_token(&self, token: String) -> Result<ApiClient, Failure> {
        ApiClient::new(&self.config.clone().with_token(token))
    }
}
