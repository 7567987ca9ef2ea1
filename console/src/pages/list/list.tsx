// The objects of any kind, live, with the columns of `kubectl get`.
import { useParams } from "@tanstack/react-router";
import { SearchX } from "lucide-react";
import { Suspense, useMemo, useState } from "react";
import { CreateButton } from "../../actions/buttons";
import { keyOf, useTable, type Collection, type Row } from "../../api/collections";
import { findKind, useKinds, type Kind } from "../../api/kinds";
import { useUsage } from "../../api/usage";
import { iconOf } from "../../frame/navigation";
import { count } from "../../model/format";
import { asOf, commandLine, flag, scopedCommand } from "../../model/shell";
import { onDemand } from "../../model/on-demand";
import { MEASURES, amountText, total } from "../../model/resources";
import { useParameters, useScope, useSetParameters } from "../../model/scope";
import { useShortcuts } from "../../model/shortcuts";
import { useMayTravel } from "../../model/travel";
import { CopyButton } from "../../ui/command";
import { FilterField, Switch } from "../../ui/inputs";
import { Scroller, Toolbar } from "../../ui/layout";
import { Notice, Pending } from "../../ui/notices";
import { DeletedObjects } from "../deleted";
import { Rows, focusRows } from "./rows";

/** Metrics come without pages, so a longer list does not ask for them. */
const MEASURED_OBJECTS_MAX = 2_000;

const SidePanel = onDemand(() => import("./side-panel"));

export function List() {
  const { kind: name = "" } = useParams({ strict: false });
  const { data: kinds, error } = useKinds();
  const kind = findKind(kinds, name);
  if (kind) return <KindList key={kind.id} kind={kind} />;
  if (!kinds) return <Pending error={error} />;
  return (
    <Notice icon={SearchX} title={`There is no kind ${name} at this moment`}>
      Choose a kind on the left, or another moment on the time bar.
    </Notice>
  );
}

function KindList({ kind }: { kind: Kind }) {
  const { namespace, at } = useScope();
  const { filter = "", open, show } = useParameters();
  const setParameters = useSetParameters();
  const [isWide, setWide] = useState(false);
  const showsDeleted = show === "deleted";
  const mayTravel = useMayTravel(namespace);
  const table = useMeasuredTable(kind, namespace);
  const rows = useMemo(() => filterRows(table.items, filter), [table.items, filter]);
  const size = (table.items?.length ?? 0) + table.remaining;
  const words = [kind.id, isWide && flag("-o"), isWide && "wide"];
  const command = kind.namespaced ? scopedCommand : commandLine;
  const within = kind.namespaced ? namespace : undefined;
  const line = showsDeleted
    ? command("rutter log", within, kind.id, flag("--deleted"), at && flag("--until"), at)
    : asOf(at, command("kubectl get", within, ...words));
  const close = () => {
    setParameters({ open: undefined, tab: undefined, version: undefined });
    focusRows();
  };
  useShortcuts(open ? { Escape: close } : {});

  return (
    <div className="relative flex min-h-0 flex-1">
      <div className="flex min-w-0 flex-1 flex-col">
        <h1 className="sr-only">{kind.title}</h1>
        <Toolbar>
          <FilterField
            label="Filter"
            value={filter}
            onChange={(filter) => setParameters({ filter }, { replace: true })}
            onSubmit={focusRows}
          />
          <span role="status" className="mr-auto whitespace-nowrap text-muted tabular-nums">
            {rows &&
              !showsDeleted &&
              `${filter ? `${rows.length} of ` : ""}${count(size, "object")}`}
            {filter && !showsDeleted && table.remaining > 0 && ", still searching"}
          </span>
          {!showsDeleted && table.columns?.some(({ priority }) => priority > 0) && (
            <Switch isSelected={isWide} onChange={setWide}>
              Wide
            </Switch>
          )}
          {mayTravel && (
            <Switch
              isSelected={showsDeleted}
              onChange={(isOn) => setParameters({ show: isOn ? "deleted" : undefined })}
            >
              Deleted
            </Switch>
          )}
          <CopyButton label={`Copy: ${line}`} text={line} />
          <CreateButton kind={kind} />
        </Toolbar>
        {showsDeleted ? (
          <Scroller label="Deleted objects">
            <DeletedObjects resource={kind.id} filter={filter} />
          </Scroller>
        ) : !rows ? (
          <Pending error={table.error} />
        ) : rows.length === 0 && table.remaining === 0 ? (
          <Empty kind={kind} filter={filter} />
        ) : (
          <Rows
            label={kind.title}
            table={{ ...table, items: rows, remaining: filter ? 0 : table.remaining }}
            hasNamespaces={kind.namespaced && !namespace}
            isWide={isWide}
            opened={open}
            onOpen={(row) => setParameters({ open: keyOf(row), version: undefined })}
          />
        )}
      </div>
      <Suspense>{open && <SidePanel kind={kind} objectKey={open} onClose={close} />}</Suspense>
    </div>
  );
}

/** Adds the columns of `kubectl top` to pods and nodes. */
function useMeasuredTable(kind: Kind, namespace: string | undefined): Collection<Row> {
  const table = useTable(kind, { namespace });
  const { items, columns, remaining } = table;
  const isShort = items && items.length + remaining <= MEASURED_OBJECTS_MAX;
  const isMeasured = isShort && ["pods", "nodes"].includes(kind.id);
  const usage = useUsage(isMeasured ? kind : undefined, { namespace });
  const measured = useMemo(() => {
    if (!usage || !items || !columns) return undefined;
    const added = MEASURES.map(({ title }) => ({ name: title, priority: 0 }));
    const extend = (row: Row) => {
      const parts = usage.get(keyOf(row));
      const cells = MEASURES.map(
        ({ measure }) => parts && amountText(measure, total(measure, parts)),
      );
      return { ...row, cells: [...row.cells, ...cells] };
    };
    return { columns: [...columns, ...added], items: items.map(extend) };
  }, [usage, items, columns]);
  return { ...table, ...measured };
}

function Empty({ kind, filter }: { kind: Kind; filter: string }) {
  if (filter) {
    return (
      <Notice icon={SearchX} title="No row matches the filter">
        The filter searches all columns, and labels such as <code>app=web</code>. Clear it with Esc.
      </Notice>
    );
  }
  return (
    <Notice icon={iconOf(kind.id)} title={`There are no ${kind.title} here`}>
      Choose another namespace or moment, or create one with <code>kubectl apply</code>.
    </Notice>
  );
}

function filterRows(rows: Row[] | undefined, filter: string): Row[] | undefined {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) return rows;
  return rows?.filter(({ cells, metadata: { namespace, labels = {} } }) => {
    const text = [namespace, ...cells].join(" ").toLowerCase();
    const hasLabel = (word: string) =>
      Object.entries(labels).some((pair) => pair.join("=").toLowerCase() === word);
    return words.every((word) => text.includes(word) || (word.includes("=") && hasLabel(word)));
  });
}
