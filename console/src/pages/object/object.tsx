// One object, which may be deleted: its state, why it is so, its actions and its tabs.
import { useParams } from "@tanstack/react-router";
import { SearchX } from "lucide-react";
import { Suspense, useState, type ComponentType, type ReactNode } from "react";
import * as aria from "react-aria-components";
import { useMay } from "../../api/access";
import { hasCode } from "../../api/client";
import { nameSelection, useObjects } from "../../api/collections";
import { useHistory } from "../../api/history";
import { findKind, useKinds, type Kind } from "../../api/kinds";
import { POD_CONTROLLERS, isKind, objectName } from "../../api/objects";
import type { KubeObject, Reference } from "../../api/objects";
import { useExplanation } from "../../api/why";
import { iconOf } from "../../frame/navigation";
import { assess, neutral } from "../../model/explanation";
import { healthOf, type Health } from "../../model/health";
import { onDemand } from "../../model/on-demand";
import { useParameters, useScope, useSetParameters } from "../../model/scope";
import { useMayTravel } from "../../model/travel";
import { HealthBadge } from "../../ui/health";
import { Ago } from "../../ui/layout";
import { NO_NAMESPACE } from "../../ui/links";
import { Notice, Pending } from "../../ui/notices";
import { Actions } from "./actions";
import { Events } from "./events";
import { FoldedExplanation } from "./explanation";
import { Summary } from "./summary";

/** What each tab gets. */
export interface Subject {
  reference: Reference;
  /** Absent if the definition of a custom kind is deleted. */
  kind?: Kind;
  /** The last version, if the object is deleted. */
  object: KubeObject;
  isDeleted: boolean;
}

const TABS: Record<string, ComponentType<Subject>> = {
  Summary,
  YAML: onDemand(() => import("./blame")),
  History: onDemand(() => import("./history")),
  Events,
  Logs: onDemand(() => import("./logs")),
  Shell: onDemand(() => import("./shell")),
  Map: onDemand(() => import("./map")),
};

export function ObjectPage() {
  const { kind = "", namespace, name = "" } = useParams({ strict: false });
  const reference = { kind, name, namespace: namespace === NO_NAMESPACE ? undefined : namespace };
  return <ObjectView key={JSON.stringify(reference)} reference={reference} heading="h1" />;
}

interface ObjectViewProps {
  reference: Reference;
  heading: "h1" | "h2";
  /** Further buttons. */
  children?: ReactNode;
}

export function ObjectView({ reference, heading: Heading, children }: ObjectViewProps) {
  const { kind, subject, isMissing, error } = useSubject(reference);
  const health = useHealth(reference, subject);
  const Icon = iconOf(kind?.id);
  return (
    <div className="@container flex min-h-0 flex-1 flex-col">
      <div className="flex flex-wrap items-center gap-3 px-4 pt-4 pb-2">
        <span className="grid size-9 shrink-0 place-items-center rounded-lg border bg-inset">
          <Icon className="size-4! text-muted" />
        </span>
        <div className="min-w-0 flex-1 basis-56">
          <div className="flex items-center gap-2.5">
            <Heading className="truncate text-base font-semibold tracking-tight">
              {reference.name}
            </Heading>
            {health && <HealthBadge {...health} />}
          </div>
          <p className="truncate text-xs/5 text-muted">
            {kind?.kind ?? reference.kind}
            {reference.namespace && ` in ${reference.namespace}`}
            {subject && (
              <>
                , created <Ago time={subject.object.metadata.creationTimestamp} />
              </>
            )}
          </p>
        </div>
        <div className="flex flex-wrap gap-1.5">
          {subject && <Actions {...subject} />}
          {children}
        </div>
      </div>
      {subject && <Tabs {...subject} />}
      {!subject && !isMissing && <Pending error={error} />}
      {isMissing && (
        <Notice icon={SearchX} title={`There is no ${objectName(reference)} at this moment`}>
          Check the name and the namespace, or choose a later moment on the time bar.
        </Notice>
      )}
    </div>
  );
}

function useHealth(reference: Reference, subject: Subject | undefined): Health | undefined {
  const name = objectName(reference);
  const { explanation, isPending } = useExplanation(reference.namespace, name, Boolean(subject));
  if (!subject) return undefined;
  if (subject.isDeleted) return { level: "idle", text: "Deleted" };
  const status = healthOf(subject.object);
  return isPending ? neutral(status) : assess(status, explanation);
}

/** Finds the object at the shown moment, or else its last version before that. */
function useSubject(reference: Reference) {
  const { namespace, name } = reference;
  const { at } = useScope();
  const kinds = useKinds();
  const kind = findKind(kinds.data, reference.kind);
  // Without a name or a namespace, the selection would match another object.
  const isIncomplete = !name || Boolean(kind?.namespaced && !namespace);
  const { items, error } = useObjects(
    isIncomplete ? undefined : kind,
    nameSelection(namespace, name),
  );
  const isAbsent = kind ? items?.length === 0 : kinds.data !== undefined;
  const mayTravel = useMayTravel(namespace);
  const question = { namespace, object: objectName(reference), until: at, all: true, limit: 1 };
  const versions = useHistory("versions", question, isAbsent && mayTravel === true);

  const object = isAbsent ? versions.data?.[0]?.content : items?.[0];
  const isUnknown = versions.isError && !hasCode(versions.error, 400, 403, 404);
  const isSearched = mayTravel === false || (!versions.isPending && !isUnknown);
  return {
    kind,
    subject: object && { reference, kind, object, isDeleted: isAbsent },
    isMissing: isIncomplete || (isAbsent && !object && isSearched),
    error: error ?? kinds.error ?? (isUnknown ? versions.error : undefined),
  };
}

function Tabs(subject: Subject) {
  const { object, isDeleted, reference } = subject;
  const { namespace } = reference;
  const { isLive } = useScope();
  const { tab } = useParameters();
  const setParameters = useSetParameters();
  const runs = isLive && !isDeleted && isKind(object, "Pod", ...POD_CONTROLLERS);
  const name = isKind(object, "Pod") ? reference.name : undefined;
  const pods = { resource: "pods", namespace, name };
  const offered: Record<string, boolean | undefined> = {
    History: useMayTravel(namespace) === true,
    Logs: useMay(runs && { ...pods, verb: "get", subresource: "log" }) === true,
    Shell: useMay(runs && { ...pods, verb: "create", subresource: "exec" }) === true,
  };
  const tabs = Object.entries(TABS).filter(([title]) => offered[title] ?? true);
  const selected = tabs.find(([title]) => title.toLowerCase() === tab)?.[0] ?? "Summary";
  // A shell's session lasts while the user looks at the other tabs.
  const [hasShell, setHasShell] = useState(false);
  if (selected === "Shell" && !hasShell) setHasShell(true);

  return (
    <aria.Tabs
      selectedKey={selected}
      onSelectionChange={(key) =>
        key !== selected && setParameters({ tab: String(key).toLowerCase() })
      }
      className="flex min-h-0 flex-1 flex-col"
    >
      <aria.TabList aria-label="Views" className="flex shrink-0 overflow-x-auto border-b px-2">
        {tabs.map(([title]) => (
          <aria.Tab
            key={title}
            id={title}
            className="relative flex h-9 cursor-pointer items-center rounded-md px-2.5 font-medium
              text-muted after:absolute after:inset-x-2 after:bottom-0 after:h-0.5 hover:text-text
              data-selected:text-text data-selected:after:bg-accent"
          >
            {title}
          </aria.Tab>
        ))}
      </aria.TabList>
      {tabs.map(([title, Tab]) => (
        <aria.TabPanel
          key={title}
          id={title}
          shouldForceMount={title === "Shell" && hasShell}
          className="flex min-h-0 flex-1 flex-col data-inert:hidden"
        >
          {title === selected && title !== "Summary" && <FoldedExplanation {...subject} />}
          <Suspense fallback={<Pending />}>
            <Tab {...subject} />
          </Suspense>
        </aria.TabPanel>
      ))}
    </aria.Tabs>
  );
}
