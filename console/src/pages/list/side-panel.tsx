// An object beside its list.
import { useNavigate } from "@tanstack/react-router";
import { Maximize2, X } from "lucide-react";
import { kindName, type Kind } from "../../api/kinds";
import { useParameters } from "../../model/scope";
import { IconButton } from "../../ui/controls";
import { toObject } from "../../ui/links";
import { ObjectView } from "../object/object";

interface SidePanelProps {
  kind: Kind;
  /** `NAMESPACE/NAME`, or only a name. */
  objectKey: string;
  onClose(): void;
}

export default function SidePanel({ kind, objectKey, onClose }: SidePanelProps) {
  const navigate = useNavigate();
  const { tab } = useParameters();
  const [name = "", namespace] = objectKey.split("/").reverse();
  const reference = { kind: kindName(kind), namespace, name };
  return (
    <section
      aria-label="Side panel"
      className="absolute inset-y-0 right-0 z-20 flex w-full max-w-180 flex-col border-l bg-surface
        max-xl:shadow-overlay xl:static xl:w-3/5"
    >
      <ObjectView key={objectKey} reference={reference} heading="h2">
        <IconButton
          label="Open as a page"
          icon={Maximize2}
          onPress={() => navigate(toObject(reference, { tab }))}
        />
        <IconButton label="Close" keys="Esc" icon={X} onPress={onClose} />
      </ObjectView>
    </section>
  );
}
