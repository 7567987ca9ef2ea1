// Chooses the pod and the container for the tabs Logs and Shell.
import { Box } from "lucide-react";
import { useState } from "react";
import { useTable } from "../../api/collections";
import { PODS, resourcePath } from "../../api/kinds";
import { podSelector, podTemplate, type KubeObject } from "../../api/objects";
import { Select } from "../../ui/inputs";
import { Notice, Pending } from "../../ui/notices";

const PODS_MAX = 100;

export interface Target {
  namespace?: string;
  pod: string;
  container: string;
  /** The pod's path. */
  path: string;
}

/** Returns the choice with its controls, or else a notice to show instead. */
export function useContainerChoice(object: KubeObject) {
  const { namespace, name } = object.metadata;
  const labelSelector = podSelector(object);
  const { items, error } = useTable(labelSelector ? PODS : undefined, { namespace, labelSelector });
  const pods = labelSelector ? items?.slice(0, PODS_MAX).map((row) => row.metadata.name) : [name];
  const { containers = [], initContainers = [] } = podTemplate(object)?.spec ?? {};
  const names = [...containers, ...initContainers].map(({ name }) => name);
  const [chosenPod, setPod] = useState<string>();
  const [container = names[0] ?? "", setContainer] = useState<string>();
  const pod = pods?.find((one) => one === chosenPod) ?? pods?.[0];
  // A new pod that sorts earlier must not replace the one that the user looks at.
  if (pod !== chosenPod) setPod(pod);

  if (!pods) return { notice: <Pending error={error} /> };
  if (!pod) {
    const notice = (
      <Notice icon={Box} title="It has no pods">
        Scale it up, or read its Events to see why no pod is created.
      </Notice>
    );
    return { notice };
  }
  const target: Target = {
    namespace,
    pod,
    container,
    path: resourcePath(PODS, { namespace, name: pod }),
  };
  const controls = (
    <>
      {labelSelector && <Select label="Pod" value={pod} options={pods} onChange={setPod} />}
      <Select label="Container" value={container} options={names} onChange={setContainer} />
    </>
  );
  return { target, controls };
}
