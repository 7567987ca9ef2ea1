// Switches, selects and search fields: React Aria's, with the console's look.
import { Check, ChevronDown, Search } from "lucide-react";
import { useId, useRef, useState } from "react";
import * as aria from "react-aria-components";
import { useShortcuts } from "../model/shortcuts";
import { Key, buttonClass } from "./controls";

export function Switch({ children, ...props }: aria.SwitchProps & { children: string }) {
  return (
    <aria.Switch
      {...props}
      className="group relative flex h-7 cursor-pointer items-center gap-2 whitespace-nowrap"
    >
      <span
        className="flex h-4 w-7 rounded-full bg-edge p-0.5 outline-offset-2 outline-accent
          group-data-focus-visible:outline-2 group-data-selected:bg-solid"
      >
        <span className="size-3 rounded-full bg-white group-data-selected:translate-x-3" />
      </span>
      <span className="text-muted">{children}</span>
    </aria.Switch>
  );
}

interface SelectProps {
  label: string;
  value: string | undefined;
  options: string[];
  describe?(option: string): string;
  onChange(option: string): void;
}

export function Select({ label, value, options, describe = String, onChange }: SelectProps) {
  // React Aria would put the value before the label. Voice control needs the visible order.
  const textId = useId();
  return (
    <aria.Select
      aria-label={label}
      value={value ?? null}
      onChange={(key) => onChange(String(key))}
      className="min-w-0"
    >
      <aria.Button aria-labelledby={textId} className={`${buttonClass()} max-w-full px-2.5`}>
        <span id={textId} className="flex min-w-0 gap-[inherit]">
          <span className="font-normal text-muted">{label}</span>
          <aria.SelectValue className="truncate">{value && describe(value)}</aria.SelectValue>
        </span>
        <ChevronDown className="text-muted" />
      </aria.Button>
      <aria.Popover
        placement="bottom start"
        className="overlay min-w-(--trigger-width) overflow-auto"
      >
        <aria.ListBox className="p-1 outline-none">
          {options.map((option) => (
            <aria.ListBoxItem
              key={option}
              id={option}
              textValue={describe(option)}
              className="option"
            >
              <Check className={option === value ? "" : "invisible"} />
              {describe(option)}
            </aria.ListBoxItem>
          ))}
        </aria.ListBox>
      </aria.Popover>
    </aria.Select>
  );
}

/** The field that the key `/` focuses. */
export function FilterField({
  label,
  value,
  onChange,
  ...props
}: aria.SearchFieldProps & { label: string }) {
  const input = useRef<HTMLInputElement>(null);
  // The value comes back through the URL too late for the next key.
  const [draft, setDraft] = useState<string>();
  const change = (text: string) => {
    setDraft(text);
    onChange?.(text);
  };
  useShortcuts({ "/": () => input.current?.focus() });
  return (
    <aria.SearchField
      aria-label={label}
      {...props}
      value={draft ?? value}
      onChange={change}
      onBlur={() => setDraft(undefined)}
      className="relative flex w-36 max-w-60 grow items-center"
    >
      <Search className="absolute left-2 text-muted" />
      <aria.Input
        ref={input}
        placeholder={label}
        className="field w-full px-7 [&::-webkit-search-cancel-button]:hidden"
      />
      <span className="absolute right-1.5 flex">
        <Key>/</Key>
      </span>
    </aria.SearchField>
  );
}
