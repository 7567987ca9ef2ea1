// Parts of the application that are loaded when they are first needed.
import { lazy, type ComponentType } from "react";
import { isConnected } from "../api/client";

/** A browser never repeats an import that has failed, so this one waits for the connection. */
export function whenConnected<T>(load: () => Promise<T>): () => Promise<T> {
  return async () => {
    if (!isConnected.get()) {
      await new Promise<void>((resolve) => {
        const unsubscribe = isConnected.subscribe(() => {
          if (!isConnected.get()) return;
          unsubscribe();
          resolve();
        });
      });
    }
    return load();
  };
}

export function onDemand<Props>(load: () => Promise<{ default: ComponentType<Props> }>) {
  return lazy(whenConnected(load));
}
