// Keys that work on the whole page, unless the user types or a dialog is open.
import { useEffect, useEffectEvent } from "react";

const CAPTURING = "input:not([type=checkbox]), textarea, [contenteditable], [role=dialog]";

export function useShortcuts(actions: Record<string, () => void>) {
  const onKey = useEffectEvent((event: KeyboardEvent) => {
    // Some keyboards need AltGr, which counts as Ctrl and Alt, for a bracket.
    const hasCommandKey = (event.ctrlKey && !event.altKey) || event.metaKey;
    const target = event.target as Element;
    if (target.closest(hasCommandKey ? ".xterm" : CAPTURING)) return;

    const action = actions[hasCommandKey ? `Ctrl+${event.key}` : event.key];
    if (!action) return;
    event.preventDefault();
    action();
  });
  useEffect(() => {
    // React Aria's widgets stop the keys that they see.
    const listener = (event: KeyboardEvent) => onKey(event);
    addEventListener("keydown", listener, { capture: true });
    return () => removeEventListener("keydown", listener, { capture: true });
  }, []);
}
