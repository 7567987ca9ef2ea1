// The debugger's kinds cannot be watched. So watches of the usual kinds tell when to ask again.
import { useEffect } from "react";
import { isConnected, isTransient, request } from "./client";
import * as kinds from "./kinds";
import { queryClient, refreshPresent } from "./queries";
import { reflect } from "./watch";

const WATCHED = [
  kinds.PODS,
  kinds.EVENTS,
  kinds.DEPLOYMENTS,
  kinds.CONFIG_MAPS,
  kinds.SERVICES,
  kinds.NAMESPACES,
  kinds.DEFINITIONS,
];
const PAUSE_MS_MIN = 1_500;
const PAUSE_MS_MAX = 600_000;
/** An unattended tab pauses for this many times the duration of its last refresh. */
const IDLE_PAUSE_FACTOR = 200;
const IDLE_AFTER_MS = 60_000;
const CHECK_MS = 500;

let hasChanged = false;

export function noticeChange() {
  hasChanged = true;
}

/** Refreshes the answers about the present when the namespace changes. */
export function useRefresh(namespace: string | undefined, isEnabled: boolean) {
  useEffect(() => {
    if (!isEnabled) return;
    const controller = new AbortController();
    for (const resource of WATCHED) listen(resource, namespace, controller.signal);
    void refreshWhenDue(controller.signal);
    return () => controller.abort();
  }, [namespace, isEnabled]);
}

function listen(resource: kinds.Resource, namespace: string | undefined, signal: AbortSignal) {
  const path = kinds.resourcePath(resource, { namespace });
  let isFirstList = true;
  const notice = () => {
    noticeChange();
    if (resource === kinds.DEFINITIONS) {
      void queryClient.invalidateQueries({ queryKey: [kinds.KINDS_KEY] });
    }
  };

  const list = async () => {
    type List = { metadata: { resourceVersion: string } };
    const { metadata } = await request<List>(path, { query: { limit: 1 }, signal });
    if (!isFirstList) notice();
    isFirstList = false;
    return metadata.resourceVersion;
  };
  // The bookmark of one watch, once a minute, covers the kinds that are not watched.
  const onEvent = ({ type }: { type: string }) => {
    if (type !== "BOOKMARK" || resource === kinds.PODS) notice();
  };
  // The user need not have the right to each of these kinds.
  const onError = (error: Error) => {
    if (isTransient(error)) isConnected.set(false);
  };
  void reflect({ path, list, onEvent, onError }, signal);
}

async function refreshWhenDue(signal: AbortSignal) {
  let lastInput = performance.now();
  for (const type of ["pointermove", "keydown"]) {
    addEventListener(type, () => (lastInput = performance.now()), { signal });
  }

  let lastRefresh = 0;
  let idlePause = 0;
  while (!signal.aborted) {
    await new Promise((resolve) => setTimeout(resolve, CHECK_MS));
    const now = performance.now();
    const pause = Math.max(PAUSE_MS_MIN, now - lastInput > IDLE_AFTER_MS ? idlePause : 0);
    if (!hasChanged || document.hidden || now - lastRefresh < pause) continue;

    hasChanged = false;
    await refreshPresent();
    lastRefresh = performance.now();
    idlePause = Math.min((lastRefresh - now) * IDLE_PAUSE_FACTOR, PAUSE_MS_MAX);
  }
}
