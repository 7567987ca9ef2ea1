// What the dialogs' writes have in common.
import { INCOMPLETE, hasCode, isTransient, readText, send, warningsOf } from "./client";
import type { RequestOptions } from "./client";
import { parseJson } from "./json";
import type { KubeObject } from "./objects";

/** A busy controller can write between a read and a write several times in a row. */
const ATTEMPTS_MAX = 10;

export interface Written {
  object: KubeObject;
  warnings: string[];
}

/** The failure of a write that the server may have stored. */
export class UnknownResult extends Error {
  constructor(cause: Error) {
    super(`${cause.message.replace(/\.?$/, ".")} It may have been written.`, { cause });
  }
}

/** Writes an object. As with kubectl, an unknown field is an error. */
export async function writeObject(path: string, options: RequestOptions): Promise<Written> {
  const query = { fieldManager: "rutter-console", fieldValidation: "Strict" };
  const response = await send(path, { ...options, query }).catch((error) => {
    throw isTransient(error) && !hasCode(error, 429) ? new UnknownResult(error) : error;
  });
  try {
    return { object: parseJson(await readText(response)), warnings: warningsOf(response) };
  } catch {
    throw new UnknownResult(new Error(INCOMPLETE));
  }
}

/** Runs a read and its conditional write again while another write comes between them. */
export async function retryOnConflict<T>(readAndWrite: () => Promise<T>): Promise<T> {
  for (let attempt = 1; attempt < ATTEMPTS_MAX; attempt++) {
    try {
      return await readAndWrite();
    } catch (error) {
      if (!hasCode(error, 409)) throw error;
    }
  }
  return readAndWrite();
}
