// The objects that differ between two moments.
import { useQuery } from "@tanstack/react-query";
import { ArrowRight, ClockAlert, Equal, Minus, Pencil, Plus } from "lucide-react";
import { Suspense, memo, useState } from "react";
import * as aria from "react-aria-components";
import { RestoreButton } from "../actions/buttons";
import { hasCode } from "../api/client";
import { readMoment, useHistory, useMoment, type Difference } from "../api/history";
import { parseReference } from "../api/objects";
import { useSession } from "../api/session";
import { clock, date, rfc3339 } from "../model/format";
import { flag, scopedCommand } from "../model/shell";
import { onDemand } from "../model/on-demand";
import { useParameters, useScope, useSetParameters } from "../model/scope";
import { usePeriod, useTravel } from "../model/travel";
import { Fields } from "../ui/fields";
import { Fold } from "../ui/fold";
import { Switch } from "../ui/inputs";
import { Card, Page, Tag } from "../ui/layout";
import { ObjectLink } from "../ui/links";
import { Detail, MoreButton, Notice, Pending } from "../ui/notices";

const ObjectDifference = onDemand(() => import("../editor/object-difference"));

const GROUPS = [
  { title: "Changed", icon: Pencil, actions: ["Updated", "Replaced", "Terminating"] },
  { title: "Created", icon: Plus, actions: ["Created"] },
  { title: "Deleted", icon: Minus, actions: ["Deleted"] },
];

interface Ends {
  since: string;
  /** Absent for the present. */
  until?: string;
}

/** With one moment, it is compared with the present. With none, the time bar's period is used. */
export function Compare() {
  const { namespace, from, at } = useScope();
  const { first } = useSession();
  const { start, span } = usePeriod();
  const { data: fallback, error } = useQuery({
    queryKey: ["start", span],
    queryFn: async () =>
      first && start <= first.time ? first : readMoment(rfc3339(start), namespace),
    enabled: !from && !at,
    gcTime: 0,
  });
  const since = from ?? at ?? fallback?.revision;
  // "Created", "Deleted" and Restore are right only if the earlier moment comes first.
  if (from && at && Number(from) > Number(at)) return <Comparison since={at} until={from} />;
  if (since) return <Comparison since={since} until={from && at} />;
  return (
    <Page title="Compare" description="Drag across the time bar to choose two moments.">
      {hasCode(error, 410) ? (
        <Notice icon={ClockAlert} title="The history is shorter than the time bar">
          Drag across a later part of the bar. {error && <Detail error={error} />}
        </Notice>
      ) : (
        <Pending error={error} />
      )}
    </Page>
  );
}

const Comparison = memo(function Comparison({ since, until }: Ends) {
  const { namespace } = useScope();
  const all = useParameters().show === "all";
  const setParameters = useSetParameters();
  const travel = useTravel();
  const pages = useHistory("differences", { namespace, since, until, all, limit: 200 });
  const command = scopedCommand("rutter diff", namespace, since, until, all && flag("--all"));

  return (
    <Page
      title="Compare"
      description={
        <>
          Drag across the time bar, or run <code>{command}</code>
        </>
      }
      actions={
        <>
          <Switch
            isSelected={all}
            onChange={(isOn) => setParameters({ show: isOn ? "all" : undefined })}
          >
            Status and owned objects
          </Switch>
          <div className="flex items-center gap-2">
            <MomentField
              label="From"
              revision={since}
              onChange={(text) => travel.compare(text, until ?? "now")}
            />
            <ArrowRight className="text-muted" />
            <MomentField
              label="To"
              revision={until}
              onChange={(text) => travel.compare(since, text)}
            />
          </div>
        </>
      }
    >
      {(!pages.data || pages.error) && <Pending error={pages.error} />}
      {pages.data?.length === 0 && !pages.hasNextPage && (
        <Notice icon={Equal} title="Nothing differs between these moments">
          Drag across a longer part of the time bar, or include the status and owned objects.
        </Notice>
      )}
      {GROUPS.map(({ title, icon: Icon, actions }) => {
        const members = pages.data?.filter(({ action }) => actions.includes(action)) ?? [];
        if (members.length === 0) return null;
        return (
          <Card
            key={title}
            title={title}
            detail={pages.hasNextPage ? `at least ${members.length}` : members.length}
          >
            <ul className="divide-y">
              {members.map((difference) => (
                <li
                  key={`${difference.namespace}/${difference.object}`}
                  className="flex items-start gap-2.5 px-3 py-2.5"
                >
                  <Icon className="mt-0.75 text-muted" />
                  <Item difference={difference} since={since} until={until} />
                </li>
              ))}
            </ul>
          </Card>
        );
      })}
      <MoreButton pages={pages} />
    </Page>
  );
});

function Item({ difference, since, until }: Ends & { difference: Difference }) {
  const { resource, namespace, action } = difference;
  const object = parseReference(difference.object, namespace);
  const withStatus = useParameters().show === "all";
  return (
    <>
      <div className="min-w-0 flex-1 wrap-anywhere">
        <ObjectLink to={object} />
        {namespace && <Tag className="ml-1.5 inline-block">{namespace}</Tag>}
        {(action === "Replaced" || action === "Terminating") && (
          <Tag className="ml-1.5 inline-block">{action.toLowerCase()}</Tag>
        )}
        <Fields of={difference} shownMax={8} />
        <Fold title="YAML">
          <div className="mt-1 overflow-clip rounded-md border">
            <Suspense fallback={<Pending />}>
              <ObjectDifference {...{ object, since, until, action, withStatus }} />
            </Suspense>
          </div>
        </Fold>
      </div>
      {action !== "Created" && (
        <RestoreButton
          object={object}
          resource={resource}
          at={since}
          className="-my-0.5 h-6! text-xs"
        />
      )}
    </>
  );
}

interface MomentFieldProps {
  label: string;
  revision?: string;
  onChange(text: string): void;
}

/** Shows the time of a revision, and takes the same words as `rutter diff`. */
function MomentField({ label, revision, onChange }: MomentFieldProps) {
  const session = useSession();
  const { data: moment } = useMoment(revision, useScope().namespace);
  const [draft, setDraft] = useState<string>();
  const day = moment && date(moment.time) !== date(session.now()) ? date(moment.time) : "";
  const shown = revision ? (moment ? clock(moment.time) : revision) : "now";
  const commit = () => {
    if (draft !== undefined) onChange(draft);
    setDraft(undefined);
  };
  return (
    <aria.TextField
      value={draft ?? shown}
      onChange={setDraft}
      onBlur={commit}
      onKeyDown={({ key }) => key === "Enter" && commit()}
      className="field flex items-center gap-2 -outline-offset-2 outline-accent
        focus-within:outline-2"
    >
      <aria.Label className="whitespace-nowrap text-muted">
        {label} {day}
      </aria.Label>
      <aria.Input placeholder="15m" className="w-16 font-medium tabular-nums outline-none" />
    </aria.TextField>
  );
}
