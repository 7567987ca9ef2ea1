// A dialog with a search field above a menu.
//
// Results are only ever added below those that are shown, so the first one stays the first.
import { Ellipsis, Search, SearchX, type LucideIcon } from "lucide-react";
import { useEffect, useRef, useState, type KeyboardEvent } from "react";
import * as aria from "react-aria-components";
import { count } from "../model/format";
import { Key } from "../ui/controls";
import { Modal } from "../ui/modal";
import { Notice } from "../ui/notices";
import { closeOverlay } from "./overlay";

const FIRST_CHOICES = 6;
const FURTHER_CHOICES = 100;

export interface Choice {
  title: string;
  detail?: string;
  /** Other exact names. Of one such as `deploy/web`, the beginning up to the slash is enough. */
  aliases?: string[];
  icon: LucideIcon;
  run(): unknown;
}

/** Returns the choices that have all the words, exact and short names first, and each only once. */
export function matching(choices: Choice[], text: string): Choice[] {
  const wanted = text.trim().toLowerCase();
  const words = wanted.split(/\s+/);
  const isExact = ({ title, aliases }: Choice) =>
    title.toLowerCase() === wanted || Boolean(aliases?.includes(wanted));
  const hasWord = ({ title, detail = "", aliases = [] }: Choice, word: string) =>
    title.toLowerCase().includes(word) ||
    detail.startsWith(word) ||
    (word.includes("/") && aliases.some((alias) => alias.startsWith(word)));
  const hasWords = (choice: Choice) => words.every((word) => hasWord(choice, word));
  const shortFirst = (a: Choice, b: Choice) => (wanted ? a.title.length - b.title.length : 0);
  const found = [...choices.filter(isExact), ...choices.filter(hasWords).sort(shortFirst)];
  return [...new Map(found.map((choice) => [idOf(choice), choice])).values()];
}

export interface Section {
  title: string;
  /** Absent while they load. The later sections wait for them. */
  choices?: Choice[];
  /** How many are shown at first. */
  shown?: number;
}

interface SearchMenuProps {
  label: string;
  placeholder: string;
  text: string;
  setText(text: string): void;
  sections: Section[];
  /** Says what the search does not cover. It follows the results, and Enter never chooses it. */
  omitted?: Choice[];
}

export function SearchMenu(props: SearchMenuProps) {
  const { label, placeholder, text, setText, sections, omitted = [] } = props;
  const waiting = sections.findIndex(({ choices }) => !choices);
  const isLoading = waiting >= 0;
  const filled = (isLoading ? sections.slice(0, waiting) : sections).filter(
    ({ choices }) => choices?.length,
  );
  const enter = useEnter(text, filled[0]?.choices?.[0], isLoading);
  const [further, setFurther] = useState<Record<string, number>>({});

  const toItems = ({ title, choices = [], shown = FIRST_CHOICES }: Section) => {
    const added = further[title] ?? 0;
    const rest = choices.length - shown - added;
    const showMore = () => setFurther({ ...further, [title]: added + FURTHER_CHOICES });
    return (
      <aria.MenuSection key={title} id={title}>
        <aria.Header className="px-2 py-1.5 text-xs font-medium text-muted">{title}</aria.Header>
        {choices.slice(0, shown + added).map((choice) => (
          <Item key={idOf(choice)} id={`${title} ${idOf(choice)}`} choice={choice} />
        ))}
        {rest > 0 && (
          <aria.MenuItem
            key={`more ${added}`}
            id={`${title} more ${added}`}
            textValue="Show more"
            onAction={showMore}
            className="option text-muted"
          >
            <Ellipsis />
            Show more of {count(choices.length, "result")}
          </aria.MenuItem>
        )}
      </aria.MenuSection>
    );
  };
  return (
    <Modal label={label} className="max-w-xl" onClose={closeOverlay}>
      <aria.Autocomplete inputValue={text} onInputChange={setText}>
        <div onKeyDownCapture={enter.onKeyDown}>
          <aria.TextField
            aria-label={label}
            autoFocus
            className="flex items-center gap-2.5 border-b px-3.5"
          >
            <Search className="text-muted" />
            <aria.Input
              placeholder={placeholder}
              className="h-12 min-w-0 flex-1 text-[14px] outline-none placeholder:text-muted"
            />
            <Key>Esc</Key>
          </aria.TextField>
        </div>
        <aria.Menu
          aria-label="Results"
          onPointerMove={enter.followFocus}
          className="scroll-py-8 overflow-y-auto p-1.5 outline-none empty:hidden"
        >
          {filled.map(toItems)}
          {!isLoading && omitted.length > 0 && toItems({ title: "Not searched", choices: omitted })}
        </aria.Menu>
      </aria.Autocomplete>
      {isLoading && (
        <p role="status" className="px-3.5 py-2.5 text-muted">
          Searching…
        </p>
      )}
      {!isLoading && filled.length === 0 && (
        <Notice icon={SearchX} title="Nothing matches">
          Try a part of the name, or open the list of the object's kind.
        </Notice>
      )}
    </Modal>
  );
}

/**
 * Lets Enter choose the first result, and wait for it if it is still loading. The menu's own focus
 * follows the typed text only with a delay, so it counts only after the user has moved it.
 */
function useEnter(text: string, first: Choice | undefined, isLoading: boolean) {
  const movedAt = useRef<string>(undefined);
  const [enteredAt, setEnteredAt] = useState<string>();
  const isDue = enteredAt === text && (first !== undefined || !isLoading);
  useEffect(() => {
    if (!isDue) return;
    setEnteredAt(undefined);
    if (first) choose(first);
  }, [isDue]);
  useEffect(() => {
    movedAt.current = undefined;
    setEnteredAt((entered) => (entered === text ? entered : undefined));
  }, [text]);

  const followFocus = () => void (movedAt.current = text);
  const onKeyDown = (event: KeyboardEvent) => {
    if (/^(Arrow|Page)(Up|Down)$/.test(event.key)) followFocus();
    if (event.key !== "Enter" || event.nativeEvent.isComposing || movedAt.current === text) return;
    event.preventDefault();
    event.stopPropagation();
    setEnteredAt(text);
  };
  return { onKeyDown, followFocus };
}

function Item({ id, choice }: { id: string; choice: Choice }) {
  const { title, detail, icon: Icon } = choice;
  return (
    <aria.MenuItem id={id} textValue={title} onAction={() => choose(choice)} className="option">
      <Icon className="text-muted" />
      <span className="flex-1 truncate">{title}</span>
      <span className="max-w-1/2 truncate text-xs text-muted">{detail}</span>
    </aria.MenuItem>
  );
}

function choose({ run }: Choice) {
  closeOverlay();
  run();
}

function idOf({ title, detail = "" }: Choice): string {
  return `${title} ${detail}`;
}
