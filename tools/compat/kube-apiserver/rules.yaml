# Rules that concern several fields or unusual values. Each entry is a merge patch for the part of
# `object` at the path `at`. `creates` are created; `updates` change the stored object. Both are dry
# runs, so no entry depends on another.
- object: &template
    apiVersion: v1
    kind: PodTemplate
    template:
      spec:
        volumes: [{name: v, persistentVolumeClaim: {claimName: a}}]
        containers: [&c {name: c, image: i}]
  at: [template, spec]
  creates:
    any scheduler name: {schedulerName: "a/b/c d"}
    underscore in a search path: {dnsConfig: {searches: [a._b.c, _a.b., .]}}
    dash before a search path: {dnsConfig: {searches: [-a]}}
    negative preference:
      affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1,
        preference: {matchExpressions: [{key: a, operator: Gt, values: ["-1"]}]}}]}}
    other host port of an init container:
      hostNetwork: true
      initContainers: [&port {name: d, image: i, ports: [{containerPort: 1, hostPort: 2}]}]
    other host port: {hostNetwork: true, containers: [*port]}
    own users in the host's namespaces:
      {hostUsers: false, hostNetwork: true, hostPID: true, hostIPC: true}
    own users with a device:
      hostUsers: false
      containers: [{<<: *c, volumeDevices: &devices [{name: v, devicePath: /d}]}]
    own users unmasked:
      {hostUsers: false, containers: [{<<: *c, securityContext: {procMount: Unmasked}}]}
    resize without restarts:
      restartPolicy: Never
      containers: [{<<: *c, resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]}]
    pod request above its limit: {resources: {requests: {cpu: 2}, limits: {cpu: 1}}}
    negative pod request: {resources: {requests: {cpu: -1}}}
    pod storage: {resources: {limits: {ephemeral-storage: 1Gi}}}
    containers above the pod:
      resources: {requests: {cpu: 1}, limits: {cpu: 1}}
      containers: [{<<: *c, resources: {requests: {cpu: 2}, limits: {cpu: 2}}}]
    container limit above the pod request:
      resources: {requests: {cpu: 1}}
      containers: [{<<: *c, resources: {limits: {cpu: 2}}}]
    ambiguous addresses: {dnsConfig: {nameservers: [010.0.0.1, "::ffff:1.2.3.4"]}}
- object: *template
  at: [template, spec, containers, 0]
  creates:
    blank image: {image: " "}
    name as host address: {ports: [{containerPort: 1, hostIP: localhost}]}
    path as AppArmor profile:
      securityContext: {appArmorProfile: {type: Localhost, localhostProfile: /usr/bin/a}}
    padded AppArmor profile:
      securityContext: {appArmorProfile: {type: Localhost, localhostProfile: " a"}}
    unmasked: {securityContext: {procMount: Unmasked}}
    recursive and writable:
      volumeMounts: [&r {name: v, mountPath: /m, recursiveReadOnly: Enabled}]
    recursive and propagated:
      volumeMounts: [{<<: *r, readOnly: true, mountPropagation: HostToContainer}]
    device above its directory: {volumeDevices: [{name: v, devicePath: /d/../e}]}
    mounted device: {volumeDevices: *devices, volumeMounts: [{name: v, mountPath: /d}]}
    sleep for the grace period: {lifecycle: {preStop: {sleep: {seconds: 30}}}}
    sleep beyond the grace period: {lifecycle: {preStop: {sleep: {seconds: 31}}}}
- object:
    apiVersion: v1
    kind: Pod
    spec:
      schedulerName: none
      automountServiceAccountToken: false
      containers: [{<<: *c, resources: {limits: {memory: 1Gi}}}]
  creates:
    padded image: {spec: {containers: [{name: c, image: " i"}]}}
    unknown AppArmor profile:
      metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/c: a}}
    AppArmor for no container:
      metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/d: unconfined}}
  updates:
    other unit: {spec: {containers: [{<<: *c, resources: {limits: {memory: "1073741824"}}}]}}
    AppArmor:
      metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}}
- object:
    apiVersion: apps/v1
    kind: StatefulSet
    spec:
      replicas: 0
      selector: {matchLabels: {a: b}}
      template:
        metadata: {labels: {a: b}}
        spec: {containers: [{<<: *c, volumeMounts: [{name: v, mountPath: /m}]}]}
      volumeClaimTemplates:
      - metadata: {name: v}
        spec: &claim
          accessModes: [ReadWriteOnce]
          storageClassName: ""
          resources: {requests: {storage: 1Gi}}
  creates:
    dotted names: {metadata: {name: a.b}, spec: {serviceName: a.b}}
    missing volume: {spec: {volumeClaimTemplates: null}}
    replaced fields: {spec: {template: {spec: {hostname: A, volumes: [{name: v, secret: {}}]}}}}
  updates:
    other unit:
      spec:
        volumeClaimTemplates:
        - metadata: {name: v}
          spec: {<<: *claim, resources: &bytes {requests: {storage: "1073741824"}}}
- object: {apiVersion: v1, kind: PersistentVolumeClaim, spec: *claim}
  creates:
    repeated mode: {spec: {accessModes: [ReadWriteOncePod, ReadWriteOncePod]}}
    empty source: {spec: {dataSource: {}}}
    source: {spec: {dataSource: &source {kind: PersistentVolumeClaim, name: a}}}
    source reference: {spec: {dataSourceRef: *source}}
    two sources: {spec: {dataSource: *source, dataSourceRef: {<<: *source, name: b}}}
  updates:
    other unit: {spec: {resources: *bytes}}
    source: {spec: {dataSource: *source}}
    class: {spec: {storageClassName: a}}
    class annotation: {metadata: {annotations: {volume.beta.kubernetes.io/storage-class: a}}}
- object: {apiVersion: v1, kind: Service, spec: {ports: [{port: 80}]}}
  at: [spec]
  creates:
    quoted target port: {ports: [{port: 80, targetPort: "80"}]}
  updates:
    node port without its type: {ports: [{port: 80, nodePort: 30071}]}
- object: {apiVersion: coordination.k8s.io/v1, kind: Lease}
  creates: &finalizer {finalizer without a domain: {metadata: {finalizers: [a]}}}
- object: {apiVersion: policy/v1, kind: PodDisruptionBudget}
  creates: *finalizer
- object: {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, spec: {podSelector: {}}}
  at: [spec]
  creates:
    ambiguous ranges: {ingress: [{from: [{ipBlock: {cidr: 10.0.0.1/8, except: [10.01.0.0/16]}}]}]}
- object: {apiVersion: v1, kind: ResourceQuota}
  creates:
    fraction of a device: {spec: {hard: {requests.example.com/a: 500m}}}
- object:
    apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    spec: {maxReplicas: 1, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}
  at: [spec]
  creates:
    any metric label:
      metrics:
      - type: External
        external:
          metric: {name: a, selector: {matchLabels: {path: /a}}}
          target: {type: Value, value: 1}
# The fields and values of api/data/feature_gates.tsv that this kube-apiserver knows.
- object: *template
  at: [template, spec]
  creates: &gated
    toleration above a value: {tolerations: [{key: a, operator: Gt, value: "5"}]}
    toleration below a value: {tolerations: [{key: a, operator: Lt, value: "5"}]}
    label by a mount option: {securityContext: {seLinuxChangePolicy: MountOption}}
    recursive label: {securityContext: {seLinuxChangePolicy: Recursive}}
    trust bundle:
      volumes: [{name: v, projected: {sources: [{clusterTrustBundle: {name: a, path: a}}]}}]
    pod certificate:
      volumes: [{name: v, projected: {sources: [{podCertificate: {signerName: a.b/c}}]}}]
  updates: *gated
- object: {apiVersion: v1, kind: Pod, spec: {containers: [*c], automountServiceAccountToken: false}}
  at: [spec]
  creates: *gated
- object:
    apiVersion: batch/v1
    kind: CronJob
    spec:
      schedule: "0 0 1 1 *"
      jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [*c]}}}}
  at: [spec, jobTemplate, spec, template, spec]
  creates: *gated
- object: {apiVersion: node.k8s.io/v1, kind: RuntimeClass, handler: a}
  creates:
    toleration above a value: {scheduling: {tolerations: [{key: a, operator: Gt, value: "5"}]}}
- object: {apiVersion: v1, kind: PersistentVolumeClaim, spec: *claim}
  creates:
    source in another namespace: {spec: {dataSourceRef: {<<: *source, namespace: other}}}
    source in no namespace: {spec: {dataSourceRef: {<<: *source, namespace: ""}}}
- object:
    apiVersion: apps/v1
    kind: StatefulSet
    spec:
      replicas: 0
      selector: {matchLabels: {a: b}}
      template: {metadata: {labels: {a: b}}, spec: {containers: [*c]}}
  creates: &unavailable
    two unavailable: {spec: {updateStrategy: {rollingUpdate: {maxUnavailable: 2}}}}
    none unavailable: {spec: {updateStrategy: {rollingUpdate: {maxUnavailable: 0}}}}
  updates: *unavailable
- object: {apiVersion: coordination.k8s.io/v1, kind: Lease, spec: {holderIdentity: a}}
  creates: &coordinated
    coordinated: {spec: {strategy: OldestEmulationVersion, preferredHolder: b}}
  updates: *coordinated
- object: {apiVersion: v1, kind: Node, spec: {unschedulable: true}}
  creates:
    source of the configuration: {spec: {configSource: {configMap: {name: a}}}}
    status of the configuration: {status: {config: {error: a}}}
