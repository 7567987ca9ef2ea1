// The fields of Kubernetes objects that the console reads.

/** `kubectl apply` keeps a copy of the whole object in this annotation. */
export const LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration";

export interface Metadata {
  name: string;
  namespace?: string;
  uid: string;
  resourceVersion: string;
  creationTimestamp: string;
  /** The end of the grace period. */
  deletionTimestamp?: string;
  deletionGracePeriodSeconds?: number;
  labels?: Record<string, string>;
  annotations?: Record<string, string>;
  finalizers?: string[];
  ownerReferences?: { apiVersion: string; kind: string; name: string; uid: string }[];
}

export interface Condition {
  type: string;
  status: string;
  reason?: string;
  message?: string;
  lastTransitionTime?: string;
}

export interface ContainerStatus {
  name: string;
  ready: boolean;
  restartCount: number;
  state?: {
    running?: object;
    waiting?: { reason?: string };
    terminated?: Termination;
  };
  lastState?: { terminated?: Termination };
}

/** The end of one run of a container. */
export interface Termination {
  reason?: string;
  exitCode: number;
  containerID?: string;
  finishedAt?: string;
}

type Named = { name: string };
export type Quantities = Record<string, string>;

export interface Container {
  name: string;
  image?: string;
  restartPolicy?: string;
  resources?: { requests?: Quantities; limits?: Quantities };
  env?: { valueFrom?: { configMapKeyRef?: Named; secretKeyRef?: Named } }[];
  envFrom?: { configMapRef?: Named; secretRef?: Named }[];
}

export interface PodSpec {
  containers?: Container[];
  initContainers?: Container[];
  nodeName?: string;
  serviceAccountName?: string;
  imagePullSecrets?: Named[];
  volumes?: {
    configMap?: Named;
    projected?: { sources?: { configMap?: Named; secret?: Named }[] };
    secret?: { secretName: string };
    persistentVolumeClaim?: { claimName: string };
  }[];
}

export interface LabelSelector {
  matchLabels?: Record<string, string>;
  matchExpressions?: { key: string; operator: string; values?: string[] }[];
}

type Template = { metadata?: Pick<Metadata, "labels">; spec?: PodSpec };
type Backend = { service?: Named };

/** Any object. A custom kind may give these fields other types, so check the kind first. */
export interface KubeObject {
  apiVersion: string;
  kind: string;
  metadata: Metadata;
  data?: Record<string, string>;
  binaryData?: Record<string, string>;
  spec?: PodSpec & {
    replicas?: number;
    selector?: LabelSelector;
    template?: Template;
    jobTemplate?: { spec?: { template?: Template } };
    unschedulable?: boolean;
    volumeName?: string;
    claimRef?: Named & { namespace?: string };
    defaultBackend?: Backend;
    tls?: { secretName?: string }[];
    rules?: { http?: { paths: { backend: Backend }[] } }[];
  };
  status?: {
    phase?: string;
    reason?: string;
    conditions?: Condition[];
    containerStatuses?: ContainerStatus[];
    initContainerStatuses?: ContainerStatus[];
    replicas?: number;
    readyReplicas?: number;
    updatedReplicas?: number;
    desiredNumberScheduled?: number;
    numberReady?: number;
    allocatable?: Quantities;
    capacity?: Quantities;
  };
}

export interface KubeEvent extends KubeObject {
  involvedObject: { kind: string; name: string; uid?: string };
  type?: string;
  reason?: string;
  message?: string;
  count?: number;
  lastTimestamp?: string;
}

/** Names an object, which may be deleted. */
export interface Reference {
  /** Any name of the kind that `findKind` understands. */
  kind: string;
  namespace?: string;
  name: string;
}

/** Parses the debugger's `KIND/NAME`. */
export function parseReference(object: string, namespace?: string | null): Reference {
  const [kind = "", name = ""] = object.split("/");
  return { kind, name, namespace: namespace ?? undefined };
}

export function objectName({ kind, name }: Reference): string {
  return `${kind}/${name}`;
}

/** Whether the object is one of these built-in kinds, and not a custom kind of the same name. */
export function isKind(object: Pick<KubeObject, "apiVersion" | "kind">, ...kinds: string[]) {
  const isBuiltIn = /^((apps|batch|networking\.k8s\.io)\/)?v1$/.test(object.apiVersion);
  return isBuiltIn && kinds.includes(object.kind);
}

/** The kinds that select their pods by `spec.selector`. */
export const POD_CONTROLLERS = ["Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job"];

export function podTemplate(object: KubeObject): Template | undefined {
  if (isKind(object, "Pod")) return object;
  if (isKind(object, "CronJob")) return object.spec?.jobTemplate?.spec?.template;
  return isKind(object, ...POD_CONTROLLERS) ? object.spec?.template : undefined;
}

/** Returns the label selector of a workload's pods. */
export function podSelector(object: KubeObject): string | undefined {
  if (!isKind(object, ...POD_CONTROLLERS)) return undefined;
  const { matchLabels = {}, matchExpressions = [] } = object.spec?.selector ?? {};
  const expressions = matchExpressions.map(({ key, operator, values }) => {
    if (values?.length) return `${key} ${operator.toLowerCase()} (${values.join(",")})`;
    return operator === "Exists" ? key : `!${key}`;
  });
  return [...Object.entries(matchLabels).map((pair) => pair.join("=")), ...expressions].join(",");
}

export function conditionsOf(object: KubeObject): Condition[] {
  const conditions = object.status?.conditions;
  const isText = (value: unknown) => typeof value === "string";
  const isStandard = (one: Condition | null) =>
    one && [one.type, one.status, one.reason ?? "", one.message ?? ""].every(isText);
  return Array.isArray(conditions) ? conditions.filter(isStandard) : [];
}
