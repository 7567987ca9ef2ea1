// A dialog with a search field above a menu.
import { Search, SearchX, type LucideIcon } from "lucide-react";
import * as aria from "react-aria-components";
import { Key } from "../ui/controls";
import { Modal } from "../ui/modal";
import { Notice } from "../ui/notices";
import { closeOverlay } from "./overlay";

export interface Choice {
  title: string;
  detail?: string;
  /** Other exact names. */
  aliases?: string[];
  icon: LucideIcon;
  run(): unknown;
}

/** Returns the choices that have all the words, exact and short names first, and each only once. */
export function matching(choices: Choice[], text: string, limit = 6): Choice[] {
  const wanted = text.trim().toLowerCase();
  const words = wanted.split(/\s+/);
  const isExact = ({ title, aliases }: Choice) =>
    title.toLowerCase() === wanted || Boolean(aliases?.includes(wanted));
  const hasWords = ({ title, detail = "" }: Choice) =>
    words.every((word) => title.toLowerCase().includes(word) || detail.startsWith(word));
  const shortFirst = (a: Choice, b: Choice) => (wanted ? a.title.length - b.title.length : 0);
  const found = [...choices.filter(isExact), ...choices.filter(hasWords).sort(shortFirst)];
  return [...new Map(found.map((choice) => [idOf(choice), choice])).values()].slice(0, limit);
}

interface SearchMenuProps {
  label: string;
  placeholder: string;
  text: string;
  setText(text: string): void;
  sections: Record<string, Choice[]>;
}

export function SearchMenu({ label, placeholder, text, setText, sections }: SearchMenuProps) {
  const filled = Object.entries(sections).filter(([, choices]) => choices.length > 0);
  return (
    <Modal label={label} className="max-w-xl" onClose={closeOverlay}>
      <aria.Autocomplete inputValue={text} onInputChange={setText}>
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
        <aria.Menu
          aria-label="Results"
          className="scroll-py-8 overflow-y-auto p-1.5 outline-none empty:hidden"
        >
          {filled.map(([title, choices]) => (
            <aria.MenuSection key={title} id={title}>
              <aria.Header className="px-2 py-1.5 text-xs font-medium text-muted">
                {title}
              </aria.Header>
              {choices.map((choice) => (
                <Item key={idOf(choice)} id={`${title} ${idOf(choice)}`} choice={choice} />
              ))}
            </aria.MenuSection>
          ))}
        </aria.Menu>
      </aria.Autocomplete>
      {filled.length === 0 && (
        <Notice icon={SearchX} title="Nothing matches">
          Try a part of the name, or open the list of the object's kind.
        </Notice>
      )}
    </Modal>
  );
}

function Item({ id, choice: { title, detail, icon: Icon, run } }: { id: string; choice: Choice }) {
  const choose = () => {
    closeOverlay();
    run();
  };
  return (
    <aria.MenuItem id={id} textValue={title} onAction={choose} className="option">
      <Icon className="text-muted" />
      <span className="flex-1 truncate">{title}</span>
      <span className="text-xs text-muted">{detail}</span>
    </aria.MenuItem>
  );
}

function idOf({ title, detail = "" }: Choice): string {
  return `${title} ${detail}`;
}
