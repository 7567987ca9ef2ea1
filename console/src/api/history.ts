// The group history.rutter.dev. The crate debugger defines these messages.
import { useInfiniteQuery, useQuery } from "@tanstack/react-query";
import { fieldSelector, request } from "./client";
import { resourcePath } from "./kinds";
import type { KubeObject } from "./objects";
import { momentKey, queryClient } from "./queries";

const API_VERSION = "history.rutter.dev/v1";
const PAGE_ITEMS_MAX = 500;
/** A member ends a page early if its search is costly: a page of deletions has 64 items. */
const SHORT_PAGES_MAX = 8;
/** The pages that are read for a whole period. */
export const PERIOD_PAGES_MAX = 10;
const PERIOD_CHANGES_MAX = PERIOD_PAGES_MAX * PAGE_ITEMS_MAX;

export interface Moment {
  revision: string;
  /** In milliseconds, cut to a second. */
  time: number;
}

export interface Field {
  path: string;
  old?: unknown;
  new?: unknown;
}

export interface Origin {
  revision: number;
  time: string;
  who: string;
  author: { user: string; program: string };
}

export interface Difference {
  object: string;
  resource: string;
  namespace?: string;
  action: "Created" | "Updated" | "Terminating" | "Deleted" | "Replaced";
  fields: Field[];
  moreFields: number;
  summary: string;
}

export interface Change extends Origin, Difference {
  /** The request that began a deletion. */
  requested?: Origin;
}

export interface Version extends Change {
  content: KubeObject;
}

export interface Blame {
  lines: { text: string; path?: string; revision?: number }[];
  origins: Origin[];
}

export interface Minute {
  time: string;
  clients: number;
  components: number;
  warnings: number;
}

interface Lists {
  blames: Blame;
  changes: Change;
  differences: Difference;
  timelines: Minute;
  versions: Version;
}

export interface Question {
  namespace?: string;
  object?: string;
  since?: string;
  until?: string;
  by?: string;
  /** Words that a change must have in its author, its object or any of its changed fields. */
  search?: string;
  deleted?: boolean;
  all?: boolean;
  labelSelector?: string;
  /** The items of one page. */
  limit?: number;
}

export interface Page<T> {
  items: T[];
  /** Continues the list. */
  next?: string;
}

/** Resolves a revision, an RFC 3339 time, an age such as `-15m`, or a mark. */
export async function readMoment(text: string, namespace?: string): Promise<Moment> {
  type Answer = { metadata: { resourceVersion: string }; time: string };
  const answer = await request<Answer>(historyPath("moments", namespace, text));
  return { revision: answer.metadata.resourceVersion, time: Date.parse(answer.time) };
}

export function useMoment(revision: string | undefined, namespace?: string) {
  return useQuery({
    queryKey: ["moment", revision],
    queryFn: () => readMoment(revision ?? "", namespace),
    enabled: revision !== undefined,
  });
}

/** Reads pages until `limit` items or `pagesMax` pages have arrived. */
export async function readHistory<K extends keyof Lists>(
  plural: K,
  question: Question,
  { pagesMax = 1, from, signal }: { pagesMax?: number; from?: string; signal?: AbortSignal } = {},
): Promise<Page<Lists[K]>> {
  // Only a list with the term `since` has a continue token.
  const { namespace, labelSelector, limit, since = "0", ...terms } = question;
  const query = { labelSelector, fieldSelector: fieldSelector({ since, ...terms }) };
  const page: Page<Lists[K]> = { items: [], next: from };
  for (let count = 0; count < pagesMax; count++) {
    type Answer = { items: Lists[K][]; metadata: { continue?: string } };
    const answer = await request<Answer>(historyPath(plural, namespace), {
      query: { ...query, limit: limit ?? PAGE_ITEMS_MAX, continue: page.next },
      signal,
    });
    page.items.push(...answer.items);
    page.next = answer.metadata.continue;
    if (!page.next || page.items.length >= (limit ?? Infinity)) break;
  }
  return page;
}

/** A list that the user can extend. */
export function useHistory<K extends keyof Lists>(plural: K, question: Question, enabled = true) {
  const limited = { limit: PAGE_ITEMS_MAX, ...question };
  return useInfiniteQuery({
    queryKey: [endKey(question), plural, question],
    queryFn: ({ pageParam, signal }) =>
      readHistory(plural, limited, { pagesMax: SHORT_PAGES_MAX, from: pageParam, signal }),
    initialPageParam: undefined as string | undefined,
    getNextPageParam: (page) => page.next,
    select: (data) => data.pages.flatMap((page) => page.items),
    enabled,
  });
}

/** The changes of a whole period, the newest first. If `isCut` is set, the oldest are missing. */
export function usePeriodChanges(question: Question, enabled = true) {
  type Changes = { items: Change[]; isCut: boolean };
  return useQuery({
    queryKey: [endKey(question), "period", question],
    queryFn: async ({ queryKey, signal }): Promise<Changes> => {
      // The past does not change, so a refresh reads only what is new.
      const known = queryClient.getQueryData<Changes>(queryKey);
      const newest = known?.items[0];
      const since = newest ? String(newest.revision) : question.since;
      const options = { pagesMax: PERIOD_PAGES_MAX, signal };
      const { items, next } = await readHistory("changes", { ...question, since }, options);
      if (next || !newest) return { items, isCut: Boolean(next) };

      const all = [...items, ...known.items];
      const isCut = known.isCut || all.length > PERIOD_CHANGES_MAX;
      return { items: all.slice(0, PERIOD_CHANGES_MAX), isCut };
    },
    // The period moves on each minute, and a chart must not flicker then.
    placeholderData: (old, query) => (isAboutSame(query?.queryKey[2], question) ? old : undefined),
    enabled,
  });
}

/** Whether the question in a query's key differs from `question` only in its period. */
export function isAboutSame(key: unknown, question: Question): boolean {
  const earlier = key as Question | undefined;
  return earlier?.namespace === question.namespace && earlier?.object === question.object;
}

/** The last revision at which nobody had asked for this deletion yet. */
export function momentBefore(deletion: Change): string {
  return String((deletion.requested ?? deletion).revision - 1);
}

/** Creates an Explanation, a Forecast, a Restore or a Transaction, and returns its status. */
export async function ask<T>(
  kind: "Explanation" | "Forecast" | "Restore" | "Transaction",
  { namespace = "default", spec, isDryRun }: { namespace?: string; spec: object; isDryRun?: true },
): Promise<T> {
  const answer = await request<{ status: T }>(historyPath(`${kind.toLowerCase()}s`, namespace), {
    method: "POST",
    query: { dryRun: isDryRun && "All" },
    body: { apiVersion: API_VERSION, kind, spec },
  });
  return answer.status;
}

/** A list that ends at a revision is never refreshed. */
function endKey({ until = "" }: Question): string {
  return momentKey(/^\d+$/.test(until) ? until : undefined);
}

function historyPath(plural: string, namespace?: string, name?: string): string {
  return resourcePath({ apiVersion: API_VERSION, plural, namespaced: true }, { namespace, name });
}
