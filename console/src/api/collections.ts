// Hooks for the objects of a kind: watched in the present, and read once in the past.
import { useEffect, useState } from "react";
import { healthOf, type Health } from "../model/health";
import { useScope } from "../model/scope";
import { useReportStale } from "../model/stale";
import { fieldSelector, isTransient, request, type Parameters } from "./client";
import { resourcePath, type Resource } from "./kinds";
import { isKind, type KubeObject, type Metadata } from "./objects";
import { noticeChange } from "./refresh";
import { useSession } from "./session";
import { reflect, type WatchEvent } from "./watch";

/** The first page fills the screen, so that a moment appears before all of it is read. */
const FIRST_PAGE_ITEMS = 100;
const PAGE_ITEMS = 500;
/** Events within this time are rendered together. */
const BATCH_MS = 100;
/** A Table tells a column's field only in its description: Rutter's own, or that of Kubernetes. */
const CREATION_DESCRIPTION =
  /^The (time since creation|creation time)\.$|^CreationTimestamp | \.metadata\.creationTimestamp$/;

export interface Column {
  name: string;
  priority: number;
  description?: string;
}

export interface Row {
  metadata: Pick<
    Metadata,
    "name" | "namespace" | "creationTimestamp" | "labels" | "resourceVersion"
  >;
  cells: unknown[];
  /** Only the row of a pod has it. */
  health?: Health;
}

export interface Collection<T> {
  /** Ordered by namespace and name. Absent until the first page has arrived. */
  items?: T[];
  columns?: Column[];
  /** The number of items that have not arrived yet. */
  remaining: number;
  /** The items are still those of the previous moment. */
  isStale: boolean;
  error?: Error;
}

export interface Selection {
  namespace?: string;
  labelSelector?: string;
  fieldSelector?: string;
}

/** A list, a Table, or the object of a watch event. */
interface Answer extends KubeObject {
  metadata: Metadata & { continue?: string; remainingItemCount?: number };
  items?: KubeObject[];
  rows?: { cells: unknown[]; object: KubeObject }[];
  columnDefinitions?: Column[];
}

interface Format<T> {
  accept?: string;
  watchQuery?: Parameters;
  decode(answer: Answer): T[];
}

const TABLE: Format<Row> = {
  accept: "application/json;as=Table;v=v1;g=meta.k8s.io",
  watchQuery: { accept: "table" },
  decode: ({ rows = [] }) =>
    rows.map(({ cells, object }) => {
      const { name, namespace, creationTimestamp, labels, resourceVersion } = object.metadata;
      const health = isKind(object, "Pod") ? healthOf(object) : undefined;
      const metadata = { name, namespace, creationTimestamp, labels, resourceVersion };
      return { cells, health, metadata };
    }),
};

const OBJECTS: Format<KubeObject> = {
  decode: (answer) => (answer.metadata.name ? [answer] : itemsOf(answer)),
};

/** Returns the items of a list with their kind, which the server leaves out. */
export function itemsOf(list: { apiVersion: string; kind: string; items?: KubeObject[] }) {
  const type = { apiVersion: list.apiVersion, kind: list.kind.replace(/List$/, "") };
  return (list.items ?? []).map((item) => ({ ...type, ...item }));
}

export function keyOf({ metadata }: Pick<Row, "metadata">): string {
  return metadata.namespace ? `${metadata.namespace}/${metadata.name}` : metadata.name;
}

/** Whether a column has the time since creation. A custom kind may call any field "Age". */
export function isCreationAge({ name, description = "" }: Column): boolean {
  return name === "Age" && CREATION_DESCRIPTION.test(description);
}

/** The rows that `kubectl get` prints. */
export function useTable(resource: Resource | undefined, selection: Selection = {}) {
  // The cells of a pod do not tell its health: an unready pod is "Running" too.
  const isPods = resource?.apiVersion === "v1" && resource.plural === "pods";
  return useCollection(TABLE, resource, {
    ...selection,
    includeObject: isPods ? "Object" : undefined,
  });
}

export function useObjects<T extends KubeObject>(
  resource: Resource | undefined,
  selection: Selection = {},
) {
  return useCollection(OBJECTS, resource, selection) as Collection<T>;
}

export function nameSelection(namespace: string | undefined, name: string): Selection {
  return { namespace, fieldSelector: fieldSelector({ "metadata.name": name }) };
}

function useCollection<T extends Pick<Row, "metadata">>(
  format: Format<T>,
  resource: (Resource & { verbs?: string[] }) | undefined,
  { namespace, ...query }: Selection & { includeObject?: "Object" },
): Collection<T> {
  const { last } = useSession();
  const at = useScope().at ?? last?.revision;
  const path = resource && resourcePath(resource, { namespace, at });
  const subject = JSON.stringify([resource?.apiVersion, resource?.plural, namespace, query]);
  const isWatched = !at && (resource?.verbs?.includes("watch") ?? true);
  const [state, setState] = useState<Snapshot<T> & { subject: string; path: string }>();

  useEffect(() => {
    if (!path) return;
    const controller = new AbortController();
    const publish = (snapshot: Snapshot<T>) => {
      if (!controller.signal.aborted) setState({ ...snapshot, subject, path });
    };
    follow({ format, path, query, isWatched, publish }, controller.signal);
    return () => controller.abort();
  }, [subject, path, isWatched]);

  const isStale = state?.subject === subject && state.path !== path;
  useReportStale(isStale);
  return state?.subject === subject ? { ...state, isStale } : { remaining: 0, isStale };
}

type Snapshot<T> = Omit<Collection<T>, "isStale">;

interface Source<T> {
  format: Format<T>;
  path: string;
  query: Parameters;
  isWatched: boolean;
  publish(snapshot: Snapshot<T>): void;
}

function follow<T extends Pick<Row, "metadata">>(source: Source<T>, signal: AbortSignal) {
  const { format, path, query, publish } = source;
  let known: Map<string, T> | undefined;
  let columns: Column[] | undefined;
  let batch: ReturnType<typeof setTimeout> | undefined;

  const list = async () => {
    const items: T[] = [];
    let metadata: Answer["metadata"] | undefined;
    do {
      const limit = metadata ? PAGE_ITEMS : FIRST_PAGE_ITEMS;
      const page: Answer = await request(path, {
        query: { ...query, limit, continue: metadata?.continue },
        accept: format.accept,
        signal,
      });
      metadata = page.metadata;
      columns = page.columnDefinitions ?? columns;
      items.push(...format.decode(page));
      // After a broken connection, the old items stay until the new ones are complete.
      if (!known || !metadata.continue) {
        publish({ items: [...items], columns, remaining: metadata.remainingItemCount ?? 0 });
      }
    } while (metadata.continue);
    known = new Map(items.map((item) => [keyOf(item), item]));
    return source.isWatched ? metadata.resourceVersion : undefined;
  };

  const onEvent = ({ type, object }: WatchEvent<Answer>) => {
    if (type === "BOOKMARK") return;
    for (const item of format.decode(object)) {
      if (type === "DELETED") known?.delete(keyOf(item));
      else known?.set(keyOf(item), item);
    }
    noticeChange();
    batch ??= setTimeout(() => {
      batch = undefined;
      publish({ items: [...(known?.values() ?? [])].sort(byName), columns, remaining: 0 });
    }, BATCH_MS);
  };

  const onError = (error: Error) => {
    if (!known || !isTransient(error)) publish({ error, remaining: 0 });
  };
  const watchQuery = { ...query, ...format.watchQuery };
  void reflect({ path, query: watchQuery, list, onEvent, onError }, signal);
}

function byName({ metadata: a }: Pick<Row, "metadata">, { metadata: b }: Pick<Row, "metadata">) {
  if (a.namespace !== b.namespace) return (a.namespace ?? "") < (b.namespace ?? "") ? -1 : 1;
  return a.name < b.name ? -1 : 1;
}
