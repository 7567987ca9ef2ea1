// Why an object fails, or how it last failed: in full on the tab Summary, elsewhere as one line.
import { objectName, type KubeObject, type Reference } from "../../api/objects";
import { useExplanation, type Explanation } from "../../api/why";
import { assess } from "../../model/explanation";
import { localizeTimes } from "../../model/format";
import { healthOf } from "../../model/health";
import { Fold } from "../../ui/fold";
import { HealthIcon } from "../../ui/health";
import { Omission, Pending } from "../../ui/notices";
import { Why } from "../../ui/why";

interface ExplanationProps {
  reference: Reference;
  object: KubeObject;
}

export function FullExplanation({ reference, object }: ExplanationProps) {
  const name = objectName(reference);
  const { isAvailable, isPending, explanation, error } = useExplanation(reference.namespace, name);
  if (isAvailable === false) return null;
  const level = assess(healthOf(object), explanation)?.level;
  // A ConfigMap has no health of its own. A green tick would vouch for values that nothing checked.
  if (!level && explanation && saysNothing(explanation)) return null;
  return (
    <div role="group" aria-label="Why" className="mx-4 mt-4 rounded-md border">
      {isPending && <Pending />}
      <div className="space-y-2 p-3 empty:hidden">
        {explanation && <Why explanation={explanation} level={level} />}
        {error && <Omission>{`The object could not be examined: ${error.message}`}</Omission>}
      </div>
    </div>
  );
}

export function FoldedExplanation({ reference, object }: ExplanationProps) {
  const { explanation } = useExplanation(reference.namespace, objectName(reference));
  if (explanation?.healthy !== false) return null;
  const title = localizeTimes(explanation.headline);
  const level = assess(healthOf(object), explanation)?.level ?? "bad";
  return (
    <div
      role="group"
      aria-label="Why"
      className="max-h-[40vh] shrink-0 overflow-y-auto border-b px-4 py-1"
    >
      <Fold title={title} icon={<HealthIcon level={level} />}>
        <div className="py-2">
          <Why explanation={explanation} level={level} />
        </div>
      </Fold>
    </div>
  );
}

function saysNothing(answer: Explanation): boolean {
  const { verdict, episode, findings, suspects, warnings = [], unseen = [] } = answer;
  const remarks = [...findings.slice(1), ...suspects, ...warnings, ...unseen];
  return verdict === "Healthy" && !episode && remarks.length === 0;
}
