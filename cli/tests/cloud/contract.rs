//! The contract of `CloudProvider`. It uses two new cluster IDs, creates machines that cannot join
//! and a load balancer, and deletes them.
use cloud::messages::{Cloud, Group, LoadBalancerSpec, NewInstance, Port};
use cloud::provider::{CloudError, CloudProvider};
use std::assert_matches;
use std::time::Duration;
use testing::eventually_within;

/// A list may be 30 s old, and a load balancer may need minutes for its address.
const LIST_WAIT: Duration = Duration::from_secs(300);
const CONTRACT_WAIT: Duration = Duration::from_secs(900);

pub(super) async fn check_contract(cloud: &dyn CloudProvider) {
    rt::timeout(CONTRACT_WAIT, check_calls(cloud)).await.expect("no call hangs");
}

async fn check_calls(cloud: &dyn CloudProvider) {
    let [own, other] = [(); 2].map(|()| format!("contract-{:08x}", rt::random() >> 32));
    let offer = cloud.describe(&own).await.expect("Describe succeeds");
    check_offer(&offer);
    assert_eq!(cloud.list_instances(&own).await, Ok(Vec::new()), "a new cluster has no machines");

    match offer.groups.first() {
        Some(group) => check_instances(cloud, &own, &other, group).await,
        None => println!("the cloud has no groups, so no machine is created"),
    }
    if offer.load_balancers {
        check_load_balancers(cloud, &own, &other).await;
    }
}

fn check_offer(offer: &Cloud) {
    let is_label = |name: &str| api::validation::names::label(name).is_empty();
    assert!(is_label(&offer.name), "the provider's name is a DNS label: {offer:?}");
    for group in &offer.groups {
        assert!(is_label(&group.name) && group.name.len() <= 40, "invalid name: {group:?}");
        for resource in ["cpu", "memory", "pods"] {
            assert!(group.allocatable.contains_key(resource), "no {resource}: {group:?}");
        }
    }
}

async fn check_instances(cloud: &dyn CloudProvider, own: &str, other: &str, group: &Group) {
    let new = NewInstance {
        node_name: format!("{}-1", group.name),
        group: group.name.clone(),
        members: vec!["192.0.2.1:6543".into()],
        token: "invalid".into(),
    };
    let create = async || cloud.create_instance(own, new.clone()).await.expect("CreateInstance");
    let await_ids = async |cluster, ids: &[&str]| {
        let what = format!("{cluster} lists the instances {ids:?}");
        eventually_within(LIST_WAIT, &what, async || {
            let list = cloud.list_instances(cluster).await.expect("ListInstances succeeds");
            list.iter().map(|instance| &instance.id).eq(ids).then_some(list)
        })
        .await
    };
    let unknown = NewInstance { group: "no-such-group".into(), ..new.clone() };
    let refused = cloud.create_instance(own, unknown).await;
    assert_matches!(refused, Err(CloudError::Refused(_)), "an unknown group: {refused:?}");

    let (first, concurrent) = futures::future::join(create(), create()).await;
    assert!(!first.id.is_empty(), "an instance has an ID");
    assert_eq!(concurrent.id, first.id, "a concurrent call creates no second machine");
    assert_eq!(create().await.id, first.id, "a repeated call creates no second machine");
    for found in [&first, &await_ids(own, &[&first.id]).await[0]] {
        assert_eq!((&found.node_name, &found.group), (&new.node_name, &group.name));
        assert_eq!((&found.placement, found.stopped), (&group.placement, false));
        assert_eq!(found.created_millis, first.created_millis);
    }

    assert_eq!(cloud.list_instances(other).await, Ok(Vec::new()), "another cluster sees nothing");
    let foreign = cloud.delete_instance(other, &first.id).await;
    assert_matches!(foreign, Ok(()) | Err(CloudError::Refused(_)));
    assert_eq!(create().await.id, first.id, "another cluster deletes nothing");

    assert_eq!(cloud.delete_instance(own, &first.id).await, Ok(()));
    await_ids(own, &[]).await;
    let second = create().await;
    assert_ne!(second.id, first.id, "an ID is not used again");
    assert!(second.created_millis >= first.created_millis, "the replacement is not older");
    assert_eq!(cloud.delete_instance(own, &first.id).await, Ok(()), "an unknown ID is a success");
    assert_eq!(create().await.id, second.id, "a late deletion spares the replacement");

    assert_eq!(cloud.delete_instance(own, &second.id).await, Ok(()));
    await_ids(own, &[]).await;
}

async fn check_load_balancers(cloud: &dyn CloudProvider, own: &str, other: &str) {
    let uid = "8f0c2f6e-5d0b-4c57-9a59-3b1f6c1d2e4a";
    let ensure = async |port, digest: &str| {
        let spec = LoadBalancerSpec {
            service_uid: uid.into(),
            service_name: "default/contract".into(),
            ports: vec![Port { protocol: "TCP".into(), port, node_port: 30_080 }],
            digest: digest.into(),
            ..LoadBalancerSpec::default()
        };
        let made = cloud.ensure_load_balancer(own, spec).await.expect("EnsureLoadBalancer");
        assert_eq!((&*made.service_uid, &*made.digest), (uid, digest));
    };
    let list = async || cloud.list_load_balancers(own).await.expect("ListLoadBalancers succeeds");
    let await_addresses = async |digest: &str| {
        let what = format!("one load balancer has addresses and the digest {digest}");
        eventually_within(LIST_WAIT, &what, async || {
            let [only] = &list().await[..] else { return None };
            let is_ready = only.digest == digest && !only.addresses.is_empty();
            (is_ready && only.service_uid == uid).then(|| only.addresses.clone())
        })
        .await
    };
    assert_eq!(list().await, [], "a new cluster has no load balancers");

    futures::future::join(ensure(18_080, "first"), ensure(18_080, "first")).await;
    let addresses = await_addresses("first").await;
    let foreign = cloud.list_load_balancers(other).await;
    assert_eq!(foreign, Ok(Vec::new()), "another cluster sees nothing");
    assert_eq!(cloud.delete_load_balancer(other, uid).await, Ok(()), "an unknown uid is a success");
    assert_eq!(await_addresses("first").await, addresses, "another cluster deletes nothing");

    ensure(18_081, "second").await;
    assert_eq!(await_addresses("second").await, addresses, "an update keeps the addresses");

    for _ in 0..2 {
        assert_eq!(cloud.delete_load_balancer(own, uid).await, Ok(()));
    }
    eventually_within(LIST_WAIT, "the load balancer is deleted", async || {
        list().await.is_empty().then_some(())
    })
    .await;
}
