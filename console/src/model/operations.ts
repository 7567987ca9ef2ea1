// Groups changes into operations: what one user wrote with one program without a pause.
import type { Change, Difference, Origin } from "../api/history";
import { SECOND } from "./format";

const PAUSE_MS = 5 * SECOND;

export interface Operation {
  /** The newest first. */
  changes: Change[];
  first: Change;
  last: Change;
  /** It may have earlier changes, which were not read. */
  isCut?: boolean;
  /** It is one change without the others of its operation, and of its request. */
  isAlone?: boolean;
}

export const VERBS: Record<Difference["action"], string> = {
  Created: "created",
  Updated: "changed",
  Terminating: "deleted",
  Deleted: "deleted",
  Replaced: "replaced",
};

/** The changes and the result have the newest first. `isCut` says that there are older ones. */
export function groupOperations(changes: Change[], { isCut = false } = {}): Operation[] {
  const operations: Operation[] = [];
  for (const change of changes) {
    const open = operations.at(-1);
    if (open && continues(change, open.first)) {
      open.changes.push(change);
      open.first = change;
    } else {
      operations.push({ changes: [change], first: change, last: change });
    }
  }
  const oldest = operations.at(-1);
  if (oldest) oldest.isCut = isCut;
  return operations;
}

/** Such as `bob changed configmap/web: data.MODE: good → fast`. */
export function describeChange({ who, action, object, summary }: Change): string {
  const values = action === "Updated" ? `: ${summary.replaceAll(" -> ", " → ")}` : "";
  return `${who} ${VERBS[action]} ${object}${values}`;
}

/** A browser cannot choose its user agent, whose first word is always the same. */
export function programOf({ author }: Origin): string {
  return author.program === "mozilla" ? "browser" : author.program;
}

function continues(earlier: Change, later: Change): boolean {
  return (
    earlier.who === later.who &&
    earlier.author.program === later.author.program &&
    Date.parse(later.time) - Date.parse(earlier.time) < PAUSE_MS
  );
}
