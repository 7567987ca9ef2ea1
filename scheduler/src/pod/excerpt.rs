//! Copies the scheduling fields out of a pod's canonical JSON without decoding it.
//!
//! A template is decoded from this copy alone, so it cannot depend on a field in which its pods
//! differ.
use super::resize::Allocation;
use api::typed::core_v1::PodSchedulingGroup;
use model::object::{Object, raw};
use serde_json::Value;

/// The parts of a pod's JSON that the scheduler reads.
#[derive(Default)]
pub(crate) struct Excerpt<'a> {
    /// The JSON of a pod that has only the fields of a template.
    pub(crate) template: Vec<u8>,
    /// The JSON of the node affinity. It is not part of the template, because each pod of a
    /// DaemonSet has its own.
    pub(crate) node_affinity: &'a [u8],
    pub(crate) group: &'a [u8],
    pub(crate) has_claims: bool,
    pub(crate) gated: bool,
    pub(crate) status: &'a [u8],
}

impl<'a> Excerpt<'a> {
    pub(crate) fn of(pod: &'a Object) -> Self {
        let mut excerpt = Self { template: Vec::with_capacity(1_024), ..Self::default() };
        excerpt.open(b"", b"{");
        excerpt.open(b"spec", b"{");
        for (name, value) in raw::fields(&pod.bytes) {
            match name {
                b"spec" => {
                    for (name, value) in raw::fields(value) {
                        excerpt.spec_field(name, value);
                    }
                }
                b"status" => excerpt.status = value,
                _ => {}
            }
        }
        excerpt.close(b'}');
        excerpt.metadata(pod);
        excerpt.close(b'}');
        if let Some(resized) =
            Allocation::of(pod).and_then(|allocation| allocation.apply(pod, &excerpt.template))
        {
            excerpt.template = resized;
        }
        excerpt
    }

    /// Copies one field of the spec into the template, keeps it beside the template, or ignores it
    /// if scheduling does not depend on it.
    fn spec_field(&mut self, name: &[u8], value: &'a [u8]) {
        match name {
            b"nodeSelector"
            | b"overhead"
            | b"preemptionPolicy"
            | b"priority"
            | b"resourceClaims"
            | b"resources"
            | b"schedulerName"
            | b"tolerations"
            | b"topologySpreadConstraints" => self.open(name, value),
            b"affinity" => {
                self.open(name, b"{");
                for (name, value) in raw::fields(value) {
                    if name == b"nodeAffinity" {
                        self.node_affinity = value
                    } else {
                        self.open(name, value)
                    }
                }
                self.close(b'}');
            }
            b"containers" | b"initContainers" | b"volumes" => {
                self.open(name, b"[");
                for item in raw::items(value) {
                    self.container_or_volume(item);
                }
                self.close(b']');
            }
            b"schedulingGates" => self.gated = raw::items(value).next().is_some(),
            b"schedulingGroup" => {
                self.group =
                    raw::get(value, &PodSchedulingGroup::FIELD.pod_group_name()).unwrap_or_default()
            }
            _ => {}
        }
    }

    /// Copies the scheduling fields of a container or a volume. Claims are only noted, because each
    /// pod of a StatefulSet has its own.
    fn container_or_volume(&mut self, item: &[u8]) {
        self.open(b"", b"{");
        for (name, value) in raw::fields(item) {
            match name {
                b"image" | b"ports" | b"resources" | b"restartPolicy" => self.open(name, value),
                b"awsElasticBlockStore" | b"gcePersistentDisk" | b"iscsi" | b"rbd" => {
                    self.open(name, value)
                }
                b"ephemeral" | b"persistentVolumeClaim" => self.has_claims = true,
                _ => {}
            }
        }
        self.close(b'}');
    }

    /// Copies the namespace, and the labels that `matchLabelKeys` or `mismatchLabelKeys` may name.
    fn metadata(&mut self, pod: &Object) {
        let spec =
            std::str::from_utf8(&self.template).ok().filter(|spec| spec.contains("matchLabelKeys"));
        let labels = spec.map(|spec| {
            let named = pod.facet.labels.iter().filter(|(key, _)| spec.contains(&**key));
            named.map(|(key, value)| (&**key, &**value)).collect::<Value>().to_string()
        });
        self.open(b"metadata", b"{");
        self.open(b"namespace", &serde_json::to_vec(&*pod.key.namespace).unwrap_or_default());
        if let Some(labels) = labels {
            self.open(b"labels", labels.as_bytes());
        }
        self.close(b'}');
    }

    /// Starts a field, or a list item if `name` is empty. `json` is its whole value or its opening
    /// bracket.
    fn open(&mut self, name: &[u8], json: &[u8]) {
        if !matches!(self.template.last(), None | Some(b'{' | b'[')) {
            self.template.push(b',');
        }
        if !name.is_empty() {
            self.template.push(b'"');
            self.template.extend_from_slice(name);
            self.template.extend_from_slice(b"\":");
        }
        self.template.extend_from_slice(json);
    }

    fn close(&mut self, bracket: u8) {
        self.template.push(bracket);
    }
}
