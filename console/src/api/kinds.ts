// The kinds that the cluster serves, from aggregated discovery (KEP-3352), and their paths.
import { keepPreviousData, useQuery } from "@tanstack/react-query";
import { useScope } from "../model/scope";
import { hasCode, request } from "./client";

const DISCOVERY = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
/** These groups compute their answers, and have no objects in the log. */
const COMPUTED_GROUPS = ["history.rutter.dev", "metrics.k8s.io"];

export const KINDS_KEY = "kinds";

/** What a path needs to know of a kind. */
export interface Resource {
  apiVersion: string;
  plural: string;
  namespaced: boolean;
}

export interface Kind extends Resource {
  /** The plural with its group, such as `deployments.apps`. */
  id: string;
  group: string;
  kind: string;
  singular: string;
  /** Such as `Deployments`. */
  title: string;
  shortNames: string[];
  verbs: string[];
  subresources: string[];
}

interface DiscoveredResource {
  resource: string;
  singularResource?: string;
  responseKind?: { kind: string };
  scope: string;
  shortNames?: string[];
  verbs?: string[];
  subresources?: { subresource: string }[];
}

interface DiscoveredGroup {
  metadata: { name?: string };
  versions?: { version: string; resources?: DiscoveredResource[] }[];
}

const builtIn = (apiVersion: string, plural: string, namespaced = true): Resource => ({
  apiVersion,
  plural,
  namespaced,
});

export const CONFIG_MAPS = builtIn("v1", "configmaps");
export const CRON_JOBS = builtIn("batch/v1", "cronjobs");
export const DAEMON_SETS = builtIn("apps/v1", "daemonsets");
export const DEFINITIONS = builtIn("apiextensions.k8s.io/v1", "customresourcedefinitions", false);
export const DEPLOYMENTS = builtIn("apps/v1", "deployments");
export const EVENTS = builtIn("v1", "events");
export const INGRESSES = builtIn("networking.k8s.io/v1", "ingresses");
export const JOBS = builtIn("batch/v1", "jobs");
export const NAMESPACES = builtIn("v1", "namespaces", false);
export const NODES = builtIn("v1", "nodes", false);
export const PODS = builtIn("v1", "pods");
export const REPLICA_SETS = builtIn("apps/v1", "replicasets");
export const SERVICES = builtIn("v1", "services");
export const STATEFUL_SETS = builtIn("apps/v1", "statefulsets");

/** The kinds of the shown moment. */
export function useKinds() {
  const { at } = useScope();
  return useQuery({
    queryKey: [KINDS_KEY, at],
    queryFn: () =>
      discover(at).catch((error) => {
        // The page reports a moment that cannot be read, and the navigation stays usable.
        if (!at || !hasCode(error, 400, 403, 410)) throw error;
        return discover(undefined);
      }),
    placeholderData: keepPreviousData,
  });
}

/** Finds a kind by its id, or by a singular with or without its group. */
export function findKind(kinds: Kind[] | undefined, name: string): Kind | undefined {
  const isSingular = (kind: Kind) =>
    [kind.singular, `${kind.singular}.${kind.group}`].includes(name);
  return kinds?.find((kind) => kind.id === name) ?? kinds?.find(isSingular);
}

/** Returns a name of the kind that `findKind`, kubectl and the debugger understand. */
export function kindName({ apiVersion = "v1", kind }: { apiVersion?: string; kind: string }) {
  const group = groupOf(apiVersion);
  const isUnambiguous = !group || ["apps", "batch"].includes(group);
  return kind.toLowerCase() + (isUnambiguous ? "" : `.${group}`);
}

export function groupOf(apiVersion: string): string {
  return apiVersion.slice(0, Math.max(apiVersion.indexOf("/"), 0));
}

export interface Place {
  namespace?: string;
  name?: string;
  /** A revision. */
  at?: string;
}

export function resourcePath(resource: Resource, { namespace, name, at }: Place = {}): string {
  const parts = [
    ...(at ? ["asof", at] : []),
    resource.apiVersion.includes("/") ? "apis" : "api",
    ...resource.apiVersion.split("/"),
    ...(resource.namespaced && namespace ? ["namespaces", namespace] : []),
    resource.plural,
    ...(name ? [name] : []),
  ];
  return `/${parts.map(encodeURIComponent).join("/")}`;
}

async function discover(at: string | undefined): Promise<Kind[]> {
  const read = (root: string) =>
    request<{ items: DiscoveredGroup[] }>(at ? `/asof/${at}${root}` : root, { accept: DISCOVERY });
  const groups = (await Promise.all([read("/api"), read("/apis")])).flatMap((list) => list.items);

  const kinds = new Map<string, Kind>();
  for (const { metadata, versions = [] } of groups) {
    // The preferred version comes first.
    for (const { version, resources = [] } of versions) {
      for (const kind of resources.map((one) => toKind(metadata.name ?? "", version, one))) {
        const isListed = kind.verbs.includes("list") && !COMPUTED_GROUPS.includes(kind.group);
        if (isListed && !kinds.has(kind.id)) kinds.set(kind.id, kind);
      }
    }
  }
  return [...kinds.values()];
}

function toKind(group: string, version: string, found: DiscoveredResource): Kind {
  const plural = found.resource;
  const kind = found.responseKind?.kind ?? plural;
  const capitalize = (letter: string, index: number) =>
    kind[index]?.toLowerCase() === letter ? kind[index] : letter;
  return {
    id: group ? `${plural}.${group}` : plural,
    apiVersion: group ? `${group}/${version}` : version,
    group,
    plural,
    kind,
    singular: found.singularResource || kind.toLowerCase(),
    title: [...plural].map(capitalize).join(""),
    namespaced: found.scope === "Namespaced",
    shortNames: found.shortNames ?? [],
    verbs: found.verbs ?? [],
    subresources: found.subresources?.map((one) => one.subresource) ?? [],
  };
}
