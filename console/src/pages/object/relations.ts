// Finds what an object belongs to, what it owns, what it refers to, and what it needs.
import { kindName } from "../../api/kinds";
import {
  isKind,
  objectName,
  podTemplate,
  type KubeObject,
  type Reference,
} from "../../api/objects";
import type { Need } from "../../api/why";
import { referenceTo } from "../../api/workloads";

/** More objects than this in one column are counted. */
const COLUMN_NODES_MAX = 12;

export interface Relation {
  /** `KIND/NAME`, followed by `/NAMESPACE` outside the namespace of the subject. */
  source: string;
  target: string;
  isOwnership: boolean;
}

export interface MapNode {
  id: string;
  /** Absent if the object is known only by a reference to it. */
  object?: KubeObject;
  role?: Need["role"];
  column: number;
}

export type Needed = Omit<MapNode, "column">;

/** `home` is the namespace of the subject. */
export function idOf(object: KubeObject, home: string | undefined): string {
  return qualify(referenceTo(object), home);
}

function qualify(reference: Reference, home: string | undefined): string {
  const { namespace = home } = reference;
  return objectName(reference) + (namespace === home ? "" : `/${namespace}`);
}

/** Returns the objects that lead to the subject or follow from it, in columns. */
export function mapAround(subject: KubeObject, others: KubeObject[], needs: Needed[]) {
  const home = subject.metadata.namespace;
  const subjectId = idOf(subject, home);
  const isRetired = (object: KubeObject) =>
    isKind(object, "ReplicaSet") && !object.spec?.replicas && !object.status?.replicas;
  const objects = new Map(
    [...others.filter((one) => !isRetired(one)), subject].map((one) => [idOf(one, home), one]),
  );
  const all = [...objects.values()];
  const needed = new Map(needs.map((need) => [need.id, need]));
  // A backend has its own map, which shows its pods and its configuration.
  const isOfBackend = ({ source }: Relation) =>
    source !== subjectId && needed.get(source)?.role === "Backend";
  const relations = [
    ...all.flatMap((object) => relationsOf(object, subject, all)),
    ...needs.flatMap((need) => relationsTo(need, subjectId, needs)),
  ].filter((relation) => !isOfBackend(relation));

  const columns = new Map([[subjectId, 0]]);
  for (const [from, to, step] of [
    ["source", "target", 1],
    ["target", "source", -1],
  ] as const) {
    const queue = [subjectId];
    for (const id of queue) {
      for (const relation of relations.filter((one) => one[from] === id)) {
        if (columns.has(relation[to])) continue;
        columns.set(relation[to], (columns.get(id) ?? 0) + step);
        queue.push(relation[to]);
      }
    }
  }

  const nodes: MapNode[] = [...columns].map(([id, column]) => ({
    id,
    column,
    object: objects.get(id) ?? needed.get(id)?.object,
    role: needed.get(id)?.role,
  }));
  const grouped = [...Map.groupBy(nodes, (node) => node.column).values()].map((members) =>
    members.slice(0, COLUMN_NODES_MAX),
  );
  const shown = new Set(grouped.flat().map(({ id }) => id));
  const isShown = ({ source, target }: Relation) => shown.has(source) && shown.has(target);
  const unique = new Map(
    relations.filter(isShown).map((one) => [`${one.source} ${one.target}`, one]),
  );
  return { columns: grouped, relations: [...unique.values()], omitted: nodes.length - shown.size };
}

function relationsTo({ id, role, object }: Needed, subject: string, needs: Needed[]): Relation[] {
  if (role === "Service") return [{ source: id, target: subject, isOwnership: false }];
  const services = needs.filter(
    (one) => one.role === "Dependency" && one.object && object && selects(one.object, object),
  );
  const sources = services.length > 0 ? services.map((one) => one.id) : [subject];
  return sources.map((source) => ({ source, target: id, isOwnership: false }));
}

function relationsOf(object: KubeObject, subject: KubeObject, all: KubeObject[]): Relation[] {
  const home = subject.metadata.namespace;
  const id = idOf(object, home);
  const { namespace, ownerReferences: owners = [] } = object.metadata;
  // An owned pod would repeat the references of its workload, but only the pod knows its node.
  const hasOwnReferences = object === subject || owners.length === 0 || isKind(subject, "Node");
  const used = hasOwnReferences ? referencesOf(object, all) : [];
  const relations = [
    ...owners.map((owner) => ({
      source: qualify({ kind: kindName(owner), name: owner.name, namespace }, home),
      target: id,
      isOwnership: true,
    })),
    ...used.map((target) => ({ source: id, target: qualify(target, home), isOwnership: false })),
  ];
  const claim = isKind(object, "PersistentVolume") ? object.spec?.claimRef : undefined;
  if (claim) {
    const source = qualify({ ...claim, kind: "persistentvolumeclaim" }, home);
    relations.push({ source, target: id, isOwnership: false });
  }
  return relations;
}

function referencesOf(object: KubeObject, all: KubeObject[]): Reference[] {
  const named = (kind: string, name?: string) => (name ? [{ kind, name }] : []);
  const isTop = ({ metadata }: KubeObject) => !metadata.ownerReferences?.length;
  const { spec } = object;
  if (isKind(object, "PersistentVolumeClaim")) return named("persistentvolume", spec?.volumeName);
  if (isKind(object, "Service"))
    return all.filter((other) => isTop(other) && selects(object, other)).map(referenceTo);
  if (isKind(object, "Ingress")) {
    const backends =
      spec?.rules?.flatMap((rule) => rule.http?.paths.map((path) => path.backend)) ?? [];
    return [
      ...[spec?.defaultBackend, ...backends].flatMap((one) => named("service", one?.service?.name)),
      ...(spec?.tls ?? []).flatMap(({ secretName }) => named("secret", secretName)),
    ];
  }

  const {
    containers = [],
    initContainers = [],
    volumes = [],
    imagePullSecrets = [],
    serviceAccountName,
    nodeName,
  } = podTemplate(object)?.spec ?? {};
  const sources = [...initContainers, ...containers].flatMap(({ env = [], envFrom = [] }) => [
    ...envFrom,
    ...env.map(({ valueFrom }) => ({
      configMapRef: valueFrom?.configMapKeyRef,
      secretRef: valueFrom?.secretKeyRef,
    })),
  ]);
  return [
    ...sources.flatMap((one) => [
      ...named("configmap", one.configMapRef?.name),
      ...named("secret", one.secretRef?.name),
    ]),
    ...volumes.flatMap((one) => [
      ...named("configmap", one.configMap?.name),
      ...named("secret", one.secret?.secretName),
      ...named("persistentvolumeclaim", one.persistentVolumeClaim?.claimName),
    ]),
    ...volumes
      .flatMap(({ projected }) => projected?.sources ?? [])
      // Each pod gets the cluster's certificate with its token.
      .filter(({ configMap }) => configMap?.name !== "kube-root-ca.crt")
      .flatMap((one) => [
        ...named("configmap", one.configMap?.name),
        ...named("secret", one.secret?.name),
      ]),
    ...imagePullSecrets.flatMap(({ name }) => named("secret", name)),
    ...(serviceAccountName === "default" ? [] : named("serviceaccount", serviceAccountName)),
    ...named("node", nodeName),
  ];
}

function selects(service: KubeObject, workload: KubeObject): boolean {
  const wanted = Object.entries(service.spec?.selector ?? {});
  const labels = podTemplate(workload)?.metadata?.labels;
  const isLocal = service.metadata.namespace === workload.metadata.namespace;
  return isLocal && wanted.length > 0 && wanted.every(([key, value]) => labels?.[key] === value);
}
