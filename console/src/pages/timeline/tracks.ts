// Turns the versions of a workload, of what it owns and of what it needs into a tree of tracks.
import { fieldSelector, hasCode, request } from "../../api/client";
import { itemsOf } from "../../api/collections";
import { readHistory, readMoment, type Question } from "../../api/history";
import { JOBS, NODES, PODS, REPLICA_SETS, resourcePath, type Resource } from "../../api/kinds";
import { CRON_JOBS, DAEMON_SETS, DEPLOYMENTS, STATEFUL_SETS } from "../../api/kinds";
import { findKind, type Kind } from "../../api/kinds";
import { conditionsOf, isKind, objectName, parseReference, podSelector } from "../../api/objects";
import type { KubeEvent, KubeObject, Reference } from "../../api/objects";
import type { Mark } from "../../api/session";
import type { Episode, Need } from "../../api/why";
import { referenceTo } from "../../api/workloads";
import { localizeTimes } from "../../model/format";
import { conditionHealth, containerHealth, containerStatuses, healthOf } from "../../model/health";
import { terminationHealth, type Health } from "../../model/health";
import type { Period } from "../../model/travel";

/** Of each kind, this many pages of the newest versions are read. */
const PAGES_MAX = 4;
/** Of the objects of one owner, the newest are shown. */
const CHILDREN_MAX = 60;
const NEEDS_MAX = 30;
/** An episode begins when a node reports a crash, which may be this much later than the crash. */
const REPORT_DELAY_MS = 10_000;
export const WORKLOADS = [
  DEPLOYMENTS,
  STATEFUL_SETS,
  DAEMON_SETS,
  CRON_JOBS,
  JOBS,
  REPLICA_SETS,
  PODS,
];

export interface Segment extends Health {
  start: number;
  /** Absent while it lasts. */
  end?: number;
  /** It is drawn wide enough for its icon, however short it is. */
  isMark?: boolean;
  /** The container whose crash it marks. It is drawn before its time, over the run that it ends. */
  crashed?: string;
  /** The start of the pod's track, before which no part of a crash is drawn. */
  earliest?: number;
}

export interface Point {
  time: number;
  text: string;
  isWarning: boolean;
}

export interface Track {
  id: string;
  /** What it is, such as `Pod`. */
  type: string;
  name: string;
  reference?: Reference;
  segments: Segment[];
  points: Point[];
  children: Track[];
  isOpen?: boolean;
  /** The number of the objects that it owns, but that have no track. */
  omitted?: number;
  /** The newest crash of a container in it, or in what it owns. */
  lastCrash?: Segment;
}

/** An object from some time on. */
interface Sample {
  time: number;
  object: KubeObject;
  isDeleted: boolean;
  /** The author and the summary. Absent at the start of the period. */
  change?: string;
}

interface Samples {
  /** Oldest first. */
  samples: Sample[];
  isPartial: boolean;
}

/** The period, and the signal that ends the reading when the user leaves the page. */
type Reading = Period["terms"] & { signal: AbortSignal };

/** Reads the tracks of a workload and of the nodes. */
export async function readTracks(workload: Reference | undefined, terms: Reading) {
  const [own, nodes] = await Promise.all([
    workload && readWorkload(workload, terms),
    readSamples(NODES, terms),
  ]);
  const nodeLives = livesOf(nodes.samples);
  const nodeTracks = nodeLives.slice(0, CHILDREN_MAX).map((life) => toTrack(life, [], []));
  const tracks = own?.tracks ?? [];
  return {
    tracks,
    nodes: nodeTracks,
    isPartial: Boolean(own?.isPartial) || nodes.isPartial,
    omitted: omittedBelow(tracks) + nodeLives.length - nodeTracks.length,
  };
}

function omittedBelow(tracks: Track[]): number {
  return tracks.reduce(
    (sum, { omitted = 0, children }) => sum + omitted + omittedBelow(children),
    0,
  );
}

/** Reads one track for each need. An object without health has a bar for each version. */
export async function readNeeds(needs: Need[], kinds: Kind[], terms: Question & Reading) {
  let isPartial = false;
  const read = async ({ resource, object, name, role, ...need }: Need): Promise<Track> => {
    const namespace = need.namespace ?? undefined;
    const kind = findKind(kinds, resource);
    const question = { ...terms, namespace, name, object };
    const found = kind && (await readSamples(kind, question));
    if (found?.isPartial) isPartial = true;
    const samples = found?.samples ?? [];
    const hasHealth = samples.some(({ object }) => healthOf(object));
    const isEdit = ({ object }: Sample, index: number) =>
      JSON.stringify(object.spec) !== JSON.stringify(samples[index - 1]?.object.spec);
    const points = (hasHealth ? samples.filter(isEdit) : samples).flatMap(({ time, change }) =>
      change ? [{ time, text: change, isWarning: false }] : [],
    );
    return {
      id: `${role} ${namespace} ${object}`,
      type: role,
      name: namespace && namespace !== terms.namespace ? `${object} in ${namespace}` : object,
      reference: parseReference(object, namespace),
      segments: hasHealth ? toSegments(samples, healthOf) : versionSegments(samples),
      points,
      children: [],
    };
  };
  const tracks = await Promise.all(needs.slice(0, NEEDS_MAX).map(read));
  return { tracks, isPartial, omitted: needs.length - tracks.length };
}

/** The episode of `rutter why`, or a later crash that was too short to be an episode. */
export function lastFailure(episode: Episode | undefined, tracks: Track[]): Segment | undefined {
  const crash = newestCrash(tracks.map(({ lastCrash }) => lastCrash));
  if (!episode || (crash && crash.start > (episode.until?.time ?? Infinity))) return crash;
  const { since, until, text } = episode;
  const last = crash && crash.start >= since.time - REPORT_DELAY_MS ? ` ${crash.text}` : "";
  return { start: since.time, end: until?.time, level: "bad", text: localizeTimes(text) + last };
}

export function failureTrack(failure: Segment): Track {
  const name = "Last failure";
  return { id: "episode", type: "Episode", name, segments: [failure], points: [], children: [] };
}

function newestCrash(crashes: (Segment | undefined)[]): Segment | undefined {
  return crashes
    .filter((crash) => crash !== undefined)
    .sort((a, b) => a.start - b.start)
    .at(-1);
}

function versionSegments(samples: Sample[]): Segment[] {
  return samples.map(({ time, isDeleted, change = "Unchanged" }, index) => ({
    level: isDeleted ? "warn" : "idle",
    text: change,
    start: time,
    end: samples[index + 1]?.time,
  }));
}

async function readWorkload(workload: Reference, terms: Reading) {
  const question = { ...terms, namespace: workload.namespace };
  const named = { ...question, object: objectName(workload) };
  const [own, before, events] = await Promise.all([
    readVersions(named),
    readVersions({ ...named, since: undefined, until: terms.since, limit: 1 }).catch(orNothing),
    readVersions({ ...question, object: "events" }),
  ]);
  // The workload's last change before the period may be older than the history.
  const resource = WORKLOADS.find(({ plural }) => plural === `${workload.kind}s`);
  const start =
    before.samples.length === 0 && resource && !own.isPartial
      ? await readStart(resource, { ...question, name: workload.name }, own.samples).catch(
          orNothing,
        )
      : before;
  const samples = [...start.samples, ...own.samples];
  const latest = samples.at(-1)?.object;
  if (!latest) return { tracks: [], isPartial: own.isPartial };

  const owned = isKind(latest, "Pod")
    ? []
    : [PODS, isKind(latest, "CronJob") ? JOBS : REPLICA_SETS];
  const selection = { ...question, labelSelector: podSelector(latest) };
  const parts = await Promise.all(owned.map((resource) => readSamples(resource, selection)));
  const lives = livesOf(parts.flatMap((part) => part.samples));
  // A workload may have been deleted and created again. Only its last life is unfolded.
  const tracks = livesOf(samples)
    .slice(-CHILDREN_MAX)
    .map((life) => toTrack(life, lives, events.samples));
  for (const earlier of tracks.slice(0, -1)) earlier.isOpen = false;
  const lacksVersions = [own, events, ...parts].some((part) => part.isPartial);
  return { tracks, isPartial: lacksVersions || livesOf(samples).length > tracks.length };
}

/** Reads the objects at the start of the period, and their later versions. */
async function readSamples(
  resource: Resource,
  { name, ...question }: Question & Reading & { name?: string },
): Promise<Samples> {
  const later = await readVersions({ object: resource.plural, ...question }).catch(orNothing);
  // With a gap after the start, the objects would seem to have stayed as they were.
  if (later.isPartial) return later;
  const start = await readStart(resource, { ...question, name }, later.samples).catch(orNothing);
  return { isPartial: start.isPartial, samples: [...start.samples, ...later.samples] };
}

/** If the period begins before the history, returns the objects that have no `later` sample. */
async function readStart(
  resource: Resource,
  { namespace, name, labelSelector, since, until = "-0s" }: Question & Reading & { name?: string },
  later: Sample[],
): Promise<Samples> {
  let isPartial = false;
  const read = async (moment: string) => {
    const { revision } = await readMoment(moment, namespace);
    const path = resourcePath(resource, { namespace, at: revision });
    const query = { labelSelector, fieldSelector: fieldSelector({ "metadata.name": name }) };
    type List = KubeObject & { metadata: { continue?: string } };
    const list = await request<List>(path, { query: { ...query, limit: 500 } });
    isPartial = Boolean(list.metadata.continue);
    return itemsOf(list);
  };
  const objects = await read(since).catch(async (error) => {
    if (!hasCode(error, 410)) throw error;
    const changed = new Set(later.map(({ object }) => object.metadata.uid));
    return (await read(until)).filter(({ metadata }) => !changed.has(metadata.uid));
  });
  const samples = objects.map((object) => {
    const time = Math.max(Date.parse(since), Date.parse(object.metadata.creationTimestamp));
    return { time, object, isDeleted: false };
  });
  return { samples, isPartial };
}

async function readVersions({
  signal,
  ...question
}: Question & Pick<Reading, "signal">): Promise<Samples> {
  const { items, next } = await readHistory(
    "versions",
    { ...question, all: true },
    { pagesMax: PAGES_MAX, signal },
  );
  const samples = items.toReversed().map(({ time, content, action, who, summary }) => ({
    time: Date.parse(time),
    object: content,
    isDeleted: action === "Deleted",
    change: `${who}: ${summary}`,
  }));
  return { samples, isPartial: next !== undefined };
}

/** The period may begin before the history, and the user need not have the right to each kind. */
function orNothing(error: unknown): Samples {
  if (!hasCode(error, 403, 410)) throw error;
  return { samples: [], isPartial: false };
}

/** The samples of one object. */
type Life = [Sample, ...Sample[]];

function livesOf(samples: Sample[]): Life[] {
  return [...Map.groupBy(samples, ({ object }) => object.metadata.uid).values()] as Life[];
}

function toTrack(life: Life, others: Life[], events: Sample[]): Track {
  const [{ object }] = life;
  const { uid, name } = object.metadata;
  const isOwned = ([first]: Life) =>
    first.object.metadata.ownerReferences?.some((owner) => owner.uid === uid);
  const isEverUsed = (other: Life) => other.some(({ object }) => object.spec?.replicas !== 0);
  const used = others.filter(isOwned).filter(isEverUsed);
  const owned = used.slice(-CHILDREN_MAX);
  const rest = others.filter((other) => !isOwned(other));
  const points = events
    .filter(({ isDeleted }) => !isDeleted)
    .map(({ time, object }) => ({ time, event: object as KubeEvent }))
    .filter(({ event }) => event.involvedObject.uid === uid)
    .map(({ time, event }) => ({
      time,
      text: `${event.reason}: ${event.message}`,
      isWarning: event.type === "Warning",
    }));
  const crashes = isKind(object, "Pod") ? crashesOf(life) : [];
  const children = isKind(object, "Pod", "Node")
    ? partsOf(life, crashes)
    : owned.map((child) => toTrack(child, rest, events));
  return {
    id: uid,
    type: object.kind,
    name,
    reference: referenceTo(object),
    segments: [...toSegments(life, healthOf), ...crashes],
    points,
    children,
    isOpen: owned.length > 0,
    omitted: used.length - owned.length,
    lastCrash: newestCrash([...crashes, ...children.map(({ lastCrash }) => lastCrash)]),
  };
}

/**
 * The runs of a pod's containers that have failed. A container that starts again at once is running
 * in each version of its pod, and only `lastState` tells of its crash.
 */
function crashesOf(life: Life): Segment[] {
  const crashes = new Map<string, Segment>();
  for (const { time, object, change } of life) {
    for (const status of containerStatuses(object)) {
      const { name, state, lastState } = status;
      const hasFailed = containerHealth(status, object).level === "bad";
      for (const run of [lastState?.terminated, hasFailed ? state?.terminated : undefined]) {
        if (!run || run.exitCode === 0) continue;
        const start = Date.parse(run.finishedAt ?? "") || time;
        const id = `${name} ${run.containerID} ${run.finishedAt}`;
        // The state at the start of the period tells of a crash before it.
        if (crashes.has(id) || (change === undefined && start < time)) continue;
        const text = `Container ${name} of ${object.metadata.name}: ${terminationHealth(run).text}`;
        const mark = { start, end: start, earliest: life[0].time, isMark: true };
        crashes.set(id, { ...mark, crashed: name, level: "bad", text });
      }
    }
  }
  return [...crashes.values()];
}

/** The containers and the conditions of a pod or a node. */
function partsOf(life: Life, crashes: Segment[]): Track[] {
  const part = (type: string, name: string, read: (object: KubeObject) => Health | undefined) => ({
    id: `${life[0].object.metadata.uid} ${type} ${name}`,
    type,
    name,
    segments: [
      ...toSegments(life, read),
      ...crashes.filter(({ crashed }) => type === "Container" && crashed === name),
    ],
    points: [],
    children: [],
  });
  const containers = new Set(
    life.flatMap(({ object }) => containerStatuses(object).map(({ name }) => name)),
  );
  const conditions = new Set(
    life.flatMap(({ object }) => conditionsOf(object).map(({ type }) => type)),
  );
  return [
    ...[...containers].map((name) =>
      part(
        "Container",
        name,
        (object) =>
          containerStatuses(object)
            .filter((one) => one.name === name)
            .map((status) => containerHealth(status, object))[0],
      ),
    ),
    ...[...conditions].map((type) =>
      part(
        "Condition",
        type,
        (object) =>
          conditionsOf(object)
            .filter((one) => one.type === type)
            .map(conditionHealth)[0],
      ),
    ),
  ];
}

function toSegments(life: Sample[], read: (object: KubeObject) => Health | undefined): Segment[] {
  const segments: Segment[] = [];
  for (const { time, object, isDeleted } of life) {
    const health = isDeleted ? undefined : read(object);
    const open = segments.findLast(({ end }) => end === undefined);
    if (open && open.text === health?.text) continue;

    if (open) open.end = time;
    if (health) segments.push({ ...health, start: time });
  }
  return segments;
}

/** One track for each broken invariant, and one for each fault of each target. */
export function markTracks(marks: Mark[]): Track[] {
  // The text of a fault begins with its line of the scenario, such as `at 2s for 3s stop m2`.
  const withTarget = (mark: Mark) => ({
    ...mark,
    name: /^at \S+ (?:for \S+ )?([^:]+):/.exec(mark.text)?.[1] ?? mark.name,
  });
  const violationsFirst = marks.map(withTarget).sort((a, b) => b.type.localeCompare(a.type));
  return [...Map.groupBy(violationsFirst, ({ type, name }) => `${type} ${name}`)].map(
    ([id, members]) => {
      const [{ type, name }] = members as [Mark];
      const segments = members.map(({ time, endTime, text }): Segment => ({
        level: type === "fault" ? "warn" : "bad",
        text,
        start: Date.parse(time),
        end: Date.parse(endTime ?? time),
        isMark: true,
      }));
      return {
        id,
        type: type === "fault" ? "Fault" : "Invariant",
        name,
        segments,
        points: [],
        children: [],
      };
    },
  );
}
