//! The objects with which a test cluster starts, from the end of another log or of a recording.
//!
//! Unlike a fork, such a cluster may call webhooks, because its test may register some. So the
//! objects that name the servers of the original are left out instead.
use crate::error::ControlError;
use crate::recovery::fork::{divide, reseal_secrets};
use crate::recovery::secret_keys::SecretKeys;
use crate::submit::{Actor, submit};
use api::cluster_network::{ClusterNetwork, NetworkChoice};
use api::kinds::apiextensions::custom_resource_definition::outline;
use api::kinds::core::service::cluster_ips::{DEFAULT_NAME, ranges_of};
use api::pod_range::Cidrs;
use api::typed::coordination_v1::Lease;
use api::typed::networking_v1::ServiceCIDR;
use apiserver::encryption::key::EncryptionKey;
use consensus::Member;
use controllers::framework::writes::remove;
use debugger::forecast::external::{self, Role};
use model::command::{Change, Condition, Outcome, Write};
use model::ip_family::IpFamily;
use model::object::{Identity, Object};
use std::assert_matches;
use store::view::View;

/// The resources that are not copied. The holder of a Lease no longer runs, and would delay the
/// next one.
const LEFT_OUT: [&str; 3] =
    [model::cluster::RESOURCE, api::container_logs::RESOURCE, Lease::RESOURCE];

/// The state of another cluster. Any number of test clusters can start from it.
pub struct TestOrigin {
    /// The objects as the other cluster has them.
    pub view: View,
    /// The keys of its Secrets. A Secret without its key loses its values.
    pub keys: SecretKeys,
}

impl TestOrigin {
    /// Returns a sentence for each server that is not called, and for all that a recording lacks.
    #[must_use]
    pub fn omissions(&self) -> Vec<String> {
        let servers = external::servers(&self.view).into_iter().map(|(_, server)| server);
        let servers = servers.filter(|server| server.role != Role::Cloud);
        let mut sentences = Vec::from_iter(servers.map(|server| format!("Skipping {server}.")));
        if let Some(recording) = self.view.recording() {
            sentences.extend(recording.warnings(None));
        }
        let secrets = self.view.list(api::typed::core_v1::Secret::RESOURCE, None);
        let lost = secrets.filter(|secret| self.keys.keys.open(secret).is_err()).count();
        if lost > 0 {
            sentences
                .push(format!("Secrets that are empty, because their key is missing: {lost}."));
        }
        sentences
    }

    /// Returns the ranges in which the copied Services have their addresses.
    pub(super) fn network(&self) -> NetworkChoice {
        if self.view.cluster_object(model::recording::NAME).is_none() {
            return ClusterNetwork::read(&self.view).choice();
        }
        let cidr = self.view.get(ServiceCIDR::RESOURCE, "", DEFAULT_NAME).map(|cidr| cidr.value());
        // A recording does not know the pod ranges, and only IPv4 has a default one.
        let ranges = cidr.map(|cidr| ranges_of(ServiceCIDR::new(&cidr))).unwrap_or_default();
        let services =
            ranges.into_iter().find(|range| range.family() == IpFamily::Ipv4).map(Cidrs::from);
        let choice = NetworkChoice { services, ..NetworkChoice::default() };
        // A hollow pod needs no route, so the default ranges do no harm if these overlap.
        if choice.for_new_cluster().is_ok() { choice } else { NetworkChoice::default() }
    }

    /// Writes the objects into a new cluster, with their uids. `key` seals its Secrets.
    pub(super) async fn copy_to(
        &self,
        member: &Member,
        key: &EncryptionKey,
    ) -> Result<(), ControlError> {
        let (mut changes, _) = reseal_secrets(&self.view, &self.keys.keys, key);
        for (object, server) in external::servers(&self.view) {
            match server.role {
                Role::Cloud => {}
                Role::ConversionWebhook => changes.push(without_conversion(object)?),
                _ => changes.push(remove(object)),
            }
        }
        // The new cluster publishes its own authority.
        changes.extend(
            self.view
                .get_key(&apiserver::bootstrap::cluster_authority())
                .map(|authority| remove(authority)),
        );
        let view = store::apply::preview(&self.view, changes);

        let objects = view.all().filter(|object| !LEFT_OUT.contains(&&*object.key.resource));
        let creation = |object: &Object| {
            let change = Change::Put(object.body());
            let write = Write { key: object.key.clone(), condition: Condition::Absent, change };
            write.identified(Identity::new(object.uid, object.created))
        };
        let by = Actor { actor: reconciler::MEMBER_ACTOR, agent: "copy" };
        for part in divide(objects.map(|object| creation(object)).collect()) {
            let outcome = submit(member, by, member.view().revision(), part).await;
            let outcome = outcome.map_err(|error| ControlError::Log(error.into()))?;
            assert_matches!(outcome, Outcome::Done { .. }, "the new cluster has no objects");
        }
        Ok(())
    }
}

/// Returns the write after which a definition converts by changing only the `apiVersion`.
fn without_conversion(definition: &Object) -> Result<Write, ControlError> {
    let mut value = definition.value();
    outline::remove_conversion_webhook(&mut value);
    api::writes::update(definition, &value).map_err(|error| ControlError::Log(error.into()))
}
