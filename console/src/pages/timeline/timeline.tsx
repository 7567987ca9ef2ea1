// The timeline of a workload, with what it needs, the nodes and the faults of a simulated run.
import { useQuery } from "@tanstack/react-query";
import { ChartNoAxesGantt } from "lucide-react";
import { useMemo, useState } from "react";
import { useObjects } from "../../api/collections";
import { usePeriodChanges, type Change } from "../../api/history";
import { CRON_JOBS, JOBS, useKinds } from "../../api/kinds";
import { objectName, type KubeObject, type Reference } from "../../api/objects";
import { PRESENT } from "../../api/queries";
import { useSession } from "../../api/session";
import { useExplanation } from "../../api/why";
import { referenceTo, useWorkloads } from "../../api/workloads";
import { useActivity } from "../../frame/time-bar";
import { assessPart } from "../../model/explanation";
import { count } from "../../model/format";
import { healthOf, isProblem } from "../../model/health";
import { useParameters, useScope, useSetParameters } from "../../model/scope";
import { usePeriod, type Period } from "../../model/travel";
import { Select } from "../../ui/inputs";
import { Toolbar } from "../../ui/layout";
import { Notice, Omission, Pending } from "../../ui/notices";
import { Chart } from "./chart";
import { focusOf } from "./focus";
import { WORKLOADS, failureTrack, lastFailure, markTracks, readNeeds, readTracks } from "./tracks";

export function Timeline() {
  const scope = useScope();
  const { marks } = useSession();
  const period = usePeriod();
  const setParameters = useSetParameters();
  const { workloads, deleted, isCut, error: listError } = useSubjects(period);
  const chosen = useChoice(workloads, deleted);
  const [namespace, kind = "", name = ""] = chosen?.split("/") ?? [];
  const workload = chosen ? { namespace, kind, name } : undefined;
  const { data, error } = useQuery({
    queryKey: [PRESENT, "tracks", chosen, period.terms],
    queryFn: ({ signal }) => readTracks(workload, { ...period.terms, signal }),
    enabled: Boolean(chosen) || workloads?.length === 0,
    // The period moves on each minute, and the chart must not flicker then.
    placeholderData: (old, query) => (query?.queryKey[2] === chosen ? old : undefined),
  });
  // The requests for the needs would delay the workload's own tracks.
  const { explanation, isPending, needs, needsError } = useNeeds(data && workload, period);
  const isDeleted = (id: string) => deleted?.includes(id) === true;
  // The episode of a deleted workload is its deletion, which is no failure.
  const episode = (chosen && !isDeleted(chosen) && explanation?.episode) || undefined;
  const failure = useMemo(
    () => (isPending ? undefined : lastFailure(episode, data?.tracks ?? [])),
    [isPending, episode, data],
  );
  const { changes, cutAt } = useActivity(namespace ?? scope.namespace, period);
  const tracks = useMemo(
    () => [
      ...markTracks(marks),
      ...(failure ? [failureTrack(failure)] : []),
      ...(data?.tracks ?? []),
      ...(needs?.tracks ?? []),
      ...(data?.nodes ?? []),
    ],
    [marks, failure, data, needs],
  );

  const omitted = (data?.omitted ?? 0) + (needs?.omitted ?? 0);
  const listed = [...(workloads ?? []).map(idOf), ...(deleted ?? [])];
  const options = [...new Set([...listed, ...(chosen ? [chosen] : [])])];
  const describe = (id: string) =>
    id.replace(/^(.*?)\/(.*)/, scope.namespace ? "$2" : "$2 in $1") +
    (isDeleted(id) ? " (deleted)" : "");
  const picker = chosen && (
    <Select
      label="Workload"
      value={chosen}
      options={options}
      describe={describe}
      onChange={(workload) => setParameters({ workload })}
    />
  );
  return (
    <>
      <h1 className="sr-only">Timeline</h1>
      {tracks.length > 0 && !error ? (
        <Chart
          key={chosen}
          tracks={tracks}
          changes={changes}
          focus={focusOf(failure, explanation, period)}
          period={period}
        >
          {picker}
          {!data && <span className="text-muted">Reading the history…</span>}
          {needsError && (
            <span className="text-muted">Needs are missing: {needsError.message}</span>
          )}
          {(data?.isPartial || needs?.isPartial || cutAt !== undefined) && (
            <Omission>Only the newest changes are shown. Choose a shorter period below.</Omission>
          )}
          {isCut && <Omission>Earlier deleted workloads are on the page Deleted.</Omission>}
          {omitted > 0 && <Omission>The chart leaves out {count(omitted, "object")}.</Omission>}
        </Chart>
      ) : (
        <>
          {picker && <Toolbar>{picker}</Toolbar>}
          {data && !error ? (
            <Notice icon={ChartNoAxesGantt} title="No workload ran here in this period">
              Choose another namespace, or a longer period on the time bar.
            </Notice>
          ) : (
            <Pending error={error ?? listError} />
          )}
        </>
      )}
    </>
  );
}

function useNeeds(workload: Reference | undefined, { terms }: Period) {
  const { data: kinds } = useKinds();
  const namespace = workload?.namespace;
  const object = workload && objectName(workload);
  const { explanation, isPending } = useExplanation(namespace, object, workload !== undefined);
  const { needs = [] } = explanation ?? {};
  const { data, error } = useQuery({
    queryKey: [PRESENT, "needs", `${namespace}/${object}`, needs, terms],
    queryFn: ({ signal }) => readNeeds(needs, kinds ?? [], { ...terms, namespace, signal }),
    enabled: kinds !== undefined,
    placeholderData: (old, query) =>
      query?.queryKey[2] === `${namespace}/${object}` ? old : undefined,
  });
  return { explanation, isPending, needs: data, needsError: error };
}

/** The workloads of the shown moment, and the ids of those that were deleted within the period. */
function useSubjects({ terms }: Period) {
  const { namespace } = useScope();
  const { workloads: lasting, error } = useWorkloads(namespace);
  const batch = [useObjects(CRON_JOBS, { namespace }), useObjects(JOBS, { namespace })];
  const deletions = usePeriodChanges({ namespace, ...terms, deleted: true });
  if (!lasting || batch.some(({ items, error }) => !items && !error)) return { error };

  // The Jobs of a CronJob are among its tracks.
  const jobs = batch
    .flatMap(({ items }) => items ?? [])
    .filter(({ metadata }) => !metadata.ownerReferences?.some(({ kind }) => kind === "CronJob"));
  const workloads = [...lasting, ...jobs];
  const present = new Set(workloads.map(idOf));
  const isWorkload = ({ resource }: Change) =>
    WORKLOADS.some(
      ({ apiVersion, plural }) => resource === `${plural}.${apiVersion.split("/")[0]}`,
    );
  const deleted = (deletions.data?.items ?? [])
    .filter(isWorkload)
    .map(({ namespace, object }) => `${namespace}/${object}`)
    .filter((id) => !present.has(id));
  // Without a workload, a deleted one is shown, so that list must be there first.
  if (workloads.length === 0 && deletions.isPending) return { error };
  return { workloads, deleted, isCut: deletions.data?.isCut };
}

/** Without a choice in the URL, an unhealthy workload is shown, and stays when it recovers. */
function useChoice(workloads?: KubeObject[], deleted: string[] = []): string | undefined {
  const { workload } = useParameters();
  const [suggested, setSuggested] = useState<string>();
  const { explanation, isPending } = useExplanation(useScope().namespace, undefined, !workload);
  if (isPending) return undefined;

  const isUnhealthy = (object: KubeObject) =>
    isProblem(assessPart(healthOf(object), referenceTo(object), explanation));
  const best =
    workloads?.find((one) => idOf(one) === suggested) ??
    workloads?.find(isUnhealthy) ??
    workloads?.[0];
  const id = best ? idOf(best) : deleted[0];
  if (id !== suggested) setSuggested(id);
  return workload ?? id;
}

function idOf(workload: KubeObject): string {
  return `${workload.metadata.namespace}/${objectName(referenceTo(workload))}`;
}
