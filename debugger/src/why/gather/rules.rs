//! Examines the state of an object, and descends to the object that it waits for.
//!
//! A rule reads only the view, so it also judges a copy of the cluster. It states its findings, and
//! returns the objects on which its object depends.
//!
//! The descent leads from an Ingress to its Service, the workload, a failing pod, and that pod's
//! claim or node. A workload also has a problem if a webhook refuses its pods, or if nodes keep
//! evicting them.
mod api_service;
mod claim;
mod conditions;
mod connection;
mod deletion;
mod node;
mod pod;
mod routing;
mod workload;

use crate::limits::{WHY_BRANCHES_MAX, WHY_DEPTH_MAX};
use crate::why::gather::diagnosis::{Diagnosis, Relation};
use crate::why::gather::finding::ObjectState;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::problem::Problem;
use api::typed::apiregistration_v1::APIService;
use api::typed::apps_v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use api::typed::autoscaling_v2::HorizontalPodAutoscaler;
use api::typed::batch_v1::{CronJob, Job};
use api::typed::core_v1::{Node, PersistentVolumeClaim, Pod, ReplicationController, Service};
use api::typed::networking_v1::Ingress;
use model::object::Object;
use model::object::key::Key;
use std::sync::Arc;

pub(crate) use connection::{Connection, backends, isolating_policies};

/// A question that can be asked of any view.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Check {
    Object(Key),
    Connection(Connection),
}

impl Check {
    /// `None` if the object or the client does not exist.
    pub(crate) fn diagnose<'a>(&self, log: LogReader<'a>) -> Option<Diagnosis<'a>> {
        match self {
            Self::Object(key) => Some(diagnose(log, &log.get(key)?)),
            Self::Connection(wanted) => {
                Some(diagnose_connection(log, &log.get(&wanted.client)?, wanted))
            }
        }
    }

    /// The Service that a connection leads to.
    pub(crate) fn service(&self) -> Option<&Key> {
        let Self::Connection(Connection { service, .. }) = self else { return None };
        service.as_ref()
    }
}

pub(crate) fn diagnose<'a>(log: LogReader<'a>, object: &Arc<Object>) -> Diagnosis<'a> {
    descend(log, object, &mut Vec::new())
}

/// Examines the last state of a deleted pod.
pub(crate) fn add_last_state(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) {
    if &*object.key.resource == Pod::RESOURCE {
        pod::report_disruption(diagnosis, object);
    }
}

fn diagnose_connection<'a>(
    log: LogReader<'a>,
    client: &Arc<Object>,
    wanted: &Connection,
) -> Diagnosis<'a> {
    let mut diagnosis = Diagnosis::new(log);
    diagnosis.relate(client.key.clone(), Relation::Own);
    let Some(key) = &wanted.service else {
        diagnosis.relate(api::parts::key(), Relation::Used);
        let parts = log.get(&api::parts::key());
        let servers = Key::new(Service::RESOURCE, "kube-system", "kube-dns");
        if api::parts::Part::Dns.choice(parts.as_ref()) == api::parts::Choice::Off
            && backends(log, &servers).is_empty()
        {
            diagnosis.report(&servers, Problem::Connection, ObjectState::NoNameServer);
        }
        connection::examine_lookup(&mut diagnosis, client);
        return diagnosis;
    };
    let Some(service) = diagnosis.require(key.clone(), Problem::Routing) else { return diagnosis };

    let own = diagnose(log, &service);
    diagnosis.add_relations(&own);
    // One failing pod does not break a Service that has another.
    let mut ready = backends(log, key);
    ready.retain(|pod| own.failing_pod() != Some(pod));
    match (ready.iter().max_by_key(|pod| pod.created), own.problem) {
        (None, Some(_)) | (_, Some(Problem::Routing)) => diagnosis.continue_with(own),
        (Some(backend), _) => {
            connection::examine(&mut diagnosis, client, (&service, wanted.port), backend)
        }
        (None, None) => {}
    }
    diagnosis
}

/// `above` has the objects that wait for this one.
fn descend<'a>(log: LogReader<'a>, object: &Arc<Object>, above: &mut Vec<Key>) -> Diagnosis<'a> {
    let mut diagnosis = Diagnosis::new(log);
    diagnosis.path.push(object.clone());
    for owned in log.with_owners(object) {
        diagnosis.relate(owned.key.clone(), Relation::Own);
        workload::relate_autoscalers(&mut diagnosis, &owned.key);
    }
    let mut needed = examine(&mut diagnosis, object);

    above.push(object.key.clone());
    needed.retain(|next| !above.contains(&next.key));
    for next in needed.iter().take(WHY_BRANCHES_MAX) {
        if above.len() >= WHY_DEPTH_MAX || log.is_exhausted() {
            break;
        }
        let branch = descend(log, next, above);
        if branch.problem.is_some() {
            diagnosis.continue_with(branch);
            break;
        }
        diagnosis.add_relations(&branch);
    }
    above.pop();
    diagnosis
}

fn examine(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) -> Vec<Arc<Object>> {
    if object.facet.deleting.is_some() {
        add_last_state(diagnosis, object);
        return deletion::examine(diagnosis, object);
    }
    let rule = match &*object.key.resource {
        Pod::RESOURCE => pod::examine,
        Deployment::RESOURCE
        | ReplicaSet::RESOURCE
        | ReplicationController::RESOURCE
        | StatefulSet::RESOURCE
        | DaemonSet::RESOURCE => workload::examine,
        Job::RESOURCE => workload::examine_job,
        CronJob::RESOURCE => workload::examine_cron_job,
        HorizontalPodAutoscaler::RESOURCE => workload::examine_autoscaler,
        Service::RESOURCE => routing::examine_service,
        Ingress::RESOURCE => routing::examine_ingress,
        PersistentVolumeClaim::RESOURCE => claim::examine,
        Node::RESOURCE => node::examine,
        APIService::RESOURCE => api_service::examine,
        _ => conditions::examine,
    };
    rule(diagnosis, object)
}
