// The tab Summary: an object's explanation, row, resources, containers, pods, conditions and data.
import type { ReactNode } from "react";
import { isCreationAge, nameSelection, useTable, type Selection } from "../../api/collections";
import { PODS, kindName } from "../../api/kinds";
import { LAST_APPLIED, conditionsOf, isKind, podSelector, podTemplate } from "../../api/objects";
import { objectName, type KubeObject, type Reference } from "../../api/objects";
import { useExplanation } from "../../api/why";
import { assessPart } from "../../model/explanation";
import { count, dateAndClock, valueText } from "../../model/format";
import {
  conditionHealth,
  containerHealth,
  containerStatuses,
  worstFirst,
} from "../../model/health";
import { HealthIcon, HealthLabel } from "../../ui/health";
import { Ago, Card, Scroller } from "../../ui/layout";
import { ObjectLink } from "../../ui/links";
import { FullExplanation } from "./explanation";
import type { Subject } from "./object";
import { Resources } from "./resources";

const PODS_MAX = 20;
const VALUE_CHARACTERS_MAX = 2_000;

type Pair = [string, ReactNode];

export function Summary(subject: Subject) {
  const { object, isDeleted } = subject;
  const { labels = {}, annotations = {} } = object.metadata;
  // Tools copy the values of a Secret into its annotations.
  const isSecret = isKind(object, "Secret");
  const values = (map: Record<string, string>, isHidden: boolean): Pair[] =>
    Object.entries(map)
      .filter(([key]) => key !== LAST_APPLIED)
      .map(([key, value]) => [key, isHidden ? "(hidden)" : shorten(value)]);
  const pods = isDeleted ? undefined : podsOf(object);

  return (
    <Scroller label="Summary">
      <FullExplanation {...subject} />
      <div className="grid items-start gap-4 p-4 @4xl:grid-cols-2">
        <div className="min-w-0 space-y-4">
          <Details {...subject} />
          <Pairs title="Labels" pairs={values(labels, false)} />
          <Pairs title="Annotations" pairs={values(annotations, isSecret)} />
        </div>
        <div className="min-w-0 space-y-4">
          {pods && <Resources object={object} pods={pods} />}
          {pods && !isKind(object, "Pod", "Node") && (
            <Pods selection={pods} owner={subject.reference} />
          )}
          <Containers object={object} />
          <Conditions object={object} />
          {pods && isKind(object, "Node") && <Pods selection={pods} owner={subject.reference} />}
          {isKind(object, "ConfigMap", "Secret") && (
            <Pairs title="Data" pairs={values(object.data ?? {}, isSecret)} />
          )}
          {isKind(object, "ConfigMap") && (
            <Pairs title="Binary data" pairs={sizes(object.binaryData ?? {})} />
          )}
        </div>
      </div>
    </Scroller>
  );
}

function podsOf(object: KubeObject): Selection | undefined {
  const { namespace, name } = object.metadata;
  if (isKind(object, "Pod")) return nameSelection(namespace, name);
  if (isKind(object, "Node")) return { fieldSelector: `spec.nodeName=${name}` };
  const labelSelector = podSelector(object);
  return labelSelector ? { namespace, labelSelector } : undefined;
}

function Details({ kind, object: { metadata } }: Subject) {
  const { namespace, name, ownerReferences = [], finalizers = [] } = metadata;
  const { columns = [], items = [] } = useTable(kind, nameSelection(namespace, name));
  const cells = columns.flatMap((column, index): Pair[] => {
    const { name } = column;
    const cell = items[0]?.cells[index] ?? "";
    const isRepeated = ["Name", "Created At"].includes(name) || isCreationAge(column);
    const isShown = !isRepeated && cell !== "" && cell !== "<none>";
    return isShown ? [[name, valueText(cell)]] : [];
  });
  const owners = ownerReferences.map((owner): Pair => [
    "Owner",
    <ObjectLink
      to={{ kind: kindName(owner), namespace, name: owner.name }}
      className="font-sans text-sm"
    />,
  ]);
  const pairs: Pair[] = [
    ...cells,
    ...owners,
    ...finalizers.map((finalizer): Pair => ["Finalizer", finalizer]),
    ["Created", dateAndClock(Date.parse(metadata.creationTimestamp))],
    ["Revision", metadata.resourceVersion],
  ];
  return <Pairs title="Details" pairs={pairs} />;
}

function Pairs({ title, pairs }: { title: string; pairs: Pair[] }) {
  if (pairs.length === 0) return null;
  return (
    <Card title={title}>
      <dl className="grid grid-cols-[fit-content(50%)_1fr] gap-x-4 gap-y-2 p-3 wrap-anywhere">
        {pairs.map(([key, value], index) => (
          <div key={index} className="contents">
            <dt className="min-w-28 text-muted">{key}</dt>
            <dd className="font-mono text-xs/5 whitespace-pre-wrap">{value}</dd>
          </div>
        ))}
      </dl>
    </Card>
  );
}

function Pods({ selection, owner }: { selection: Selection; owner: Reference }) {
  const { explanation } = useExplanation(owner.namespace, objectName(owner));
  const { items, columns = [] } = useTable(PODS, selection);
  if (!items?.length) return null;
  const rows = items.map((row) => {
    const health = assessPart(row.health, { kind: "pod", ...row.metadata }, explanation);
    return { ...row, health };
  });
  const shown = worstFirst(rows, (row) => row.health).slice(0, PODS_MAX);
  const cellOf = (cells: unknown[], wanted: string) =>
    String(cells[columns.findIndex(({ name }) => name === wanted)]);
  return (
    <Card
      title="Pods"
      detail={items.length > PODS_MAX ? `${PODS_MAX} of ${items.length}` : items.length}
    >
      <ul className="py-1">
        {shown.map(({ metadata: { namespace, name }, cells, health }) => (
          <li key={`${namespace}/${name}`} className="flex h-8 items-center gap-4 px-3">
            <ObjectLink to={{ kind: "pod", namespace, name }} className="flex-1 truncate">
              {name}
            </ObjectLink>
            <span className="text-muted tabular-nums">{cellOf(cells, "Ready")}</span>
            <span className="w-40">{health && <HealthLabel {...health} />}</span>
          </li>
        ))}
      </ul>
    </Card>
  );
}

function Containers({ object }: { object: KubeObject }) {
  const { initContainers = [], containers = [] } = podTemplate(object)?.spec ?? {};
  if (containers.length === 0) return null;
  return (
    <Card title="Containers">
      <ul className="divide-y">
        {[...initContainers, ...containers].map(({ name, image }) => {
          const status = containerStatuses(object).find((one) => one.name === name);
          return (
            <li key={name} className="flex items-center gap-4 px-3 py-2">
              <div className="min-w-0 flex-1 wrap-anywhere">
                <p className="font-medium">{name}</p>
                <code className="text-muted">{image}</code>
              </div>
              {status && (
                <span className="text-muted">{count(status.restartCount, "restart")}</span>
              )}
              {status && <HealthLabel {...containerHealth(status, object)} />}
            </li>
          );
        })}
      </ul>
    </Card>
  );
}

function Conditions({ object }: { object: KubeObject }) {
  const conditions = conditionsOf(object);
  if (conditions.length === 0) return null;
  return (
    <Card title="Conditions">
      <ul className="space-y-2 p-3">
        {conditions.map((condition) => (
          <li key={condition.type} className="flex gap-2">
            <HealthIcon level={conditionHealth(condition).level} className="mt-0.75" />
            <div className="min-w-0 flex-1 wrap-anywhere">
              <span className="mr-2 font-medium">{condition.type}</span>
              <span className="text-muted">{condition.status}</span>
              <p className="text-xs text-muted">{condition.message ?? condition.reason}</p>
            </div>
            {condition.lastTransitionTime && <Ago time={condition.lastTransitionTime} />}
          </li>
        ))}
      </ul>
    </Card>
  );
}

function shorten(value: string): string {
  const rest = value.length - VALUE_CHARACTERS_MAX;
  if (rest <= 0) return value;
  const shown = value.slice(0, VALUE_CHARACTERS_MAX);
  return `${shown}… The tab YAML has ${count(rest, "more character")}.`;
}

/** The values are in base64. */
function sizes(map: Record<string, string>): Pair[] {
  return Object.entries(map).map(([key, value]) => [key, count(atob(value).length, "byte")]);
}
