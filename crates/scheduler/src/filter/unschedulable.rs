//! A cordoned node takes no pods, but for those that tolerate it.
use crate::cluster::NodeInfo;
use crate::pod::PodInfo;
use crate::spec::list;
use api::injected_bugs::{Bug, injected};
use api::scheduling::{Taint, UNSCHEDULABLE, tolerated};

pub(super) fn refusal(pod: &PodInfo, node: &NodeInfo) -> Option<String> {
    let cordon = || Taint { key: UNSCHEDULABLE.into(), value: String::new(), effect: "NoSchedule".into() };
    let refused = node.unschedulable
        && !injected(Bug::SchedulesOnCordoned)
        && !tolerated(list(pod.spec(), "tolerations"), &cordon());
    refused.then(|| "node(s) were unschedulable".into())
}
