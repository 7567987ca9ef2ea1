// Reads an answer of `rutter why`: the changes that it blames, and the health that follows from
// it. Where there is an answer, it decides the health, and the status only words it.
import { objectName, type Reference } from "../api/objects";
import type { Explanation, Finding, Suspect } from "../api/why";
import { CORDONED, STOPPED, type Health, type Level } from "./health";

export function verdictLevel({ healthy, verdict }: Explanation): Level {
  if (verdict === "Progressing") return "idle";
  return healthy ? "good" : "bad";
}

/** The suspects that the verdict is about. The others were only examined. */
export function blamedSuspects({ verdict, suspects }: Explanation): Suspect[] {
  if (verdict !== "Likely") return suspects.filter(({ confirmed, tied }) => confirmed || tied);
  // The changes of one run of Helm are blamed together.
  const release = JSON.stringify(suspects[0]?.release);
  const isOfRelease = (suspect: Suspect) =>
    Boolean(suspect.release) && JSON.stringify(suspect.release) === release;
  return suspects.filter((suspect, index) => index === 0 || isOfRelease(suspect));
}

export function isAbout(finding: Finding, reference: Reference): boolean {
  const namespace = finding.namespace ?? undefined;
  return finding.object === objectName(reference) && namespace === reference.namespace;
}

/** The health of an object, from the state in its status and the answer about it. */
export function assess(status: Health | undefined, answer: Explanation | undefined) {
  // A person has asked for these states, so they are no failures.
  if (!answer || status === STOPPED || status === CORDONED) return status;
  if (!answer.healthy) return failing(status);
  if (answer.verdict === "Progressing") return neutral(status);
  return status?.level === "good" ? status : neutral(status);
}

/** The health of an object that the answer about another one may name, such as its pod. */
export function assessPart(status: Health | undefined, part: Reference, answer?: Explanation) {
  const isNamed = answer?.findings.some((finding) => isAbout(finding, part));
  return isNamed ? assess(status, answer) : status;
}

/** The words of the status without a judgement, as while the answer loads. */
export function neutral(status: Health | undefined): Health | undefined {
  return status && { ...status, level: "idle" };
}

function failing(status: Health | undefined): Health {
  if (!status) return { level: "bad", text: "Failing" };
  // A container that is killed every few minutes is ready for most of the time.
  const text = status.level === "good" ? `${status.text}, but failing` : status.text;
  return { level: "bad", text };
}
