// While another moment loads, lists and answers keep those of the last one, so that the page does
// not jump. The frame dims such a page, and its buttons write nothing.
import { useLayoutEffect } from "react";
import { createStore } from "./store";

const staleParts = createStore(0);

/** Says whether the calling component shows data of another moment than the URL's. */
export function useReportStale(isStale: boolean) {
  useLayoutEffect(() => {
    if (!isStale) return;
    staleParts.set(staleParts.get() + 1);
    return () => staleParts.set(staleParts.get() - 1);
  }, [isStale]);
}

export function useIsPageStale(): boolean {
  return staleParts.use() > 0;
}
