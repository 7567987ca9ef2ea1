// Why an object fails, or how it last failed: in full on the tab Summary, elsewhere as one line.
import { objectName, type Reference } from "../../api/objects";
import { useExplanation } from "../../api/why";
import { localizeTimes } from "../../model/format";
import { Fold } from "../../ui/fold";
import { HealthIcon } from "../../ui/health";
import { Why } from "../../ui/why";

export function FullExplanation({ reference }: { reference: Reference }) {
  const { explanation } = useExplanation(reference.namespace, objectName(reference));
  if (!explanation) return null;
  if (explanation.healthy && !explanation.episode && !explanation.warnings?.length) return null;
  return (
    <div role="group" aria-label="Why" className="mx-4 mt-4 rounded-md border p-3">
      <Why explanation={explanation} />
    </div>
  );
}

export function FoldedExplanation({ reference }: { reference: Reference }) {
  const { explanation } = useExplanation(reference.namespace, objectName(reference));
  if (explanation?.healthy !== false) return null;
  const title = localizeTimes(explanation.findings.at(-1)?.text ?? "Why");
  return (
    <div
      role="group"
      aria-label="Why"
      className="max-h-[40vh] shrink-0 overflow-y-auto border-b px-4 py-1"
    >
      <Fold title={title} icon={<HealthIcon level="bad" />}>
        <div className="py-2">
          <Why explanation={explanation} />
        </div>
      </Fold>
    </div>
  );
}
