// Which of the frame's dialogs is open.
import { createStore } from "../model/store";

export type Overlay = "palette" | "namespaces" | "help" | "navigation";

export const openOverlay = createStore<Overlay | undefined>(undefined);

export function closeOverlay() {
  openOverlay.set(undefined);
}
