// Moves between moments, and says which period the time bar shows.
import { useLocation, useNavigate } from "@tanstack/react-router";
import { useMay } from "../api/access";
import { hasCode } from "../api/client";
import { readHistory, readMoment, useMoment, type Moment } from "../api/history";
import { queryClient } from "../api/queries";
import { useNow, useSession } from "../api/session";
import { showToast } from "../ui/toasts";
import { DAY, HOUR, MINUTE, SECOND, rfc3339 } from "./format";
import { keepScope, useParameters, useScope, useSetParameters } from "./scope";

export const SPANS: Record<string, number> = {
  "15m": 15 * MINUTE,
  "1h": HOUR,
  "6h": 6 * HOUR,
  "24h": DAY,
};

const CLOCK_TIME = /^([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?$/;

export interface Period {
  span: string;
  start: number;
  end: number;
  /** The same period for the debugger. These change only once a minute. */
  terms: { since: string; until?: string };
}

/** Whether the user may read the past of the namespace. */
export function useMayTravel(namespace: string | undefined): boolean | undefined {
  const { isStopped } = useScope();
  const resource = "moments.history.rutter.dev";
  const may = useMay(!isStopped && { verb: "get", resource, namespace });
  return isStopped || may;
}

/** Says why the URL's moment cannot be shown: it has expired, or it is in the future. */
export function useMomentError(): Error | undefined {
  const { at, namespace } = useScope();
  const { error } = useMoment(at, namespace);
  return error && hasCode(error, 400, 410) ? error : undefined;
}

/** The period ends now, unless the shown moment is older than that. */
export function usePeriod(): Period {
  const { first, mode } = useSession();
  const { at, namespace } = useScope();
  const { span: wanted = "" } = useParameters();
  const span = Object.hasOwn(SPANS, wanted) ? wanted : mode === "stopped" ? "24h" : "1h";
  const length = SPANS[span] ?? HOUR;
  const now = useNow(SECOND);
  const shown = useMoment(at, namespace).data?.time ?? now;

  const isRecent = shown >= now - length;
  const end = isRecent ? now : shown + length / 2;
  const start = Math.min(Math.max(end - length, first?.time ?? 0), end - SECOND);
  const since = rfc3339(Math.floor(start / MINUTE) * MINUTE);
  return { span, start, end, terms: { since, until: isRecent ? undefined : rfc3339(end) } };
}

export function useTravel() {
  const session = useSession();
  const { namespace, at } = useScope();
  const navigate = useNavigate();
  const setParameters = useSetParameters();
  const isComparing = useLocation({ select: ({ pathname }) => pathname === "/compare" });

  /** Returns the revision of a time or of the user's words; nothing for the present. */
  const resolve = async (when: number | string): Promise<string | undefined> => {
    const present = session.last?.time ?? session.now() - SECOND;
    if (typeof when === "number" && when >= present) return undefined;
    // The first revision was written at some point of its second.
    const isFirst = typeof when === "number" && when < (session.first?.time ?? 0) + SECOND;
    const text = typeof when === "number" ? rfc3339(when) : momentText(when, session.now());
    if (text === undefined) return undefined;
    const moment = await readMoment(isFirst ? "1" : text, namespace);
    queryClient.setQueryData<Moment>(["moment", moment.revision], moment);
    return moment.revision;
  };
  const show = (revision: string | undefined) => setParameters({ at: revision, from: undefined });
  const report = (error: Error) => showToast({ level: "warn", text: error.message });

  const compare = async (earlier: number | string, later: number | string) => {
    const [from, to] = await Promise.all([resolve(earlier), resolve(later)]);
    await navigate({ to: "/compare", search: keepScope({ from, at: to }) });
  };
  const step = async (direction: "back" | "forward") => {
    const revision = await (direction === "back" ? changeBefore : changeAfter)(namespace, at);
    if (!revision && direction === "back") return;
    // On the page Compare, a step moves only the later end.
    if (isComparing) setParameters({ at: revision?.toString() });
    else show(revision?.toString());
  };
  return {
    toNow: () => show(undefined),
    to: (when: number | string) => void resolve(when).then(show, report),
    compare: (...ends: Parameters<typeof compare>) => void compare(...ends).catch(report),
    step: (direction: "back" | "forward") => void step(direction).catch(report),
  };
}

/** Turns the words that `rutter asof` takes into those of the API. */
function momentText(words: string, now: number): string | undefined {
  const text = words.trim();
  if (text === "" || text === "now") return undefined;
  if (text === "yesterday") return "-24h";
  if (/^(\d+[dhms])+$/.test(text)) return `-${text}`;
  if (/^\d{4}-\d\d-\d\d \d\d:\d\d/.test(text) && Date.parse(text)) return rfc3339(Date.parse(text));

  const [, hours, minutes, seconds = 0] = CLOCK_TIME.exec(text) ?? [];
  if (!hours) return text;
  const time = new Date(now).setHours(Number(hours), Number(minutes), Number(seconds), 0);
  return rfc3339(time > now ? time - DAY : time);
}

async function changeBefore(namespace: string | undefined, at: string | undefined) {
  const question = { namespace, until: at, limit: 2 };
  const { items, next } = await readHistory("changes", question, { pagesMax: 4 });
  const found = items.find((change) => String(change.revision) !== at);
  if (next && !found) throw new Error("The previous change is too far back. Use the time bar.");
  return found?.revision;
}

async function changeAfter(namespace: string | undefined, at: string | undefined) {
  if (!at) return undefined;
  // The list has the newest change first.
  const { items, next } = await readHistory("changes", { namespace, since: at }, { pagesMax: 20 });
  if (next) throw new Error("Too many changes follow to find the next one. Use the time bar.");
  return items.at(-1)?.revision;
}
