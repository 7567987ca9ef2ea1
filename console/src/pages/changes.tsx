// What people and their programs changed, as operations with their consequences.
import { useQuery } from "@tanstack/react-query";
import { History } from "lucide-react";
import { readHistory, readMoment, useHistory, type Change } from "../api/history";
import { parseReference } from "../api/objects";
import { PRESENT } from "../api/queries";
import { useSession } from "../api/session";
import { MINUTE, clock, count, date, rfc3339 } from "../model/format";
import { scopedCommand } from "../model/shell";
import { groupOperations, type Operation } from "../model/operations";
import { useParameters, useScope, useSetParameters } from "../model/scope";
import { Fold } from "../ui/fold";
import { FilterField } from "../ui/inputs";
import { Card, Page } from "../ui/layout";
import { ObjectLink } from "../ui/links";
import { MoreButton, Notice, Omission, Pending } from "../ui/notices";
import { OperationItem } from "../ui/operation";

const CONSEQUENCES_MAX = 30;
const NOISE = /^(events|leases)\b|\.rutter\.dev$/;

export function Changes() {
  const { namespace, at } = useScope();
  const { filter = "" } = useParameters();
  const setParameters = useSetParameters();
  const search = filter.trim();
  const pages = useHistory("changes", { namespace, until: at, search, limit: 200 });
  const changes = pages.data ?? [];
  // The Undo of an operation would also take back those of its changes that the filter hides.
  const operations = search
    ? changes.map((change): Operation => ({
        changes: [change],
        first: change,
        last: change,
        isAlone: true,
      }))
    : groupOperations(changes, { isCut: pages.hasNextPage });
  const days = Map.groupBy(operations, ({ last }) => date(Date.parse(last.time)));

  return (
    <Page
      title="Changes"
      description={
        <>
          What people and their programs wrote, as in{" "}
          <code>{scopedCommand("rutter log", namespace)}</code>
        </>
      }
      actions={
        <FilterField
          label="Filter by user, object or field"
          value={filter}
          onChange={(filter) => setParameters({ filter }, { replace: true })}
        />
      }
    >
      {(!pages.data || pages.error) && <Pending error={pages.error} />}
      {pages.data && operations.length === 0 && !pages.hasNextPage && (
        <Notice icon={History} title={search ? "No change matches the filter" : "No changes"}>
          {search
            ? "Clear the filter to see all changes."
            : "Choose another namespace or a later moment."}
        </Notice>
      )}
      {[...days].map(([day, members]) => (
        <Card key={day} title={day}>
          <ul className="divide-y">
            {members.map((operation) => (
              <OperationItem key={operation.last.revision} operation={operation} shownMax={5}>
                <Fold title="What followed">
                  <Consequences
                    operation={operation}
                    next={search ? undefined : operations[operations.indexOf(operation) - 1]}
                  />
                </Fold>
              </OperationItem>
            ))}
          </ul>
        </Card>
      ))}
      {pages.data && pages.hasNextPage && (
        <Omission className="justify-center">
          {search
            ? "Older changes were not searched yet."
            : `Only the newest ${count(changes.length, "change")} were read.`}
        </Omission>
      )}
      <MoreButton pages={pages} />
    </Page>
  );
}

/** What components wrote in the minute after an operation, and before the next one. */
function Consequences({ operation, next }: { operation: Operation; next?: Operation }) {
  const session = useSession();
  const { first, last } = operation;
  const { namespace = last.namespace, at } = useScope();
  const { data, error } = useQuery({
    queryKey: [PRESENT, "consequences", namespace, first.revision, next?.first.revision, at],
    queryFn: async () => {
      const end = Date.parse(last.time) + MINUTE;
      let until = next && String(next.first.revision - 1);
      if (end < (next ? Date.parse(next.first.time) : (session.last?.time ?? session.now()))) {
        until = (await readMoment(rfc3339(end), namespace)).revision;
      }
      // The changes after the shown moment are not listed, so the next operation may be unknown.
      if (at && Number(at) < Number(until ?? Infinity)) until = at;
      const question = { namespace, since: String(first.revision), until, all: true };
      const page = await readHistory("changes", question, { pagesMax: 4 });
      // With a filter, the next operation is not known.
      const isLater = ({ revision, who, author }: Change) =>
        revision > last.revision && who !== first.who && !author.user.startsWith("system:");
      const nextRevision = page.items.findLast(isLater)?.revision ?? Infinity;
      const changes = page.items.filter(
        ({ who, resource, revision }) =>
          who !== first.who && !NOISE.test(resource) && revision < nextRevision,
      );
      return { changes, isCut: Boolean(page.next) };
    },
  });
  if (!data) return <Pending error={error} />;
  if (data.changes.length === 0 && !data.isCut) {
    const end = at && !next ? "up to this moment" : "in response";
    return <p className="text-xs text-muted">No controller wrote anything {end}.</p>;
  }

  const idOf = ({ namespace, object }: Change) => `${namespace}/${object}`;
  const byObject = [...Map.groupBy(data.changes.toReversed(), idOf)];
  return (
    <ul className="mt-1 ml-0.5 space-y-1 border-l pl-3 text-xs/5">
      {data.isCut && (
        <li>
          <Omission>So much followed that the first changes are left out.</Omission>
        </li>
      )}
      {byObject.slice(0, CONSEQUENCES_MAX).map(([key, changes]) => {
        const change = changes.find(isNotable) ?? (changes[0] as Change);
        const { time, who, object, namespace } = change;
        const summary = isNotable(change)
          ? change.summary.replaceAll(" -> ", " → ")
          : count(changes.length, "update");
        return (
          <li key={key} className="truncate text-muted">
            <time className="mr-2">{clock(Date.parse(time))}</time>
            <ObjectLink to={parseReference(object, namespace)} className="mr-2 text-text" />
            {who}: {summary}
          </li>
        );
      })}
      {byObject.length > CONSEQUENCES_MAX && (
        <li className="text-muted">and {byObject.length - CONSEQUENCES_MAX} more</li>
      )}
    </ul>
  );
}

function isNotable({ action, fields }: Change): boolean {
  return action !== "Updated" || fields.some(({ path }) => path.startsWith("spec"));
}
