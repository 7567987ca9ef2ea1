// Deleted objects, each with its Restore.
import { SearchX, Trash2 } from "lucide-react";
import { RestoreButton } from "../actions/buttons";
import { momentBefore, useHistory, usePeriodChanges, type Change } from "../api/history";
import { parseReference } from "../api/objects";
import { iconOf } from "../frame/navigation";
import { count } from "../model/format";
import { flag, scopedCommand } from "../model/shell";
import { useScope } from "../model/scope";
import { Fold } from "../ui/fold";
import { Ago, Page, Tag } from "../ui/layout";
import { ObjectLink } from "../ui/links";
import { MoreButton, Notice, Omission, Pending } from "../ui/notices";

export function Deleted() {
  const command = scopedCommand("rutter log", useScope().namespace, flag("--deleted"));
  return (
    <Page
      title="Deleted"
      description={
        <>
          Objects that the history still has, as in <code>{command}</code>
        </>
      }
    >
      <div className="rounded-md border">
        <DeletedObjects />
      </div>
    </Page>
  );
}

/** `resource` selects one kind by its id. */
export function DeletedObjects({ resource, filter = "" }: { resource?: string; filter?: string }) {
  const { namespace, at } = useScope();
  const question = { namespace, object: resource, until: at };
  const pages = useHistory("changes", { ...question, deleted: true, limit: 200 });
  const oldest = pages.data?.at(-1)?.revision;
  const since = oldest?.toString();
  const later = usePeriodChanges({ ...question, since }, since !== undefined);
  if (!pages.data || pages.error) return <Pending error={pages.error} />;

  const byObject = Map.groupBy(pages.data, idOf);
  // The request for a deletion is listed only until that has finished.
  const isNewest = (change: Change) => byObject.get(idOf(change))?.[0] === change;
  const deletions = pages.data
    .filter((change) => change.action === "Deleted" || isNewest(change))
    .filter(({ object }) => object.toLowerCase().includes(filter.trim().toLowerCase()));
  const namespaces = deletions.filter(({ resource }) => resource === "namespaces");
  const contents = new Map(namespaces.map((outer) => [outer, contentOf(outer, deletions)]));
  const folded = new Set([...contents.values()].flat());
  const isCut = ({ requested }: Change) =>
    pages.hasNextPage && (requested?.revision ?? Infinity) < (oldest ?? 0);

  const creations = Map.groupBy(
    (later.data?.items ?? []).filter(({ action }) => action === "Created"),
    idOf,
  );
  const fateOf = (deletion: Change): Fate => {
    const newest = byObject.get(idOf(deletion))?.[0] ?? deletion;
    if ((creations.get(idOf(deletion))?.[0]?.revision ?? 0) > newest.revision) return "exists";
    return later.isPending || later.isPlaceholderData ? "unknown" : "missing";
  };

  return (
    <>
      {deletions.length === 0 && byObject.size > 0 && !pages.hasNextPage && (
        <Notice icon={SearchX} title="No deleted object matches the filter">
          The filter searches their names. Clear it with Esc.
        </Notice>
      )}
      {byObject.size === 0 && !pages.hasNextPage && (
        <Notice icon={Trash2} title="Nothing was deleted here">
          An object that is deleted appears here, and can be restored. Try another namespace.
        </Notice>
      )}
      <ul className="divide-y">
        {deletions
          .filter((deletion) => !folded.has(deletion))
          .map((deletion) => (
            <Deletion
              key={deletion.revision}
              deletion={deletion}
              content={contents.get(deletion)}
              isCut={isCut(deletion)}
              fate={fateOf(deletion)}
              isLast={!at && isNewest(deletion)}
            />
          ))}
      </ul>
      <div className="border-t px-4 py-2 empty:hidden">
        {pages.hasNextPage && (
          <Omission>Only the newest deletions were {filter ? "searched" : "read"}.</Omission>
        )}
        {(later.data?.isCut || later.isError) && (
          <Omission>
            Not all later changes were read, so some of these objects may exist again.
          </Omission>
        )}
      </div>
      <MoreButton pages={pages} />
    </>
  );
}

function idOf({ namespace, object }: Change): string {
  return `${namespace}/${object}`;
}

/** The deletions in a namespace between the request for its deletion and its end. */
function contentOf(outer: Change, deletions: Change[]): Change[] {
  const start = (outer.requested ?? outer).revision;
  const end = outer.action === "Deleted" ? outer.revision : Infinity;
  return deletions.filter(
    ({ namespace, revision }) =>
      outer.object === `namespace/${namespace}` && start < revision && revision < end,
  );
}

/** Whether an object of this name exists at the shown moment. */
type Fate = "exists" | "missing" | "unknown";

interface DeletionProps {
  deletion: Change;
  /** The objects that were deleted with a namespace. */
  content?: Change[];
  /** The deletion began before the oldest change that was read. */
  isCut: boolean;
  fate: Fate;
  /** No deletion of this name follows up to the present, so a restore needs no moment. */
  isLast: boolean;
}

function Deletion({ deletion, content = [], isCut, fate, isLast }: DeletionProps) {
  const { resource, namespace, action, time } = deletion;
  const object = parseReference(deletion.object, namespace);
  const Icon = iconOf(resource);
  return (
    <li className="flex items-start gap-2.5 px-4 py-2.5">
      <Icon className="mt-0.75 text-muted" />
      <div className="min-w-0 flex-1 wrap-anywhere">
        <p>
          <ObjectLink to={object} />
          {namespace && <Tag className="ml-1.5 inline-block">{namespace}</Tag>}
          <span className="text-muted">
            {action === "Terminating" ? " is being deleted by " : " was deleted by "}
          </span>
          {(deletion.requested ?? deletion).who}
        </p>
        {content.length > 0 && (
          <Fold title={`With ${isCut ? "at least " : ""}${count(content.length, "object")}`}>
            <ul className="mt-1 ml-0.5 space-y-1 border-l pl-3">
              {content.map(({ object, namespace, revision }) => (
                <li key={revision}>
                  <ObjectLink to={parseReference(object, namespace)} />
                </li>
              ))}
            </ul>
          </Fold>
        )}
      </div>
      <Ago time={time} />
      {fate === "exists" && <Tag>Created again</Tag>}
      {action === "Deleted" && fate === "missing" && (
        <RestoreButton
          object={object}
          resource={resource}
          at={isLast ? undefined : momentBefore(deletion)}
          className="-my-0.5 h-6! text-xs"
        />
      )}
    </li>
  );
}
