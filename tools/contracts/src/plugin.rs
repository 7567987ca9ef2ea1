//! The contract of `VolumePlugin`, together with the records of `PluginVolumes`. It runs on the CSI
//! client, on flex and NFS, and on the simulated plug-in.
use crate::volume::pod;
use node::volume::plugin::{AttachedStorage, VolumeRequest};
use node::volume::plugin_volumes::PluginVolumes;
use serde_json::{Value, json};
use std::path::Path;

/// A machine with a plug-in.
pub trait PluginHost {
    /// Returns new plug-ins, as after a restart of the agent.
    async fn open(&self) -> PluginVolumes;
    fn is_published(&self, target: &Path) -> bool;
    /// The number of staged volumes; `None` if the plug-in does not stage.
    fn staged(&self) -> Option<usize>;
    /// Makes calls report a failure after they have taken effect, or work again.
    fn lose_replies(&self, lose: bool);
    /// Ends all mounts, and changes the boot id.
    fn reboot(&self);
}

/// A request of the pod `uid` for the attached volume `name`.
pub fn request(name: &str, spec: &Value, uid: &str) -> VolumeRequest {
    VolumeRequest {
        volume: json!({"metadata": {"name": name}, "spec": spec}),
        pod: pod(uid).into(),
        attachment: Some(AttachedStorage {
            unique_name: name.into(),
            ..AttachedStorage::default()
        }),
        ..VolumeRequest::default()
    }
}

/// Takes the volumes `a` and `b` through their life. Every call goes to a new agent.
pub async fn check(host: &impl PluginHost, spec_of: impl Fn(&str) -> Value) {
    let publish =
        async |name, uid| host.open().await.publish(&request(name, &spec_of(name), uid)).await;
    let unpublish = async |uid| host.open().await.unpublish(uid).await;
    let assert_in_use = async |names: &[&str]| {
        assert_eq!(Vec::from_iter(host.open().await.in_use()), names);
        assert!(host.staged().is_none_or(|count| count == names.len()), "{:?}", host.staged());
    };

    let first = publish("a", "first").await.expect("it is published");
    assert_eq!(publish("a", "first").await.expect("publishing is idempotent"), first);
    let second = publish("a", "second").await.expect("pods share a volume");
    assert!(first != second && host.is_published(&first) && host.is_published(&second));
    assert_in_use(&["a"]).await;
    for uid in ["first", "first", "unknown"] {
        unpublish(uid).await.expect("unpublishing is idempotent");
    }
    assert!(!host.is_published(&first) && host.is_published(&second));
    assert_in_use(&["a"]).await;

    host.lose_replies(true);
    publish("a", "second").await.expect("a running pod's volume needs no call");
    let error = publish("b", "third").await.expect_err("the reply is lost").to_string();
    assert!(error.contains("does not answer"), "the plug-in's message is missing: {error}");
    assert_in_use(&["a", "b"]).await;
    host.lose_replies(false);
    unpublish("third").await.expect("a failed call is undone");
    assert_in_use(&["a"]).await;

    host.reboot();
    assert_eq!(publish("a", "second").await.expect("it is published again"), second);
    assert!(host.is_published(&second));
    host.reboot();
    unpublish("second").await.expect("a volume that is not mounted is released");
    assert_in_use(&[]).await;
    assert!(host.open().await.pods().is_empty());
}
