// How the console is served, who the user is, and which time the cluster has.
import { createContext, use, useEffect, useState } from "react";
import { nameDirectory } from "../model/shell";
import { review } from "./access";
import { hasCode, request, send } from "./client";
import { readMoment, type Moment } from "./history";

/** A difference of the clocks below this may be only the rounding of the header `Date`. */
const CLOCK_TOLERANCE_MS = 2_000;

/** A fault or a broken invariant of a simulated run. */
export interface Mark {
  type: "fault" | "violation";
  name: string;
  text: string;
  time: string;
  endTime: string | null;
}

/** The content of `session.json`. */
export interface Serving {
  mode: "member" | "lent" | "stopped";
  context: string | null;
  namespace: string | null;
  dir: string | null;
  marks?: Mark[];
  /** Present if `dir` is the recording of another cluster. A recorder in a pod has no context. */
  recording?: { context: string | null };
}

export interface Session extends Serving {
  marks: Mark[];
  user?: string;
  /** The namespace that is shown if the URL names none. Absent for all namespaces. */
  home?: string;
  /** The first revision, if it is still kept. */
  first?: Moment;
  /** The last revision of a directory in which no cluster runs. */
  last?: Moment;
  /** The cluster's time in milliseconds. It stands still in a stopped directory. */
  now(): number;
}

export const SessionContext = createContext<Session | undefined>(undefined);

export function useSession(): Session {
  const session = use(SessionContext);
  if (!session) throw new Error("pages are rendered only within a session");
  return session;
}

/** Returns the cluster's time, and renders the component again at each interval. */
export function useNow(intervalMs: number): number {
  const session = useSession();
  const [, setTicks] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTicks((ticks) => ticks + 1), intervalMs);
    return () => clearInterval(timer);
  }, [intervalMs]);
  return session.now();
}

export function readServing(): Promise<Serving> {
  return request("/console/session.json");
}

export async function openSession(serving: Serving): Promise<Session> {
  nameDirectory(serving.dir);
  const marks = serving.marks ?? [];
  const first = readMoment("1").catch((error) => {
    if (!hasCode(error, 401, 403, 410)) throw error;
    return undefined;
  });
  if (serving.mode === "stopped") {
    const [last, oldest] = await Promise.all([readMoment("-0s"), first]);
    // Times are cut to seconds, and an invariant may break after the last entry.
    const end = Math.max(last.time, ...marks.map((mark) => Date.parse(mark.time))) + 999;
    return { ...serving, marks, first: oldest, last, now: () => end };
  }

  const [{ user, clockOffsetMs }, seesAll, oldest] = await Promise.all([
    identify(),
    review({ verb: "list", resource: "pods" }),
    first,
  ]);
  const chosen = serving.namespace === "default" ? undefined : (serving.namespace ?? undefined);
  const own = /^system:serviceaccount:([^:]+):/.exec(user)?.[1] ?? "default";
  const home = chosen ?? (seesAll ? undefined : own);
  return { ...serving, marks, user, home, first: oldest, now: () => Date.now() + clockOffsetMs };
}

async function identify(): Promise<{ user: string; clockOffsetMs: number }> {
  const response = await send("/apis/authentication.k8s.io/v1/selfsubjectreviews", {
    method: "POST",
    body: { apiVersion: "authentication.k8s.io/v1", kind: "SelfSubjectReview" },
  });
  const offset = Date.parse(response.headers.get("Date") ?? "") - Date.now();
  const user = (await response.json()).status.userInfo.username;
  return { user, clockOffsetMs: Math.abs(offset) > CLOCK_TOLERANCE_MS ? offset : 0 };
}
