// The command line that does the same as a page or an action.
import { Check, Copy } from "lucide-react";
import { useState } from "react";
import { IconButton } from "./controls";

const COPIED_MS = 1_500;

export function Command({ line }: { line: string }) {
  return (
    <div className="flex min-w-0 items-start gap-2 rounded-md border bg-inset pl-2.5 text-left">
      <code aria-hidden className="py-1 text-muted select-none">
        $
      </code>
      <code className="min-w-0 flex-1 py-1 wrap-anywhere text-text">{line}</code>
      <CopyButton label="Copy the command" text={line} />
    </div>
  );
}

export function CopyButton({ label, text }: { label: string; text: string }) {
  const [isCopied, setCopied] = useState(false);
  const copy = async () => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(() => setCopied(false), COPIED_MS);
  };
  return <IconButton label={label} icon={isCopied ? Check : Copy} onPress={copy} />;
}
