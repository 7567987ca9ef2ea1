//! Issues the certificates of the simulated machines, and acts as the operator who rotates the CA.
use super::Harness;
use super::addresses::{CLIENTS, CLUSTER, name};
use super::api_client::{ApiClient, ApiRequest};
use super::certificate_files::MachineFiles;
use crate::faults::{FaultTarget as _, REPLACEMENT_OFFSET};
use crate::scenario::SessionKind;
use crate::world::clock::Nanos;
use crate::world::trace::Node;
use api::kinds::core::service_account::ROOT_CA;
use apiserver::authentication::agent::AgentCertificate;
use link::error::LinkError;
use link::peer::Peer;
use link::sessions::Sessions;
use node::agent::{NodeIdentity, Renewal};
use pki::authority::{Authority, CertificateSubject, Key, pins};
use pki::renewal::{is_signed_by, validity};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use store::view::View;

const OPERATOR: Node = Node(CLIENTS + 97);
const OPERATOR_PAUSE: Duration = Duration::from_millis(700);
/// The minimum time between two new join tokens for the agent of a deleted Node.
const REJOIN_INTERVAL: Nanos = 20_000_000_000;
/// Simulated agents get their first certificate without a token.
const JOIN: &str = "simulated@0";

type OpenedMember = (Option<Arc<Authority>>, Arc<dyn Sessions>);

impl Harness {
    pub(super) fn newest_authority(&self) -> Arc<Authority> {
        let files = self.certificates.lock();
        let newest = files.authorities.values().max_by_key(|authority| authority.lineage().step);
        newest.unwrap_or(&self.authority).clone()
    }

    /// Returns the CA with which a member starts, and its sessions. A new member gets the CA only
    /// by joining, as a real one does, because a restart takes the CA as proof of a completed join.
    pub(super) fn open_member(&self, member: Node, peer: &Peer) -> Result<OpenedMember, LinkError> {
        let sessions = self.sessions(member, peer, &self.info(member).link)?;
        let files = self.certificates.lock();
        let saved = files.authorities.get(&member).cloned();
        let has_rotated = files.rotations.0 > 0;
        drop(files);
        if !has_rotated {
            let first = (self.is_founder(member) == Some(true)).then(|| self.authority.clone());
            return Ok((saved.or(first), sessions));
        }

        let signing = saved.clone().unwrap_or_else(|| self.newest_authority());
        let subject = CertificateSubject::Member { name: name(member) };
        sessions.renew(&signing.issue(&subject, rt::wall())?)?;
        Ok((saved, sessions))
    }

    /// Saves the CA of a member that has joined.
    pub(super) fn keep_authority(&self, member: Node, authority: Arc<Authority>) {
        self.certificates.lock().authorities.entry(member).or_insert(authority);
    }

    /// Makes `sessions` use the agent's saved certificate, or a first one.
    pub(super) fn renewal(&self, agent: Node, sessions: &Arc<dyn Sessions>) -> Renewal {
        let node = self.node_name(agent);
        let saved = self.certificates.lock().identities.get(&agent).cloned();
        let identity = saved.filter(|saved| saved.node == node).unwrap_or_else(|| {
            self.first_identity(agent, node).expect("the simulated CA signs for every node")
        });
        self.certificates.lock().identities.insert(agent, identity.clone());
        sessions.renew(&identity.identity()).expect("a saved identity is usable");
        let files = Arc::new(MachineFiles(self.certificates.clone(), agent));
        Renewal::new(files, sessions.clone(), identity, None)
    }

    fn first_identity(&self, agent: Node, node: String) -> Result<NodeIdentity, LinkError> {
        let authority = self.newest_authority();
        let key = Key::generate_like(authority.key_pem())?;
        // The Node of a real cluster's backup stays with its join, until it is deleted.
        let has_rejoined = self.lock().rejoined_at.contains_key(&agent);
        let backup = if has_rejoined { None } else { self.scenario.from.as_ref() };
        let known = backup.and_then(|backup| backup.view().get("nodes", "", &node).cloned());
        let join = known.and_then(|known| AgentCertificate::for_node(&known).join);
        let binding = AgentCertificate { join: join.or(Some(JOIN.into())), ..Default::default() };

        let subject = CertificateSubject::NewNode { name: node.clone() };
        Ok(NodeIdentity {
            certificate: authority.sign_with(
                &subject,
                &binding.uris(),
                &key.public_pem,
                rt::wall(),
            )?,
            node,
            cluster: CLUSTER.into(),
            authority: authority.bundle_pem(),
            key: key.private_pem,
            members: Vec::new(),
            families: self.scenario.cluster_families(),
            runtime: String::new(),
            retired: Vec::new(),
        })
    }

    /// Restarts the agents of deleted Nodes, as if with a new join token. Only then do they
    /// register again.
    pub(super) fn rejoin_deleted_nodes(&self) {
        let Some(view) = self.view() else { return };
        self.admit_machines(&view);
        let now = self.world.time();
        for agent in self.hosts.keys().filter(|agent| self.needs_token(**agent, &view)) {
            let mut inner = self.lock();
            let soon = inner.rejoined_at.get(agent).is_some_and(|at| now < at + REJOIN_INTERVAL);
            if soon || !inner.running.contains_key(agent) {
                continue;
            }
            inner.rejoined_at.insert(*agent, now);
            drop(inner);
            self.kill(*agent, false);
            self.certificates.forget_identity(*agent);
            self.start(*agent);
        }
    }

    /// Gives a Node that the autoscaler or a client has created to its machine, as a join does.
    fn admit_machines(&self, view: &View) {
        for agent in self.hosts.keys().filter(|agent| self.lock().running.contains_key(agent)) {
            let name = self.node_name(*agent);
            let node = view.get("nodes", "", &name);
            if node.is_none_or(|node| AgentCertificate::for_node(node).join.is_some()) {
                continue;
            }
            let mut members =
                self.members().into_iter().filter_map(|at| Some((at, self.member(at)?)));
            if let Some((at, member)) = members.find(|(_, member)| member.leading().is_some()) {
                self.world.spawn_on(at, "join", async move {
                    // The next round repeats a failed attempt.
                    let _ = control::nodes::admit_machine(&member, &name, JOIN).await;
                });
            }
        }
    }

    /// Returns whether the agent must join again, because its Node is deleted or is not the one
    /// that its certificate names.
    fn needs_token(&self, agent: Node, view: &View) -> bool {
        let Some(node) = view.get("nodes", "", &self.node_name(agent)) else { return true };
        if self.lock().recovery.begun.is_none() {
            return false;
        }
        let files = self.certificates.lock();
        let saved = files.identities.get(&agent).map(|identity| identity.certificate.as_bytes());
        let der = saved.and_then(|pem| CertificateDer::from_pem_slice(pem).ok());
        let Some(certificate) = der.and_then(|der| AgentCertificate::read(&der)) else {
            return false;
        };
        // A recovery can bring back an earlier Node of this name.
        certificate.uid.is_some_and(|uid| uid != node.uid.to_string())
    }

    /// Returns whether a rotation has begun, and has not ended on all members.
    pub(super) fn is_rotating(&self) -> bool {
        let step = self.newest_authority().lineage().step;
        let files = self.certificates.lock();
        files.rotations.0 > files.rotations.1
            || files.authorities.values().any(|own| own.lineage().step != step)
    }

    /// Returns whether the run can go on from a log that ends with `view`, and from `authority`.
    pub(super) fn may_continue_with(&self, authority: &Authority, view: &View) -> bool {
        let record =
            view.cluster_object("authority").map(|object| object.value()).unwrap_or_default();
        let pem = authority.certificate_pem();
        let fits = record["certificate"].as_str().unwrap_or(self.authority.certificate_pem())
            == pem
            && record["lineage"]["step"].as_u64().unwrap_or(0) == authority.lineage().step;
        // Only QUIC refuses the nodes of a lost authority.
        let is_noticed = self.scenario.sessions == SessionKind::Quic
            || pem == self.newest_authority().certificate_pem();
        fits && is_noticed && authority.previous().is_none()
    }

    /// Follows the remedy for nodes whose CA a recovery has lost, but only if the leader names it.
    pub(super) fn readmit_nodes_of_lost_authority(&self) {
        let newest = self.newest_authority();
        let is_lost = |identity: &NodeIdentity| {
            identity.authority != newest.bundle_pem()
                && !pins(&identity.authority).iter().all(|pin| newest.knows(pin))
        };
        let files = self.certificates.lock();
        let lost = files.identities.iter().filter(|(_, identity)| is_lost(identity));
        let agents: Vec<Node> = lost.map(|(agent, _)| *agent).collect();
        drop(files);

        if newest.previous().is_some() {
            for agent in agents {
                self.kill(agent, false);
                self.certificates.forget_identity(agent);
                self.start(agent);
            }
        } else if !agents.is_empty()
            && let Some(leader) = self.leader()
        {
            let problems = leader.monitor().report().problems;
            if problems.iter().any(|problem| problem.remedy.contains("`rutter authority rotate`")) {
                self.begin_rotation();
            }
        }
    }

    /// Rotates the CA as an operator does, who repeats each command until it succeeds.
    pub(super) fn begin_rotation(&self) {
        if self.is_recovering() {
            return;
        }
        {
            let rotations = &mut self.certificates.lock().rotations;
            if rotations.0 > rotations.1 {
                return;
            }
            rotations.0 += 1;
        }
        let harness = self.clone();
        self.world.spawn_on(OPERATOR, "rotation", async move {
            let mut client = harness.api_client(OPERATOR);
            let before = harness.newest_authority().lineage().step;
            while harness.newest_authority().lineage().step < before + 2 {
                harness.advance_rotation(&mut client, before).await;
                rt::sleep(OPERATOR_PAUSE).await;
            }
            harness.certificates.lock().rotations.1 += 1;
            *harness.lock().outcomes.entry("rotations finished").or_insert(0) += 1;
        });
    }

    /// Sends the operator's next command of a rotation that began at the step `before`. It forces
    /// the end only if nothing but a lost member lacks the new CA.
    async fn advance_rotation(&self, client: &mut ApiClient, before: u64) {
        // A lost member whose replacement has not joined.
        let lost = {
            let inner = self.lock();
            let is_missing =
                |lost: &Node| !inner.entered.contains(&Node(lost.0 + REPLACEMENT_OFFSET));
            inner.lost.map(|(lost, _)| lost).filter(is_missing)
        };
        if self.newest_authority().lineage().step == before {
            if lost.is_none() {
                call(client, "POST", "authority/rotate", Value::Null).await;
            }
            return;
        }
        let Some(status) = call(client, "GET", "authority", Value::Null).await else { return };
        let force = lost.is_some_and(|lost| status["lackingMembers"] == json!([name(lost)]))
            && status["lackingNodes"] == json!([]);
        call(client, "POST", "authority/finish", json!({"force": force})).await;
    }

    /// Checks that every rotation has ended, and that all machines and namespaces have only the
    /// newest CA. After a long power-off, each node must have renewed its certificate.
    pub(crate) fn check_certificates(&self, view: &View) -> Result<(), String> {
        let newest = self.newest_authority();
        let members = self.members();

        // In every run, each member must have recorded its key in the log.
        let record =
            view.cluster_object("authority").map(|object| object.value()).unwrap_or_default();
        let lacks_key =
            |member: &&Node| record["members"][self.member_id(**member).to_string()].is_null();
        if let Some(member) = members.iter().find(lacks_key) {
            return Err(format!("member {} has not recorded its key", name(*member)));
        }

        let nodes: Vec<String> = self.existing_hosts().map(|(name, _)| name).collect();
        let files = self.certificates.lock();

        // `rotations` counts those that have begun and those that have ended. Without a rotation or
        // an expiry, the first certificates are still right, and nothing more needs a check.
        if files.rotations.0 > files.rotations.1 {
            return Err(format!("a rotation is at step {}", newest.lineage().step));
        }
        if files.rotations.0 == 0 && !files.have_expired {
            return Ok(());
        }

        let pem = newest.certificate_pem();
        // A certificate from a time when all clocks were wrong is renewed only ten minutes later.
        let must_renew = files.have_expired
            && self.scenario.plan.iter().all(|step| step.fault.name != "wrong-clocks");
        for member in members {
            if files.authorities.get(&member).is_none_or(|own| own.bundle_pem() != pem) {
                return Err(format!("member {} trusts another authority", name(member)));
            }
        }
        for identity in files.identities.values().filter(|identity| nodes.contains(&identity.node))
        {
            let valid = validity(&identity.certificate);
            if identity.authority != pem || !is_signed_by(&identity.certificate, pem) {
                return Err(format!("node {} trusts another authority", identity.node));
            }
            if must_renew && valid.is_none_or(|valid| valid.ends <= rt::wall()) {
                return Err(format!("node {} has not renewed its certificate", identity.node));
            }
        }

        // Pods get the CA from a ConfigMap in their namespace, so those must follow a rotation too.
        let mut maps = view.list("configmaps", None).filter(|map| &*map.key.name == ROOT_CA);
        match maps.find(|map| map.value()["data"]["ca.crt"] != pem) {
            Some(map) if files.rotations.0 > 0 => Err(format!("{} has another authority", map.key)),
            _ => Ok(()),
        }
    }
}

/// Returns the answer if the call succeeds. Otherwise the next call goes to another member.
async fn call(client: &mut ApiClient, method: &str, verb: &str, body: Value) -> Option<Value> {
    let method = method.into();
    let path = format!("/rutter/v1/{verb}");
    let content_type = "application/json".into();
    let request = ApiRequest { method, path, content_type, body, ..ApiRequest::default() };
    match client.bytes(&request).await {
        Some((200 | 201, answer)) => serde_json::from_slice(&answer).ok(),
        _ => {
            client.turn();
            None
        }
    }
}
