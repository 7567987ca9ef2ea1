// Chooses the pod and the container for the tabs Logs and Shell.
import { Box } from "lucide-react";
import { useState } from "react";
import { useTable } from "../../api/collections";
import { PODS, resourcePath } from "../../api/kinds";
import { podSelector, podTemplate, type KubeObject } from "../../api/objects";
import { count } from "../../model/format";
import { isProblem, worstFirst } from "../../model/health";
import { Select } from "../../ui/inputs";
import { Notice, Omission, Pending } from "../../ui/notices";

const PODS_MAX = 100;
/** No pod or container has this name, since names are in lower case. */
export const ALL = "All";

export interface Target {
  namespace?: string;
  pod: string;
  container: string;
  /** The pod's path. */
  path: string;
  /** The pod's revision, which changes when a container starts or ends. */
  revision?: string;
}

/** Returns the choice with its controls, or else a notice. It starts at the least healthy pod. */
export function useContainerChoice(object: KubeObject, { offersAll = false } = {}) {
  const { namespace, name } = object.metadata;
  const labelSelector = podSelector(object);
  const { items, error } = useTable(labelSelector ? PODS : undefined, { namespace, labelSelector });
  const rows = items && worstFirst(items, (row) => row.health).slice(0, PODS_MAX);
  const pods = labelSelector ? rows?.map((row) => row.metadata.name) : [name];
  const { containers = [], initContainers = [] } = podTemplate(object)?.spec ?? {};
  const names = [...containers, ...initContainers].map(({ name }) => name);
  const podOptions = offersAll && labelSelector && pods?.length ? [ALL, ...pods] : (pods ?? []);
  const containerOptions = offersAll && names.length > 1 ? [ALL, ...names] : names;

  const [chosenPod, setPod] = useState<string>();
  const [container = containerOptions[0] ?? "", setContainer] = useState<string>();
  const suggested = isProblem(rows?.[0]?.health) ? pods?.[0] : podOptions[0];
  const pod = podOptions.find((one) => one === chosenPod) ?? suggested;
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

  const targets = (pod === ALL ? pods : [pod]).flatMap((pod) => {
    const path = resourcePath(PODS, { namespace, name: pod });
    const chosen = container === ALL ? names : [container];
    const row = rows?.find(({ metadata }) => metadata.name === pod);
    const revision = (row ?? object).metadata.resourceVersion;
    return chosen.map((container): Target => ({ namespace, pod, container, path, revision }));
  });
  const describe = (pod: string) => {
    const health = rows?.find((row) => row.metadata.name === pod)?.health;
    return isProblem(health) ? `${pod} (${health?.text})` : pod;
  };
  const controls = (
    <>
      {labelSelector && (
        <Select
          label="Pod"
          value={pod}
          options={podOptions}
          describe={describe}
          onChange={setPod}
        />
      )}
      <Select
        label="Container"
        value={container}
        options={containerOptions}
        onChange={setContainer}
      />
      {items && items.length > PODS_MAX && (
        <Omission>{`The ${PODS_MAX} least healthy of ${count(items.length, "pod")}`}</Omission>
      )}
    </>
  );
  return { targets, choice: { pod, container }, controls };
}
