// What an undo or a restore would write, or has written. debugger/src/undo/messages.rs defines it.
import type { Field } from "./history";

export interface ObjectChange {
  object: string;
  namespace?: string;
  action: string;
  fields: Field[];
  moreFields: number;
}

export interface TransactionStatus {
  summary: string;
  /** What was written, or why nothing is. It is empty in a dry run that has objects. */
  result?: string;
  /** Something cannot be taken back, and the remarks name it. */
  partial?: boolean;
  objects: ObjectChange[];
  /** What controllers then do. */
  effects?: ObjectChange[];
  moreEffects?: number;
  /** What happens to the data of each volume that goes. */
  data?: { message: string }[];
  /** The undo of one author's work lists their requests that no undo takes back. */
  selection?: { accesses?: Accesses } | null;
  conflicts: { message: string }[];
  remarks: Remark[];
  digest: string;
  /** In a recording: the shell commands that make these changes in its source. */
  commands?: string[] | null;
  /** Selects the same changes again. */
  undo: object | null;
  revisions: [number, number] | null;
}

/** Execs, reads of Secrets and issued tokens. */
export interface Accesses {
  items: { object: string; namespace?: string; summary: string }[];
  /** The number of those in other namespaces. */
  elsewhere: number;
  omissions: string[];
}

export interface Remark {
  topic: string;
  message: string;
}

/** These remarks say that the result is less than was asked for, or needs a further step. */
const WARNING_TOPICS = ["lost", "kept", "incomplete", "restart", "unknown", "untried"];

export function isWarning({ topic }: Remark): boolean {
  return WARNING_TOPICS.includes(topic);
}
