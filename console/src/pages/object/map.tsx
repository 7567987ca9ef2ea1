// The tab Map: owners, owned objects, references, and what a workload needs.
import { useQuery } from "@tanstack/react-query";
import { Background, Handle, Position, ReactFlow, type Node, type NodeProps } from "@xyflow/react";
import "@xyflow/react/dist/base.css";
import clsx from "clsx";
import { Waypoints } from "lucide-react";
import { useMemo } from "react";
import { fieldSelector, hasCode, request } from "../../api/client";
import { itemsOf } from "../../api/collections";
import * as kinds from "../../api/kinds";
import {
  isKind,
  objectName,
  parseReference,
  podTemplate,
  type KubeObject,
} from "../../api/objects";
import { momentKey } from "../../api/queries";
import { useExplanation, type Explanation, type Need } from "../../api/why";
import { iconOf } from "../../frame/navigation";
import { assessPart } from "../../model/explanation";
import { count } from "../../model/format";
import { healthOf } from "../../model/health";
import { useScope } from "../../model/scope";
import { HealthIcon } from "../../ui/health";
import { ObjectLink } from "../../ui/links";
import { Notice, Pending } from "../../ui/notices";
import type { Subject } from "./object";
import { idOf, mapAround, type MapNode, type Needed } from "./relations";

const RELATED = [
  kinds.INGRESSES,
  kinds.SERVICES,
  kinds.DEPLOYMENTS,
  kinds.STATEFUL_SETS,
  kinds.DAEMON_SETS,
  kinds.CRON_JOBS,
  kinds.JOBS,
  kinds.REPLICA_SETS,
  kinds.PODS,
];
const READ_PER_KIND = 500;
const NODE_SIZE = { width: 248, height: 48 };
const PITCH = { x: 288, y: 64 };
const NODE_TYPES = { object: ObjectNode };

type FlowNode = Node<{
  node: MapNode;
  namespace?: string;
  isSubject: boolean;
  answer?: Explanation;
}>;

export default function ObjectMap(subject: Subject) {
  const { object } = subject;
  const { namespace } = object.metadata;
  const { at } = useScope();
  const node = isKind(object, "Node") ? object.metadata.name : undefined;
  const { data, error } = useQuery({
    queryKey: [momentKey(at), "related", namespace, node],
    queryFn: () => readRelated(namespace, node, at),
  });
  const others = data?.objects;
  const { explanation: answer, isPending } = useExplanation(
    namespace,
    objectName(subject.reference),
  );
  const needs = useNeeded(subject);
  const map = useMemo(
    () => others && mapAround(object, others, needs ?? []),
    [object, others, needs],
  );
  if (!map) return <Pending error={error} />;
  const unread = data?.unread.length
    ? ` Not all of these were read: ${data.unread.join(", ")}.`
    : "";
  if (map.relations.length === 0) {
    if (isPending || !needs) return <Pending />;
    return (
      <Notice icon={Waypoints} title="No relation is known">
        The map knows owners, and the references of workloads, Services, Ingresses and claims.
        {unread}
      </Notice>
    );
  }

  const nodes = map.columns.flatMap((members) =>
    members.map((node, row): FlowNode => ({
      id: node.id,
      type: "object",
      ...NODE_SIZE,
      position: { x: node.column * PITCH.x, y: (row - members.length / 2) * PITCH.y },
      data: { node, namespace, isSubject: node.id === idOf(object, namespace), answer },
    })),
  );
  const edges = map.relations.map(({ source, target, isOwnership }) => ({
    id: `${source} ${target}`,
    source,
    target,
    ariaLabel: `${source} ${isOwnership ? "owns" : "refers to"} ${target}`,
    style: { strokeDasharray: isOwnership ? undefined : "4 4", strokeWidth: 1.5 },
  }));
  return (
    <div className="relative min-h-0 flex-1 bg-inset">
      <ReactFlow
        key={map.columns.map(({ length }) => length).join()}
        nodes={nodes}
        edges={edges}
        nodeTypes={NODE_TYPES}
        fitView
        fitViewOptions={{ maxZoom: 1, padding: "16px" }}
        minZoom={0.3}
        nodesDraggable={false}
        nodesConnectable={false}
        nodesFocusable={false}
        edgesFocusable={false}
      >
        <Background gap={16} />
      </ReactFlow>
      <p className="absolute bottom-2 left-4 text-xs text-muted">
        A solid line leads to an owned object, a dashed one to a reference or a need.
        {map.omitted > 0 && ` Left out: ${count(map.omitted, "object")}.`}
        {unread}
      </p>
    </div>
  );
}

function ObjectNode({ data: { node, namespace, isSubject, answer } }: NodeProps<FlowNode>) {
  const [, , otherNamespace] = node.id.split("/");
  const reference = parseReference(node.id, otherNamespace ?? namespace);
  const kind = kinds.findKind(kinds.useKinds().data, reference.kind);
  const health = assessPart(node.object && healthOf(node.object), reference, answer);
  const Icon = iconOf(kind?.id);
  return (
    <>
      <Handle type="target" position={Position.Left} className="invisible" />
      <ObjectLink
        to={{
          ...reference,
          namespace: kind?.namespaced === false ? undefined : reference.namespace,
        }}
        search={{ tab: "map" }}
        className={clsx(
          "flex h-full items-center gap-2.5 rounded-md! border bg-raised px-3 hover:no-underline!",
          isSubject ? "border-accent ring-3 ring-accent/15" : "border-edge hover:border-muted",
        )}
      >
        <Icon className="text-muted" />
        <span className="min-w-0 flex-1">
          <span className="block truncate text-[11px]/4 font-normal text-muted">
            {kind?.kind ?? reference.kind}
            {otherNamespace && ` in ${otherNamespace}`}
            {isCalled(node) && ` · ${node.role}`}
          </span>
          <span title={reference.name} className="block truncate text-xs">
            {reference.name}
          </span>
        </span>
        {health && <HealthIcon level={health.level} />}
      </ObjectLink>
      <Handle type="source" position={Position.Right} className="invisible" />
    </>
  );
}

function isCalled({ role }: Pick<Needed, "role">): boolean {
  return role === "Dependency" || role === "Backend";
}

/** Dependencies and backends are read for their selectors and their health. */
function useNeeded({ reference, object }: Subject): Needed[] | undefined {
  const { at } = useScope();
  const { data: known } = kinds.useKinds();
  const { explanation } = useExplanation(reference.namespace, objectName(reference));
  // For a Service or an Ingress, the needs are those of a workload behind it.
  const needs = (podTemplate(object) && explanation?.needs) ?? [];

  const read = async ({ resource, name, role, ...need }: Need): Promise<Needed> => {
    const kind = kinds.findKind(known, resource);
    const namespace = need.namespace ?? reference.namespace;
    const local = kind ? `${kinds.kindName(kind)}/${name}` : need.object;
    const id = namespace === reference.namespace ? local : `${local}/${namespace}`;
    if (!kind || !isCalled({ role })) return { id, role };

    // A need that is missing or forbidden is drawn without its health.
    const path = kinds.resourcePath(kind, { namespace, name, at });
    return { id, role, object: await request<KubeObject>(path).catch(() => undefined) };
  };
  return useQuery({
    queryKey: [momentKey(at), "needed", reference.namespace, needs],
    queryFn: () => Promise.all(needs.map(read)),
    enabled: known !== undefined,
  }).data;
}

/** Reads the objects of a namespace, or the pods of a node. `unread` has the incomplete kinds. */
async function readRelated(namespace?: string, node?: string, at?: string) {
  type List = KubeObject & { metadata: { continue?: string } };
  const query = { limit: READ_PER_KIND, fieldSelector: fieldSelector({ "spec.nodeName": node }) };
  const read = async (resource: kinds.Resource) => {
    const path = kinds.resourcePath(resource, { namespace, at });
    const list = await request<List>(path, { query }).catch((error) => {
      // The map has what the user may read.
      if (!hasCode(error, 403)) throw error;
    });
    const isWhole = list && !list.metadata.continue;
    return { objects: list ? itemsOf(list) : [], unread: isWhole ? [] : [resource.plural] };
  };
  const ofCluster = node ? [kinds.PODS] : [];
  const lists = await Promise.all((namespace ? RELATED : ofCluster).map(read));
  return {
    objects: lists.flatMap(({ objects }) => objects),
    unread: lists.flatMap(({ unread }) => unread),
  };
}
