// Computes the object that Save writes, also after earlier attempts with an unknown result.
//
// The text holds all changes since the editor was opened. So the changes of those attempts are
// first taken out of the present version, where they would count as somebody else's. That is a
// merge too, and it changes nothing if the attempt was not written.
import { mergeEdit, printYaml, type Edit, type Merged } from "../api/yaml";

/** A write with an unknown result. */
export interface Attempt {
  text: string;
  /** The JSON that the text was merged into. */
  before: string;
  /** The JSON that was sent. */
  sent: string;
}

/** `before` is missing if the conflicts are with an earlier attempt, and not with the text. */
type Saving = Merged & { before?: string };

/** `accepted` has the digests of the conflicts that the user wants to overwrite. */
export async function mergeAfterAttempts(
  edit: Edit,
  attempts: Attempt[],
  accepted: Set<string>,
): Promise<Saving> {
  const merge = async (edit: Edit) => {
    const merged = await mergeEdit(edit);
    const overwrites = merged.result === "conflicts" && accepted.has(merged.digest);
    return overwrites ? mergeEdit({ ...edit, overwrite: merged.digest }) : merged;
  };
  let { present } = edit;
  const takeOut = async ({ before, sent }: Attempt) => {
    const merged = await merge({ opened: sent, text: await printYaml(before), present });
    if (merged.result === "object") present = merged.json;
    return merged;
  };

  // An attempt that was not written conflicts with one that was, until that one is taken out.
  const postponed: Attempt[] = [];
  for (const attempt of attempts.toReversed()) {
    if ((await takeOut(attempt)).result === "conflicts") postponed.push(attempt);
  }
  // If the text is still the attempt's, its own merge reports the conflict.
  for (const attempt of postponed.filter(({ text }) => text !== edit.text)) {
    const merged = await takeOut(attempt);
    if (merged.result === "conflicts") return merged;
  }
  return { ...(await merge({ ...edit, present })), before: present };
}
