//! Properties over random clusters and events. `PROPTEST_CASES` sets the number of cases.
//!
//! Nodes and pods have few distinct sizes and labels, so that ties and conflicts are common.
use crate::cluster::*;
use crate::volumes::{CLAIMS, VOLUMES, claim, put_class, volume};
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

/// The choices for one object or event, drawn from one random number.
struct Choices(u64);

impl Choices {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % limit
    }

    fn one_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }

    fn of<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.below(options.len())]
    }

    fn app(&mut self) -> &'static str {
        self.of(&["web", "web", "db"])
    }

    fn node_name(&mut self) -> String {
        format!("n{}", self.below(6))
    }

    fn node(&mut self, name: &str) -> Value {
        let mut node = node(name, self.of(&["1", "2", "2", "4"]));
        for (key, domains) in [(ZONE, 2), ("rack", 7)] {
            if !self.one_in(8) {
                node["metadata"]["labels"][key] = self.below(domains).to_string().into();
            }
        }
        match self.below(12) {
            0 => spec(node, "unschedulable", true),
            1 | 2 => spec(
                node,
                "taints",
                json!([{"key": "k", "effect": self.of(&["NoSchedule", "PreferNoSchedule"])}]),
            ),
            3 | 4 => with(
                node,
                &["status", "images"],
                json!([{"names": ["i:latest"], "sizeBytes": self.of(&[1 << 29, 1 << 30])}]),
            ),
            5 => with(node, &["metadata", "labels", HOST], json!("n0")),
            _ => node,
        }
    }

    fn term(&mut self) -> Value {
        let term = term(self.of(&[HOST, ZONE, "rack"]), self.app());
        match self.below(6) {
            0 => with(term, &["namespaceSelector"], json!({"matchLabels": {"app": "web"}})),
            1 => with(term, &["matchLabelKeys"], json!(["app"])),
            _ => term,
        }
    }

    fn spread(&mut self, key: &str) -> Value {
        let spread = spread(key, self.app(), self.of(&["DoNotSchedule", "ScheduleAnyway"]));
        match self.below(6) {
            0 => with(spread, &["minDomains"], json!(3)),
            1 => with(spread, &["nodeTaintsPolicy"], json!("Honor")),
            2 => with(spread, &["nodeAffinityPolicy"], json!("Ignore")),
            _ => spread,
        }
    }

    fn constrain(&mut self, pod: Value) -> Value {
        let kind = self.of(&["podAffinity", "podAntiAffinity"]);
        match self.below(20) {
            0..=2 => spec(pod, "affinity", required(kind, self.term())),
            3 | 4 => spec(pod, "affinity", preferred(kind, self.term())),
            5..=7 => {
                let keys = self.of::<&[&str]>(&[&[HOST], &[ZONE], &["rack"], &[HOST, ZONE]]);
                spec(
                    pod,
                    "topologySpreadConstraints",
                    keys.iter().map(|key| self.spread(key)).collect::<Value>(),
                )
            }
            8 => spec(pod, "nodeSelector", json!({ZONE: "0"})),
            9 => spec(pod, "affinity", named_node(&self.node_name())),
            10 => {
                let preference = json!({
                    "matchExpressions": [{"key": "rack", "operator": "Gt", "values": ["2"]}]
                });
                with(
                    pod,
                    &["spec", "affinity", "nodeAffinity", PREFERRED],
                    json!([{"weight": 3, "preference": preference}]),
                )
            }
            11 => spec(pod, "tolerations", json!([{"operator": "Exists"}])),
            12 => spec(
                pod,
                "initContainers",
                json!([{"restartPolicy": "Always", "ports": [{"hostPort": 80}]}]),
            ),
            13 => spec(pod, "preemptionPolicy", "Never"),
            14 | 15 => member(pod),
            16 | 17 => spec(
                pod,
                "volumes",
                json!([{"persistentVolumeClaim": {"claimName": self.of(&["x", "y"])}}]),
            ),
            _ => pod,
        }
    }

    fn template(&mut self) -> Value {
        let pod = ranked("", self.of(&["0", "300m", "1", "2"]), self.of(&[0, 1, 2]));
        let pod = self.constrain(pod);
        self.constrain(pod)
    }

    fn add_pods(&mut self, world: &mut TestCluster, templates: &[Value]) {
        let pod = app(templates[self.below(templates.len())].clone(), self.app());
        let pod = match self.below(8) {
            0 | 1 => spec(pod, "nodeName", self.node_name()),
            2 => with(pod, &["status", "nominatedNodeName"], self.node_name().into()),
            _ => pod,
        };
        let namespace = self.of(&["default", "default", "default", "other"]);
        let pod = with(pod, &["metadata", "namespace"], namespace.into());
        for _ in 0..self.of(&[1, 1, 3]) {
            world.put(
                "pods",
                with(pod.clone(), &["metadata", "name"], format!("p{}", self.below(99)).into()),
            );
        }
    }

    fn change_pod(&mut self, world: &mut TestCluster) {
        let view = world.view();
        let Some(pod) = view.list("pods", None).nth(self.below(view.count("pods", None).max(1)))
        else {
            return;
        };
        match self.below(5) {
            0 => world.put("pods", app(pod.value(), self.app())),
            1 => world.put(
                "pods",
                with(pod.value(), &["status", "phase"], self.of(&["Running", "Failed"]).into()),
            ),
            2 => world.put(
                "pods",
                with(
                    pod.value(),
                    &["metadata", "deletionTimestamp"],
                    json!("2030-01-01T00:00:00Z"),
                ),
            ),
            _ => world.delete("pods", &pod.key.namespace, &pod.key.name),
        }
    }

    fn change_storage(&mut self, world: &mut TestCluster) {
        let name = self.of(&["x", "y"]);
        let mode = self.of(&["ReadWriteOnce", "ReadWriteOncePod"]);
        let drivers = json!({"drivers": [{"name": "d", "allocatable": {"count": self.below(2)}}]});
        match self.below(5) {
            0 => put_class(world, self.of(&["d", "kubernetes.io/no-provisioner"])),
            1 => world
                .put("csinodes.storage.k8s.io", object("CSINode", "", &self.node_name(), drivers)),
            2 => world.put(CLAIMS, claim(name, mode)),
            _ => world.put(VOLUMES, spec(volume(name, mode), "nodeAffinity", Value::Null)),
        }
    }

    fn event(&mut self, world: &mut TestCluster, templates: &[Value]) {
        let node = self.node_name();
        match self.below(25) {
            0 | 1 => world.put("nodes", self.node(&node)),
            2 => world.delete("nodes", "", &node),
            3..=5 => self.change_pod(world),
            6 => world.put(
                "namespaces",
                app(object("Namespace", "", self.of(&["default", "other"]), json!({})), self.app()),
            ),
            7 | 8 => world.put(
                "services",
                object("Service", "default", "s", json!({"selector": {"app": self.app()}})),
            ),
            9 => world.put(BUDGETS, budget(self.app(), self.below(2))),
            10 => world.put(GROUPS, gang(1 + self.below(3))),
            11 => world.put(
                "configmaps",
                configuration(&format!("profiles: [{{{}}}]", self.of(&PROFILES))),
            ),
            12..=14 => self.change_storage(world),
            _ => self.add_pods(world, templates),
        }
    }
}

const PROFILES: [&str; 4] = [
    "pluginConfig: [{name: NodeResourcesFit, args: {scoringStrategy: {type: MostAllocated}}}]",
    "pluginConfig: [{name: DefaultPreemption, args: {minCandidateNodesAbsolute: 1}}]",
    "pluginConfig: [{name: PodTopologySpread, args: {defaultingType: List, \
        defaultConstraints: [{maxSkew: 1, topologyKey: rack, whenUnsatisfiable: DoNotSchedule}]}}]",
    "plugins: {filter: {disabled: [{name: NodeAffinity}, {name: TaintToleration}]}}",
];

fn cluster(seed: u64) -> (TestCluster, Vec<Value>) {
    let mut world = TestCluster::new();
    let mut choices = Choices(seed);
    let most = choices.of(&[3, 6, 6, 12, 40]);
    for number in 0..=choices.below(most) {
        world.put("nodes", choices.node(&format!("n{number}")));
    }
    world.put(GROUPS, gang(2));
    put_class(&mut world, choices.of(&["d", "kubernetes.io/no-provisioner"]));
    world.put(CLAIMS, claim("x", "ReadWriteOnce"));
    world.put(CLAIMS, claim("y", "ReadWriteOncePod"));
    (world, (0..3).map(|_| choices.template()).collect())
}

proptest! {
    /// `TestCluster::decide` compares the two ways, byte for byte. Some commands are lost, as after
    /// a conflict.
    #[test]
    fn indexed_search_equals_plain_search_and_the_cache_equals_its_rebuild(
        seed: u64,
        steps in vec(vec(any::<u64>(), 1..6), 2..6),
    ) {
        let (mut world, templates) = cluster(seed);
        for events in steps {
            let mut choices = Choices(!events[0]);
            world.now += choices.of(&[0, 1, 20_000]);
            events.into_iter().for_each(|event| Choices(event).event(&mut world, &templates));
            let mut decision = world.decide();
            prop_assert_eq!(world.cache.verify(&world.view()), Ok(()));
            decision.commands.retain(|_| !choices.one_in(8));
            world.apply(decision);
        }
    }

    #[test]
    fn a_cache_that_has_only_followed_some_views_can_take_over(
        seed: u64,
        events in vec(any::<u64>(), 1..12),
    ) {
        let (mut world, templates) = cluster(seed);
        let mut standby = scheduler::Cache::default();
        for event in events {
            let decision = world.decide();
            world.apply(decision);
            Choices(event).event(&mut world, &templates);
            if Choices(!event).one_in(2) {
                standby.follow(&world.view());
            }
        }
        world.cache = standby;
        // It compares the decision with that of the plain search.
        world.decide();
        prop_assert_eq!(world.cache.verify(&world.view()), Ok(()));
    }

    /// `TestCluster::settle` fails if the decisions never stop writing.
    #[test]
    fn gangs_that_preempt_reach_a_fixed_point(seed: u64) {
        let (mut world, templates) = cluster(seed);
        let mut choices = Choices(!seed);
        for number in 0..2 * world.view().count("nodes", None) {
            let low = running(
                &format!("low{number}"),
                choices.of(&["1", "2"]),
                -1,
                &format!("n{}", number / 2),
            );
            world.put("pods", app(low, choices.app()));
        }
        for group in ["g", "h"] {
            world
                .put(GROUPS, with(gang(2 + choices.below(3)), &["metadata", "name"], group.into()));
            let kinds = 1 + choices.below(3);
            for number in 0..4 {
                let pod = spec(
                    templates[number % kinds].clone(),
                    "schedulingGroup",
                    json!({"podGroupName": group}),
                );
                world.put(
                    "pods",
                    with(pod, &["metadata", "name"], format!("{group}{number}").into()),
                );
            }
        }
        world.settle();
        world.finish_terminations();
    }

    #[test]
    fn the_scheduler_settles_and_misses_no_event_and_no_pod(
        seed: u64,
        events in vec(any::<u64>(), 1..20),
    ) {
        let (mut world, templates) = cluster(seed);
        for event in events {
            world.wakes = 0;
            Choices(event).event(&mut world, &templates);
            prop_assert!(
                world.wakes > 0 || world.decide().commands.is_empty(),
                "the event did not wake the scheduler"
            );
            world.settle();
        }
        for pod in world
            .view()
            .list("pods", Some("default"))
            .filter(|pod| world.node_of(&pod.key.name).is_empty())
        {
            prop_assert_eq!(world.explain(&pod.key.name).node, None, "{} could be bound", pod.key);
        }
    }
}
