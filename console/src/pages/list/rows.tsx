// A table of which only the visible rows are rendered, so that its length does not matter.
import { useVirtualizer } from "@tanstack/react-virtual";
import clsx from "clsx";
import { memo, useMemo, useRef, useState } from "react";
import type { CSSProperties, KeyboardEvent, MouseEvent } from "react";
import { isCreationAge, keyOf, type Collection, type Row } from "../../api/collections";
import { useNow } from "../../api/session";
import { SECOND, age } from "../../model/format";
import { levelOf } from "../../model/health";
import { useScope } from "../../model/scope";
import { useShortcuts } from "../../model/shortcuts";
import { HealthLabel } from "../../ui/health";

const GRID_ID = "rows";
const ROW_HEIGHT = 32;
const PAGE_ROWS = 20;
/** The widths of the columns follow from this many rows, spread over the list. */
const MEASURED_ROWS = 200;
const CHARACTER_PIXELS = 7.6;
const COLUMN_CHARACTERS_MAX = 60;
const HEALTH_COLUMNS = ["Status", "Phase", "State", "Type"];

interface ShownColumn {
  name: string;
  /** The index of its cell, or -1 for the namespace. */
  cell: number;
  /** It has the time since creation, which keeps counting. */
  isAge?: boolean;
}

interface RowsProps {
  label: string;
  table: Collection<Row> & { items: Row[] };
  hasNamespaces: boolean;
  isWide: boolean;
  /** The key of the row whose side panel is open. */
  opened?: string;
  onOpen(row: Row): void;
}

export function focusRows() {
  document.getElementById(GRID_ID)?.focus();
}

export function Rows({ label, table, hasNamespaces, isWide, opened, onOpen }: RowsProps) {
  const { items, remaining, isStale } = table;
  const { isLive } = useScope();
  const now = useNow(SECOND);
  const scroller = useRef<HTMLDivElement>(null);
  const columns = useMemo(
    () => shownColumns(table, hasNamespaces, isWide),
    [table.columns, hasNamespaces, isWide],
  );
  const layout = useLayout(columns, items);
  const virtualizer = useVirtualizer({
    count: items.length + remaining,
    getScrollElement: () => scroller.current,
    estimateSize: () => ROW_HEIGHT,
    scrollMargin: ROW_HEIGHT,
    scrollPaddingStart: ROW_HEIGHT,
    overscan: 8,
  });
  const { active, onClick, onKeyDown } = useCursor(
    items,
    opened,
    onOpen,
    virtualizer.scrollToIndex,
  );
  const visible = virtualizer.getVirtualItems();

  return (
    <div
      ref={scroller}
      id={GRID_ID}
      role="grid"
      tabIndex={0}
      aria-label={label}
      aria-busy={isStale || remaining > 0}
      aria-rowcount={items.length + remaining + 1}
      aria-activedescendant={
        visible.some(({ index }) => index === active) ? `row-${active}` : undefined
      }
      onClick={onClick}
      onKeyDown={onKeyDown}
      className="group min-h-0 flex-1 overflow-auto bg-surface will-change-scroll outline-none"
    >
      <Header columns={columns} layout={layout} />
      <div
        role="rowgroup"
        className="relative"
        style={{ height: virtualizer.getTotalSize(), minWidth: layout.minWidth }}
      >
        {visible.map(({ index }) => {
          const row = items[index];
          if (!row) return null;
          const created = Date.parse(row.metadata.creationTimestamp);
          return (
            <RowView
              key={keyOf(row)}
              {...{ row, index, columns, layout }}
              liveAge={isLive ? age(now - created) : undefined}
              isActive={index === active}
              isOpen={keyOf(row) === opened}
            />
          );
        })}
      </div>
    </div>
  );
}

interface Grid {
  columns: ShownColumn[];
  layout: CSSProperties;
}

function Header({ columns, layout }: Grid) {
  return (
    <div
      role="row"
      aria-rowindex={1}
      style={layout}
      className="sticky top-0 z-10 grid h-8 items-center border-b bg-inset px-2"
    >
      {columns.map(({ name, cell }) => (
        <div
          key={cell}
          role="columnheader"
          className="truncate px-2 text-xs font-medium text-muted"
        >
          {name}
        </div>
      ))}
    </div>
  );
}

interface RowViewProps extends Grid {
  row: Row;
  index: number;
  /** Replaces the server's age, which was right only when the row was sent. */
  liveAge?: string;
  isActive: boolean;
  isOpen: boolean;
}

const RowView = memo(function RowView(props: RowViewProps) {
  const { row, index, columns, layout, liveAge, isActive, isOpen } = props;
  const cell = (column: ShownColumn) => {
    const text = (column.isAge && liveAge) || cellText(row, column);
    const level = HEALTH_COLUMNS.includes(column.name)
      ? (row.health?.level ?? levelOf(text))
      : undefined;
    const colour = column.name === "Name" ? "font-medium" : !level && "text-muted";
    return (
      <div
        key={column.cell}
        role="gridcell"
        title={text}
        className={clsx("truncate px-2", colour, /^\d/.test(text) && "tabular-nums")}
      >
        {level ? <HealthLabel level={level} text={text} /> : text}
      </div>
    );
  };
  return (
    <div
      id={`row-${index}`}
      role="row"
      aria-rowindex={index + 2}
      aria-selected={isOpen}
      data-index={index}
      style={{ ...layout, top: index * ROW_HEIGHT }}
      className={clsx(
        "absolute grid h-8 w-full cursor-pointer items-center border-b border-line/60 px-2",
        "-outline-offset-2 outline-accent contain-strict hover:bg-inset aria-selected:bg-accent/8",
        isActive && "group-focus-visible:outline-2",
      )}
    >
      {columns.map(cell)}
    </div>
  );
});

/** The row that the keys move. It follows its object when rows come and go. */
function useCursor(
  rows: Row[],
  opened: string | undefined,
  onOpen: (row: Row) => void,
  reveal: (index: number) => void,
) {
  const [key, setKey] = useState(opened);
  const found = useMemo(
    () => (key ? rows.findIndex((row) => keyOf(row) === key) : -1),
    [rows, key],
  );
  const active = Math.max(found, 0);
  const select = (row: Row) => {
    setKey(keyOf(row));
    onOpen(row);
  };
  const moveTo = (wanted: number) => {
    const index = Math.min(Math.max(wanted, 0), rows.length - 1);
    const row = rows[index];
    if (!row) return;
    setKey(keyOf(row));
    reveal(index);
    focusRows();
    if (opened) onOpen(row);
  };
  const hasCursor = () => found >= 0 || document.activeElement?.id === GRID_ID;
  useShortcuts({ j: () => moveTo(hasCursor() ? active + 1 : 0), k: () => moveTo(active - 1) });

  const onKeyDown = (event: KeyboardEvent) => {
    const targets: Record<string, number> = {
      ArrowDown: active + 1,
      ArrowUp: active - 1,
      PageDown: active + PAGE_ROWS,
      PageUp: active - PAGE_ROWS,
      Home: 0,
      End: rows.length,
    };
    const [target, row] = [targets[event.key], rows[active]];
    if (target !== undefined) moveTo(target);
    else if (event.key === "Enter" && row) select(row);
    else return;
    event.preventDefault();
  };
  const onClick = ({ target }: MouseEvent) => {
    const row =
      rows[Number((target as Element).closest<HTMLElement>("[data-index]")?.dataset.index)];
    if (row) select(row);
  };
  return { active, onClick, onKeyDown };
}

function shownColumns({ columns = [] }: Collection<Row>, hasNamespaces: boolean, isWide: boolean) {
  const shown: ShownColumn[] = columns.flatMap((column, cell) =>
    column.priority === 0 || isWide
      ? [{ name: column.name, cell, isAge: isCreationAge(column) }]
      : [],
  );
  return hasNamespaces ? [{ name: "Namespace", cell: -1 }, ...shown] : shown;
}

/** A column only grows, so that nothing jumps when rows change. */
function useLayout(columns: ShownColumn[], rows: Row[]) {
  const longest = useRef(new Map<number, number>()).current;
  return useMemo(() => {
    const step = Math.ceil(rows.length / MEASURED_ROWS);
    const measured = rows.filter((_, index) => index % step === 0);
    const widths = columns.map((column) => {
      const isHealth = HEALTH_COLUMNS.includes(column.name);
      const lengths = measured.map((row) => cellText(row, column).length + (isHealth ? 3 : 0));
      const length = Math.max(longest.get(column.cell) ?? 6, column.name.length, ...lengths);
      longest.set(column.cell, length);
      return Math.round(Math.min(length, COLUMN_CHARACTERS_MAX) * CHARACTER_PIXELS) + 16;
    });
    return {
      gridTemplateColumns: widths.map((width) => `minmax(${width}px, ${width}fr)`).join(" "),
      minWidth: widths.reduce((sum, width) => sum + width, 16),
    };
  }, [columns, rows]);
}

function cellText({ cells, metadata }: Row, { cell }: ShownColumn): string {
  const value = cell < 0 ? metadata.namespace : cells[cell];
  return typeof value === "object" && value ? JSON.stringify(value) : String(value ?? "");
}
