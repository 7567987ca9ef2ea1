// The server prints, reads and merges all YAML; debugger/src/undo/edit.rs defines these messages.
// An object that is written back stays the text of its JSON, so that nothing here can change it.
import { useQuery } from "@tanstack/react-query";
import { hasCode, request } from "./client";
import type { Field } from "./history";

export interface Printing {
  withStatus?: boolean;
  /** Hides the values of a Secret. */
  masked?: boolean;
}

export interface TypedObject {
  apiVersion: string;
  kind: string;
  namespace: string | null;
  line: number;
  /** The line of a key that its map has already. */
  duplicateLine: number | null;
  json: string;
}

export interface Conflict {
  theirs: Field;
  yours: Field;
  /** Missing for a user who may not read the history. */
  origin: { who: string; time: string; revision: number } | null;
}

export interface Conflicts {
  conflicts: Conflict[];
  moreConflicts: number;
  /** Lets the next merge overwrite exactly these values. */
  digest: string;
}

export interface Edit {
  /** The JSON of the version that the user has opened. */
  opened: string;
  text: string;
  /** The JSON of the present version. */
  present: string;
  overwrite?: string;
}

export type Merged = { result: "object"; json: string } | ({ result: "conflicts" } & Conflicts);

/** Returns the YAML of an object's JSON, without the bookkeeping of the API server and kubectl. */
export async function printYaml(json: string, printing: Printing = {}): Promise<string> {
  const { withStatus = false, masked = false } = printing;
  const body = `{"object":${json},"withStatus":${withStatus},"masked":${masked}}`;
  return (await call<{ text: string }>("print", body)).text;
}

/** `placeholderData` can keep the text of a changing object while its next version is printed. */
export function useYaml(
  object: object | undefined,
  printing: Printing = {},
  placeholderData?: (previous?: string) => string | undefined,
) {
  // The cache's own hash of a key loses a field called `__proto__`.
  const json = object && JSON.stringify(object);
  return useQuery({
    queryKey: ["yaml", json, printing],
    queryFn: () => printYaml(json ?? "", printing),
    placeholderData,
    gcTime: 0,
    enabled: json !== undefined,
  });
}

/** Returns the objects of a text, with the values that `kubectl create -f` would send. */
export async function readYaml(text: string): Promise<TypedObject[]> {
  return (await call<{ objects: TypedObject[] }>("read", JSON.stringify({ text }))).objects;
}

/** Gives the present version the changes that the user has typed. */
export function mergeEdit({ opened, present, ...rest }: Edit): Promise<Merged> {
  return call("merge", `{"opened":${opened},"present":${present},${JSON.stringify(rest).slice(1)}`);
}

function call<T>(name: string, body: string): Promise<T> {
  return request<T>(`/rutter/v1/yaml/${name}`, { method: "POST", body }).catch((error) => {
    if (!hasCode(error, 403, 404)) throw error;
    // An older member takes this for an administrator's operation, which it refuses or lacks.
    throw new Error(`${error.message}. If the cluster is older than this console, upgrade it.`);
  });
}
