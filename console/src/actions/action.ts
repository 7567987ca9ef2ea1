// The actions that write, or that ask what a write would do. Each opens a dialog.
import type { Kind } from "../api/kinds";
import type { KubeObject, Reference } from "../api/objects";
import type { TakeBack } from "../api/why";
import { createStore } from "../model/store";

export interface Undo {
  type: "undo";
  namespace?: string;
  /** Without it, the user's last operation is taken back. */
  revision?: number;
  /** Takes back the whole operation around the revision. */
  operation?: boolean;
  /** Takes back only this object, as `KIND/NAME`, although its request may have written more. */
  object?: string;
  /** The author, and the revision before the operation. The user may add their later changes. */
  work?: { by: string; since: string };
}

/** A request from an answer of `rutter why`, which is sent as it is. */
export interface Repair {
  type: "repair";
  request: TakeBack;
}

export interface Restore {
  type: "restore";
  object: Reference;
  /** A revision. Without it, the object comes back as it was before its last deletion. */
  at?: string;
}

export interface ObjectAction {
  type: "edit" | "scale" | "restart" | "delete" | "cordon" | "drain";
  kind: Kind;
  object: KubeObject;
}

export interface Create {
  type: "create";
  kind: Kind;
  /** For an object that names none. */
  namespace: string;
}

export type Action = Undo | Restore | Repair | Create | ObjectAction;

export const openAction = createStore<Action | undefined>(undefined);

export function closeAction() {
  openAction.set(undefined);
}
