//! A taint that the pod does not tolerate keeps it away (`NoSchedule`, `NoExecute`).
use crate::cluster::NodeInfo;
use crate::pod::PodInfo;
use crate::spec::list;
use api::injected_bugs::{Bug, injected};
use api::scheduling::{UNSCHEDULABLE, tolerated};

pub(super) fn refusal(pod: &PodInfo, node: &NodeInfo) -> Option<String> {
    let tolerations = list(pod.spec(), "tolerations");
    let blind = |key: &str| injected(Bug::SchedulesOnCordoned) && key == UNSCHEDULABLE;
    let hard = node.taints.iter().filter(|taint| matches!(&*taint.effect, "NoSchedule" | "NoExecute"));
    let mut hard = hard.filter(|taint| !blind(&taint.key));
    let taint = hard.find(|taint| !tolerated(tolerations, taint))?;
    Some(format!("node(s) had untolerated taint {{{}: {}}}", taint.key, taint.value))
}
