# The material for the generated inputs (cases.py).

# Valid objects. Each field is varied in the first object that can contain it. NAME becomes a
# unique name. No object makes a controller start a pod.
objects:
- {apiVersion: v1, kind: ConfigMap, data: {a: b}}
- {apiVersion: v1, kind: Secret, data: {a: Yg==}}
- {apiVersion: v1, kind: ServiceAccount}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, spec: {}}
- apiVersion: v1
  kind: PodTemplate
  template: &template
    metadata: {labels: {a: b}}
    spec: &pod
      schedulerName: none
      containers: [{name: c, image: "i:1"}]
      volumes: [{name: v}]
- {apiVersion: v1, kind: Pod, spec: *pod}
- {apiVersion: v1, kind: ReplicationController, spec: {replicas: 0, template: *template}}
- apiVersion: apps/v1
  kind: Deployment
  spec: &workload {replicas: 0, selector: &selector {matchLabels: {a: b}}, template: *template}
- {apiVersion: apps/v1, kind: ReplicaSet, spec: *workload}
- {apiVersion: v1, kind: PersistentVolumeClaim, spec: &claim {
    storageClassName: none, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
- {apiVersion: apps/v1, kind: StatefulSet, spec: *workload}
- apiVersion: apps/v1
  kind: DaemonSet
  spec:
    selector: *selector
    template: {metadata: {labels: {a: b}}, spec: {<<: *pod, nodeSelector: {none: none}}}
- {apiVersion: apps/v1, kind: ControllerRevision, revision: 1, data: {a: b}}
- apiVersion: batch/v1
  kind: Job
  spec: &job {suspend: true, template: {spec: {<<: *pod, restartPolicy: Never}}}
- {apiVersion: batch/v1, kind: CronJob, spec: {schedule: 0 0 29 2 *, jobTemplate: {spec: *job}}}
- {apiVersion: v1, kind: Service, spec: {ports: [{port: 80}]}}
- {apiVersion: v1, kind: Endpoints}
- {apiVersion: v1, kind: Event, involvedObject: &reference {kind: Pod, name: a, namespace: NAMESPACE}}
- {apiVersion: events.k8s.io/v1, kind: Event, regarding: *reference, type: Normal, action: A,
   reason: R, reportingController: example.com/a, reportingInstance: a,
   eventTime: "2030-01-01T00:00:00.000000Z"}
- {apiVersion: v1, kind: LimitRange, spec: {limits: [{type: Container}]}}
- {apiVersion: v1, kind: ResourceQuota, spec: {}}
- {apiVersion: v1, kind: Namespace}
- {apiVersion: v1, kind: Node}
- {apiVersion: v1, kind: PersistentVolume, spec: &volume {
    storageClassName: other, accessModes: [ReadWriteOnce], capacity: {storage: 1Gi},
    hostPath: {path: /a}}}
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  spec: &scaler {maxReplicas: 2, scaleTargetRef: &target {apiVersion: apps/v1, kind: Deployment, name: a}}
- {apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, spec: *scaler}
- {apiVersion: coordination.k8s.io/v1, kind: Lease, spec: {}}
- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  spec: {ingressClassName: none, defaultBackend: &backend {service: {name: a, port: {number: 80}}}}
- {apiVersion: networking.k8s.io/v1, kind: IngressClass, spec: {controller: example.com/a}}
- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, spec: {podSelector: {}}}
- {apiVersion: networking.k8s.io/v1, kind: IPAddress, metadata: {name: 192.0.2.1},
   spec: {parentRef: {group: example.com, resource: things, name: a}}}
- {apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, spec: {cidrs: [203.0.113.0/24]}}
- {apiVersion: node.k8s.io/v1, kind: RuntimeClass, handler: a}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: Role}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, roleRef: {kind: Role, name: a}}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding,
   roleRef: {kind: ClusterRole, name: a}}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, value: 1}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: example.com/a}
- {apiVersion: storage.k8s.io/v1, kind: CSIDriver, spec: {}}
- {apiVersion: storage.k8s.io/v1, kind: CSINode, spec: {drivers: [{name: a, nodeID: a}]}}
- {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, storageClassName: a}
- {apiVersion: storage.k8s.io/v1, kind: VolumeAttachment,
   spec: {attacher: a, nodeName: a, source: {persistentVolumeName: a}}}
- {apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, driverName: a, parameters: {a: b}}
- apiVersion: admissionregistration.k8s.io/v1
  kind: MutatingWebhookConfiguration
  webhooks: &webhooks
  - {name: a.example.com, sideEffects: None, admissionReviewVersions: [v1],
     clientConfig: {url: "https://example.com"}}
- {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration,
   webhooks: *webhooks}
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicy
  spec:
    validations: [{expression: "true"}]
    matchConstraints:
      resourceRules:
      - &rule {operations: [CREATE], apiGroups: [example.com], apiVersions: [v1], resources: [things]}
- {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding,
   spec: {policyName: a, validationActions: [Audit]}}
- apiVersion: flowcontrol.apiserver.k8s.io/v1
  kind: FlowSchema
  spec: {priorityLevelConfiguration: {name: a}}
- apiVersion: flowcontrol.apiserver.k8s.io/v1
  kind: PriorityLevelConfiguration
  spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {}}}}
- {apiVersion: resource.k8s.io/v1, kind: DeviceClass, spec: {}}
- {apiVersion: resource.k8s.io/v1, kind: ResourceClaim, spec: &devices {
    devices: {requests: [{name: a, exactly: {deviceClassName: a}}]}}}
- {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, spec: {spec: *devices}}
- {apiVersion: resource.k8s.io/v1, kind: ResourceSlice,
   spec: {driver: a, allNodes: true, pool: {name: a, generation: 1, resourceSliceCount: 1}}}
- apiVersion: apiregistration.k8s.io/v1
  kind: APIService
  metadata: {name: v1.NAME.example.com}
  spec: {group: NAME.example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1}
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: things.NAME.example.com}
  spec:
    group: NAME.example.com
    scope: Namespaced
    names: {plural: things, kind: Thing}
    versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]

# Setting one field of a list removes the others.
unions:
  Probe: &handlers [exec, httpGet, tcpSocket, grpc, sleep]
  LifecycleHandler: *handlers
  EnvFromSource: [configMapRef, secretRef]
  DownwardAPIVolumeFile: [fieldRef, resourceFieldRef]
  EnvVarSource: [fieldRef, resourceFieldRef, configMapKeyRef, secretKeyRef, fileKeyRef]
  PodResourceClaim: [resourceClaimName, resourceClaimTemplateName]
  PodFailurePolicyRule: [onExitCodes, onPodConditions]
  PersistentVolumeSpec: [hostPath, gcePersistentDisk, awsElasticBlockStore, glusterfs, nfs, rbd,
    iscsi, cinder, cephfs, fc, flocker, flexVolume, azureFile, vsphereVolume, quobyte, azureDisk,
    photonPersistentDisk, portworxVolume, scaleIO, local, storageos, csi]
  MetricSpec: [resource, containerResource, pods, object, external]
  IngressBackend: [service, resource]
  ServiceBackendPort: [name, number]
  NetworkPolicyPeer: [podSelector, ipBlock]
  WebhookClientConfig: [url, service]
  ParamRef: [name, selector]
  DeviceRequest: [exactly, firstAvailable]
  DeviceAttribute: [int, bool, string, version]
  ResourceSliceSpec: [allNodes, nodeName, nodeSelector, perDeviceNodeSelection]
  VolumeAttachmentSource: [persistentVolumeName, inlineVolumeSpec]

# Further fields that the parent needs when a field is set.
requires:
  MetricSpec.containerResource: {type: ContainerResource}
  MetricSpec.pods: {type: Pods}
  MetricSpec.object: {type: Object}
  MetricSpec.external: {type: External}
  Container.restartPolicyRules: {restartPolicy: Never}
  JobSpec.successPolicy: &indexed {completionMode: Indexed, completions: 2}
  JobSpec.backoffLimitPerIndex: *indexed
  JobSpec.maxFailedIndexes: {<<: *indexed, backoffLimitPerIndex: 1}
  ServiceSpec.externalName: {type: ExternalName}
  ServiceSpec.sessionAffinityConfig: {sessionAffinity: ClientIP}
  ServiceSpec.externalTrafficPolicy: {type: NodePort}
  ServiceSpec.loadBalancerClass: &balancer {type: LoadBalancer, loadBalancerClass: example.com/a}
  ServiceSpec.loadBalancerSourceRanges: *balancer
  ServiceSpec.allocateLoadBalancerNodePorts: *balancer
  PersistentVolumeSpec.local: {nodeAffinity: {required: &nodes {
    nodeSelectorTerms: [&term {matchExpressions: [&in {key: a, operator: In, values: [b]}]}]}}}
  SeccompProfile.localhostProfile: {type: Localhost}
  AppArmorProfile.localhostProfile: {type: Localhost}
  VolumeMount.recursiveReadOnly: {readOnly: true}
  Toleration.tolerationSeconds: {effect: NoExecute}

# The value of a field, or of one item of it: by `Message.field`, by field, then by its message.
# Other strings are "a", numbers 1, and messages empty.
values:
  OwnerReference: {apiVersion: v1, kind: ConfigMap, name: a, uid: a}
  ServiceAccount.secrets: {name: a}
  LabelSelector: *selector
  LabelSelectorRequirement: *in
  NodeSelector: *nodes
  NodeSelectorTerm: *term
  NodeSelectorRequirement: *in
  NodeSelectorTerm.matchFields: {key: metadata.name, operator: In, values: [a]}
  PreferredSchedulingTerm: {weight: 1, preference: *term}
  PodAffinityTerm: &pods {topologyKey: a, labelSelector: *selector}
  WeightedPodAffinityTerm: {weight: 1, podAffinityTerm: *pods}
  matchLabelKeys: k
  TopologySpreadConstraint: {<<: *pods, maxSkew: 1, whenUnsatisfiable: DoNotSchedule}
  nodeAffinityPolicy: Ignore
  nodeTaintsPolicy: Honor
  Toleration: {key: a}
  Toleration.operator: Exists
  effect: NoSchedule
  Taint: &taint {key: a, effect: NoSchedule}
  Container: {name: d, image: i}
  EphemeralContainer: {name: e, image: i}
  ContainerPort: {containerPort: 80}
  ContainerResizePolicy: {resourceName: cpu, restartPolicy: NotRequired}
  ContainerRestartRule: {action: Restart, exitCodes: {operator: In, values: [1]}}
  Container.restartPolicy: Always
  PodSpec.restartPolicy: OnFailure
  imagePullPolicy: Never
  pullPolicy: Never
  terminationMessagePolicy: FallbackToLogsOnError
  dnsPolicy: Default
  preemptionPolicy: Never
  protocol: UDP
  hostIP: 192.0.2.1
  ip: 192.0.2.1
  nameservers: 192.0.2.1
  HostAlias: {ip: 192.0.2.1}
  PodOS: {name: linux}
  PodDNSConfigOption: &named {name: a}
  PodReadinessGate: {conditionType: a}
  PodSchedulingGate: *named
  PodResourceClaim: {name: a, resourceClaimName: a}
  LocalObjectReference: *named
  SecretReference: {name: a, namespace: a}
  EnvVar: {name: A}
  EnvVarSource: {fieldRef: &name {fieldPath: metadata.name}}
  ObjectFieldSelector: *name
  ObjectFieldSelector.apiVersion: v1
  ResourceFieldSelector: {containerName: c, resource: limits.cpu}
  ConfigMapKeySelector: {name: a, key: a}
  SecretKeySelector: {name: a, key: a}
  FileKeySelector: {volumeName: v, path: a, key: a}
  EnvFromSource: {configMapRef: *named}
  ConfigMapEnvSource: *named
  SecretEnvSource: *named
  Probe: &exec {exec: {command: [a]}}
  LifecycleHandler: *exec
  ExecAction: {command: [a]}
  HTTPGetAction: &port {port: 80}
  TCPSocketAction: *port
  GRPCAction: *port
  HTTPHeader: {name: a, value: b}
  scheme: HTTPS
  procMount: Default
  SeccompProfile: {type: RuntimeDefault}
  AppArmorProfile: {type: RuntimeDefault}
  fsGroupChangePolicy: Always
  supplementalGroupsPolicy: Strict
  seLinuxChangePolicy: Recursive
  Sysctl: {name: kernel.shm_rmid_forced, value: "1"}
  VolumeMount: {name: v, mountPath: /a}
  VolumeDevice: {name: v, devicePath: /a}
  mountPropagation: None
  recursiveReadOnly: Enabled
  KeyToPath: {key: a, path: a}
  DownwardAPIVolumeFile: {path: a, fieldRef: *name}
  HostPathVolumeSource: {path: /a}
  HostPathVolumeSource.type: Directory
  medium: Memory
  SecretVolumeSource: {secretName: a}
  ConfigMapVolumeSource: *named
  SecretProjection: *named
  ConfigMapProjection: *named
  ServiceAccountTokenProjection: {path: a}
  expirationSeconds: 600
  PersistentVolumeClaimVolumeSource: {claimName: a}
  EphemeralVolumeSource: {volumeClaimTemplate: {spec: *claim}}
  ImageVolumeSource: {reference: "i:1"}
  CSIVolumeSource: {driver: a}
  CSIPersistentVolumeSource: {driver: a, volumeHandle: a}
  LocalVolumeSource: {path: /a}
  NFSVolumeSource: {server: a, path: /a}
  GitRepoVolumeSource: {repository: a}
  GCEPersistentDiskVolumeSource: {pdName: a}
  AWSElasticBlockStoreVolumeSource: &id {volumeID: a}
  CinderVolumeSource: *id
  CinderPersistentVolumeSource: *id
  PortworxVolumeSource: *id
  ISCSIVolumeSource: &iscsi {targetPortal: a, iqn: "iqn.2001-04.com.example:a", lun: 1}
  ISCSIPersistentVolumeSource: *iscsi
  GlusterfsVolumeSource: {endpoints: a, path: a}
  GlusterfsPersistentVolumeSource: {endpoints: a, path: a}
  RBDVolumeSource: {monitors: [a], image: a}
  RBDPersistentVolumeSource: {monitors: [a], image: a}
  CephFSVolumeSource: {monitors: [a]}
  CephFSPersistentVolumeSource: {monitors: [a]}
  FlexVolumeSource: {driver: a}
  FlexPersistentVolumeSource: {driver: a}
  FlockerVolumeSource: {datasetName: a}
  FCVolumeSource: {targetWWNs: [a], lun: 1}
  AzureFileVolumeSource: {secretName: a, shareName: a}
  AzureFilePersistentVolumeSource: {secretName: a, shareName: a}
  AzureDiskVolumeSource: {diskName: a, diskURI: "https://a"}
  AzureDiskVolumeSource.kind: Shared
  cachingMode: None
  VsphereVirtualDiskVolumeSource: {volumePath: a}
  QuobyteVolumeSource: {registry: "a:1", volume: a}
  PhotonPersistentDiskVolumeSource: {pdID: a}
  ScaleIOVolumeSource: &scaleio {gateway: a, system: a, volumeName: a, secretRef: *named}
  ScaleIOPersistentVolumeSource: *scaleio
  StorageOSVolumeSource: {volumeName: a}
  StorageOSPersistentVolumeSource: {volumeName: a}
  PersistentVolumeClaim: {metadata: {name: d}, spec: *claim}
  PersistentVolumeSpec: {accessModes: [ReadWriteOnce], csi: {driver: a, volumeHandle: a}}
  TypedLocalObjectReference: &thing {apiGroup: example.com, kind: Thing, name: a}
  TypedObjectReference: *thing
  VolumeNodeAffinity: {required: *nodes}
  volumeMode: Block
  persistentVolumeReclaimPolicy: Retain
  reclaimPolicy: Retain
  volumeBindingMode: WaitForFirstConsumer
  TopologySelectorTerm: {matchLabelExpressions: [{key: a, values: [b]}]}
  fsGroupPolicy: File
  volumeLifecycleModes: Ephemeral
  nodeAllocatableUpdatePeriodSeconds: 10
  DeploymentStrategy: &rolling {type: RollingUpdate}
  StatefulSetUpdateStrategy: *rolling
  DaemonSetUpdateStrategy: *rolling
  podManagementPolicy: Parallel
  whenDeleted: Delete
  whenScaled: Delete
  progressDeadlineSeconds: 60
  completionMode: NonIndexed
  podReplacementPolicy: Failed
  managedBy: example.com/a
  PodFailurePolicyRule: {action: Ignore, onExitCodes: {operator: In, values: [1]}}
  PodFailurePolicyOnPodConditionsPattern: {type: A}
  SuccessPolicy: {rules: [{succeededCount: 1}]}
  succeededIndexes: "0"
  concurrencyPolicy: Forbid
  timeZone: Etc/UTC
  ServiceSpec.type: NodePort
  clusterIP: None
  clusterIPs: None
  externalIPs: 192.0.2.1
  loadBalancerIP: 192.0.2.1
  loadBalancerClass: example.com/a
  loadBalancerSourceRanges: 192.0.2.0/24
  externalTrafficPolicy: Local
  internalTrafficPolicy: Local
  sessionAffinity: ClientIP
  ipFamilies: IPv4
  ipFamilyPolicy: PreferDualStack
  trafficDistribution: PreferClose
  EndpointSubset: {addresses: [&address {ip: 192.0.2.1}], ports: [*port]}
  EndpointAddress: *address
  Endpoint: {addresses: [192.0.2.1]}
  EndpointPort: *port
  ForZone: *named
  ForNode: *named
  EventSeries: {count: 2, lastObservedTime: "2030-01-01T00:00:00.000000Z"}
  scopes: BestEffort
  ScopedResourceSelectorRequirement: {scopeName: PriorityClass, operator: In, values: [a]}
  finalizers: example.com/a
  NamespaceSpec.finalizers: kubernetes
  podCIDR: 10.255.255.0/24
  podCIDRs: 10.255.255.0/24
  MetricSpec: {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 1}}}
  ContainerResourceMetricSource: {name: cpu, container: c, target: &average {type: AverageValue, averageValue: "1"}}
  PodsMetricSource: {metric: *named, target: *average}
  ExternalMetricSource: {metric: *named, target: *average}
  ObjectMetricSource: {metric: *named, target: *average, describedObject: *target}
  HPAScalingPolicy: {type: Pods, value: 1, periodSeconds: 1}
  selectPolicy: Min
  IngressRule: {host: example.com}
  HTTPIngressRuleValue: {paths: [{path: /, pathType: Prefix, backend: *backend}]}
  IngressClassParametersReference: *thing
  IngressClassParametersReference.scope: Cluster
  NetworkPolicyPeer: {podSelector: {}}
  NetworkPolicyPort: {port: 1}
  IPBlock: {cidr: 192.0.2.0/24}
  except: 192.0.2.0/25
  policyTypes: Egress
  unhealthyPodEvictionPolicy: AlwaysAllow
  PolicyRule: {apiGroups: [""], resources: [pods], verbs: [get]}
  Subject: {kind: User, name: a}
  apiGroup: rbac.authorization.k8s.io
  AggregationRule: {clusterRoleSelectors: [*selector]}
  RuleWithOperations: *rule
  NamedRuleWithOperations: *rule
  scope: Cluster
  failurePolicy: Ignore
  matchPolicy: Exact
  reinvocationPolicy: IfNeeded
  ServiceReference: {namespace: a, name: a}
  ServiceReference.path: /a
  MatchCondition: {name: a, expression: "true"}
  Variable: {name: a, expression: "true"}
  AuditAnnotation: {key: a, valueExpression: "'a'"}
  messageExpression: "'a'"
  Validation.reason: Invalid
  ParamKind: {apiVersion: v1, kind: ConfigMap}
  ParamRef: {name: a, parameterNotFoundAction: Allow}
  FlowDistinguisherMethod: {type: ByUser}
  matchingPrecedence: 2
  PolicyRulesWithSubjects:
    subjects: [{kind: User, user: *named}]
    nonResourceRules: [{verbs: [get], nonResourceURLs: [/a]}]
  ResourcePolicyRule: {verbs: [get], apiGroups: [a], resources: [a], clusterScope: true}
  queues: 64
  DeviceSelector: {cel: {expression: "true"}}
  DeviceSubRequest: {name: a, deviceClassName: a}
  DeviceConstraint: {matchAttribute: a/a}
  DeviceClassConfiguration: &opaque {opaque: {driver: a, parameters: {a: b}}}
  DeviceClaimConfiguration: *opaque
  DeviceToleration: {key: a}
  DeviceToleration.operator: Exists
  DeviceTaint: *taint
  Device: *named
  DeviceAttribute: {string: a}
  DeviceAttribute.version: 1.0.0
  DeviceCapacity: {value: "1"}
  allocationMode: All
  extendedResourceName: example.com/a
  CustomResourceConversion: {strategy: None}
  CustomResourceColumnDefinition: {name: a, type: string, jsonPath: .a}
  CustomResourceSubresourceScale: {specReplicasPath: .spec.a, statusReplicasPath: .status.a}
  CustomResourceSubresources.status: {}
  labelSelectorPath: .status.b
  JSONSchemaProps: {type: string}
