# Changes that concern several fields. The manager `first` applies `object`; then the steps are
# written. An apply gets the object's kind and name.
- name: a template with hostNetwork has no hostPort
  object:
    apiVersion: v1
    kind: PodTemplate
    template: {spec: {hostNetwork: true, containers: &containers [{name: c, image: i, ports: [{containerPort: 80}]}]}}
  steps:
  - {verb: json, body: [{op: replace, path: /template/spec/containers/0/ports/0/containerPort, value: 81}]}
  - {verb: apply, body: {template: {spec: {hostNetwork: false, containers: *containers}}}}
- name: a pod with hostNetwork has a hostPort
  object: {apiVersion: v1, kind: Pod, spec: {schedulerName: none, hostNetwork: true, containers: *containers}}
  steps: []
- name: a StatefulSet changes its update strategy
  object:
    apiVersion: apps/v1
    kind: StatefulSet
    spec:
      <<: &workload
        replicas: 0
        selector: {matchLabels: {a: b}}
        template: {metadata: {labels: {a: b}}, spec: {containers: *containers}}
      updateStrategy: {type: RollingUpdate}
  steps:
  - {verb: apply, body: {spec: {<<: *workload, updateStrategy: {type: OnDelete}}}}
  - {verb: apply, body: {spec: *workload}}
- name: a Deployment changes its strategy
  object: {apiVersion: apps/v1, kind: Deployment, spec: {<<: *workload, strategy: {type: Recreate}}}
  steps:
  - {verb: apply, body: {spec: {<<: *workload, strategy: {type: RollingUpdate}}}}
  - {verb: apply, body: {spec: {<<: *workload, strategy: {type: Recreate}}}}
- name: an apply resumes a paused Deployment
  object: {apiVersion: apps/v1, kind: Deployment, spec: &running {<<: *workload, paused: false}}
  steps:
  - {verb: merge, options: fieldManager=second, body: {spec: {paused: true}}}
  - {verb: apply, body: {spec: *running}}
  - {verb: apply, options: fieldManager=first&force=true, body: {spec: *running}}
- name: a Service changes its type
  object: {apiVersion: v1, kind: Service, spec: {type: NodePort, ports: &ports [{port: 80}]}}
  steps:
  - {verb: apply, body: {spec: {type: ClusterIP, clusterIP: "", ports: *ports}}}
  - {verb: apply, body: {spec: {type: ClusterIP, clusterIP: "", ports: [{port: 80, nodePort: null}]}}}
  - {verb: apply, body: {spec: {type: ExternalName, externalName: example.com, ports: *ports}}}
- name: a Service's name starts with a digit
  object: {apiVersion: v1, kind: Service, metadata: {name: 1NAME}, spec: {ports: *ports}}
  steps: []
- name: hostnameOverride excludes other fields
  object: {apiVersion: v1, kind: PodTemplate, template: {spec: {hostnameOverride: a.b, containers: *containers}}}
  steps:
  - {verb: merge, body: {template: {spec: {hostNetwork: true}}}}
  - {verb: merge, body: {template: {spec: {setHostnameAsFQDN: true}}}}
  - {verb: merge, body: {template: {spec: {hostnameOverride: A_}}}}
- name: quantities and empty values in an applied list
  object: {apiVersion: v1, kind: PodTemplate, template: &charted {metadata: {annotations: null}, spec: {
    tolerations: [], imagePullSecrets: [], nodeSelector: {}, affinity: null,
    containers: [{name: c, image: i, env: [{name: A, value: ""}], resources: {limits: {cpu: 0.5}}}]}}}
  steps:
  - {verb: apply, body: {template: *charted}}
  - {verb: apply, options: fieldManager=second, body: {template: *charted}}
- name: probable mistakes in a template get warnings
  object: {apiVersion: v1, kind: PodTemplate, template: {spec: {containers: *containers}}}
  steps:
  - verb: merge
    body:
      template:
        spec:
          imagePullSecrets: [{name: a}, {name: a}]
          containers:
          - {name: c, image: i, resources: {limits: {memory: 100m}}, ports: [{name: a, containerPort: 1}]}
          - {name: d, image: i, ports: [{name: a, containerPort: 2}],
             env: [{name: A}, {name: A}, {name: A, value: $(A)b}]}
  - {verb: merge, body: {metadata: {labels: {a: b}}}}
