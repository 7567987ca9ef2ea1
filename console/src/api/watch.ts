// Lists a collection and then watches it, as client-go's reflector does.
import { ApiError, hasCode, isTransient, openSocket, type Parameters } from "./client";
import { parseJson } from "./json";

const RETRY_MS_MIN = 250;
const RETRY_MS_MAX = 4_000;
/** The server sends a bookmark every minute, so a socket that is silent for longer is broken. */
const SILENCE_MS_MAX = 150_000;
/** A watch that has lasted this long has ended normally, and continues without a new list. */
const HEALTHY_WATCH_MS = 60_000;

export interface WatchEvent<T> {
  type: "ADDED" | "MODIFIED" | "DELETED" | "BOOKMARK";
  object: T;
}

export interface Reflector<T> {
  path: string;
  query?: Parameters;
  /** Reads the present state. Returns its revision, or nothing if no watch is to follow. */
  list(): Promise<string | undefined>;
  onEvent(event: WatchEvent<T>): void;
  onError(error: Error): void;
}

/** Runs until it is aborted, or until an error that a retry cannot change. */
export async function reflect<T>(reflector: Reflector<T>, signal: AbortSignal) {
  let delay = RETRY_MS_MIN;
  while (!signal.aborted) {
    try {
      let revision = await reflector.list();
      if (!revision) return;
      while (revision && !signal.aborted) {
        const began = performance.now();
        const reached: string = await watch(reflector, revision, signal);
        const wasHealthy = performance.now() - began > HEALTHY_WATCH_MS;
        if (wasHealthy || reached !== revision) delay = RETRY_MS_MIN;
        // A browser does not tell why a socket was refused, but the list does.
        revision = wasHealthy ? reached : undefined;
      }
    } catch (error) {
      if (signal.aborted) return;
      reflector.onError(error as Error);
      if (!isTransient(error)) return;
    }
    await new Promise((resolve) => setTimeout(resolve, delay));
    delay = Math.min(delay * 2, RETRY_MS_MAX);
  }
}

/** Returns the last revision when the socket closes. An ERROR event makes the caller list again. */
function watch<T>(reflector: Reflector<T>, from: string, signal: AbortSignal): Promise<string> {
  const query = { ...reflector.query, watch: true, allowWatchBookmarks: true };
  // A server must choose one subprotocol, and must not choose the one with the token.
  const socket = openSocket(reflector.path, { ...query, resourceVersion: from }, "watch");
  let revision = from;
  let silence: ReturnType<typeof setTimeout>;

  return new Promise((resolve, reject) => {
    const end = () => {
      clearTimeout(silence);
      signal.removeEventListener("abort", end);
      socket.onmessage = null;
      socket.close();
      resolve(revision);
    };
    const expectMessage = () => {
      clearTimeout(silence);
      silence = setTimeout(end, SILENCE_MS_MAX);
    };
    expectMessage();
    signal.addEventListener("abort", end);
    socket.onclose = end;
    socket.onmessage = ({ data }) => {
      expectMessage();
      const event = parseJson(data);
      if (event.type === "ERROR") {
        const error = new ApiError(event.object.code, event.object.message);
        reject(hasCode(error, 410) ? new ApiError(503, error.message) : error);
        return end();
      }
      revision = event.object.metadata.resourceVersion;
      reflector.onEvent(event);
    };
  });
}
