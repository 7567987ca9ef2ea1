// Judges each workload and node once, for the counts, the lists and "Needs attention" alike.
//
// The answer about a namespace is not enough for that: it names one object of each group, and reads
// no output of ready pods. So the survey also asks the question that an object's own page asks.
import { useQuery } from "@tanstack/react-query";
import { useId } from "react";
import { objectName, type KubeObject, type Reference } from "../../api/objects";
import { momentKey, queryClient } from "../../api/queries";
import { explain, useExplanation, type Explanation, type Finding } from "../../api/why";
import { referenceTo } from "../../api/workloads";
import { assess, isAbout, neutral } from "../../model/explanation";
import { STOPPED, healthOf, worstFirst, type Health } from "../../model/health";
import { useScope } from "../../model/scope";

/** An answer costs a member about 0.1 s of CPU, so only the least healthy objects get their own. */
const EXAMINED_MAX = 20;
/** For this long, an answer is used again, unless its object or the list of problems changes. */
const ANSWER_LIFETIME_MS = 30_000;

export interface Assessed {
  object: KubeObject;
  reference: Reference;
  health?: Health;
  /** The answer about this object. */
  answer?: Explanation;
}

export type Survey = ReturnType<typeof useSurvey>;

export function useSurvey(workloads: KubeObject[] | undefined, nodes: KubeObject[] | undefined) {
  const { isAvailable, isPending, explanation, error } = useExplanation(useScope().namespace);
  const named =
    explanation?.healthy === false ? [...explanation.findings, ...explanation.others] : [];
  const provisional = (object: KubeObject) => {
    const reference = referenceTo(object);
    const isNamed = named.some((finding) => isAbout(finding, reference));
    const health = assess(healthOf(object), isNamed ? explanation : undefined);
    return { object, reference, health };
  };
  const all = [...(workloads ?? []), ...(nodes ?? [])].map(provisional);
  const running = all.filter(({ health }) => health !== STOPPED);
  const examined = worstFirst(running, ({ health }) => health).slice(0, EXAMINED_MAX);
  const answers = useAnswers(workloads && explanation && examined, named);
  const isComplete = Boolean(workloads) && !isPending && Boolean(!explanation || answers);

  const assessed = all.map((item): Assessed => {
    if (!isComplete) return { ...item, health: neutral(item.health) };
    // The namespace's answer is the full and newest answer about its first object.
    const isFirst = named[0] && isAbout(named[0], item.reference);
    const answer = isFirst ? explanation : answers?.[item.object.metadata.uid];
    return answer ? { ...item, answer, health: assess(healthOf(item.object), answer) } : item;
  });
  return {
    isAvailable,
    isComplete,
    /** The answer about the namespace, or about the cluster. */
    explanation,
    error,
    workloads: workloads && assessed.slice(0, workloads.length),
    nodes: nodes && assessed.slice(workloads?.length ?? 0),
    /** The number of the objects that have no answer of their own. */
    unexamined: assessed.filter(({ answer, health }) => !answer && health !== STOPPED).length,
  };
}

/** The answers by uid. They are asked for one at a time, so that a member has time for others. */
function useAnswers(examined: Assessed[] | undefined, named: Finding[]) {
  const { namespace, at } = useScope();
  // The user may come from a page that has shown a newer answer, so each visit asks anew.
  const visit = `${useId()} ${namespace}`;
  const problems = named.map(({ namespace, object, similar }) => [namespace, object, similar]);
  const versionOf = ({ object }: Assessed) => [
    object.metadata.uid,
    object.metadata.resourceVersion,
  ];
  const askAbout = (item: Assessed) =>
    queryClient.fetchQuery({
      queryKey: ["answer", visit, at, problems, versionOf(item)],
      queryFn: () => explain(item.reference.namespace, objectName(item.reference), at),
      staleTime: ANSWER_LIFETIME_MS,
      retry: false,
    });

  type Answers = Record<string, Explanation | undefined>;
  return useQuery<Answers>({
    queryKey: [momentKey(at), "answers", visit, problems, examined?.map(versionOf)],
    queryFn: async ({ signal }) => {
      const answers: Answers = {};
      for (const item of examined ?? []) {
        signal.throwIfAborted();
        // The page says how many objects have no answer.
        answers[item.object.metadata.uid] = await askAbout(item).catch(() => undefined);
      }
      return answers;
    },
    placeholderData: (old, query) =>
      query?.queryKey[0] === momentKey(at) && query.queryKey[2] === visit ? old : undefined,
    enabled: examined !== undefined,
  }).data;
}
