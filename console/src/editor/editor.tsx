// CodeMirror, to edit YAML and to show the difference between two versions.
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { syntaxHighlighting } from "@codemirror/language";
import { unifiedMergeView } from "@codemirror/merge";
import { EditorState, Prec, type Extension } from "@codemirror/state";
import { EditorView, keymap, lineNumbers } from "@codemirror/view";
import { classHighlighter } from "@lezer/highlight";
import { useEffect, useRef } from "react";
import { styleNonce } from "../model/nonce";

const tint = (colour: string, percent: number) =>
  `color-mix(in srgb, var(--color-${colour}) ${percent}%, transparent)`;

/** Old text is grey and new text has the accent, since green and red mean health. */
const THEME = EditorView.theme({
  "&": { height: "100%", fontSize: "12px" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "var(--font-mono)", lineHeight: "20px" },
  ".cm-content": { caretColor: "var(--color-text)", padding: "8px 0" },
  ".cm-gutters": { background: "none", border: "none", color: "var(--color-muted)" },
  ".cm-lineNumbers .cm-gutterElement": { padding: "0 8px 0 12px", minWidth: "40px" },
  "&.cm-merge-b .cm-changedLine": { background: tint("accent", 10) },
  "&.cm-merge-b .cm-changedText": { background: tint("accent", 16), borderRadius: "2px" },
  "&.cm-merge-b .cm-changedLineGutter": { background: "var(--color-accent)" },
  "&.cm-merge-b .cm-deletedLineGutter": { background: "var(--color-edge)" },
  ".cm-deletedChunk": { background: "var(--color-hover)", color: "var(--color-muted)" },
  "&.cm-merge-b .cm-deletedChunk .cm-deletedText": {
    background: "none",
    textDecoration: "line-through",
  },
  "&.cm-editor .cm-collapsedLines": {
    background: "var(--color-inset)",
    color: "var(--color-muted)",
    fontFamily: "var(--font-sans)",
    padding: "2px 8px",
  },
  ".cm-collapsedLines:before, .cm-collapsedLines:after": { display: "none" },
});

interface EditorProps {
  original: string;
  /** The original is only an example, so no difference is marked. */
  isNew?: boolean;
  onChange(text: string): void;
}

/** Marks the lines that differ from the original while the user types. */
export function Editor({ original, isNew, onChange }: EditorProps) {
  const ref = useCodeMirror("YAML", original, original, [
    history(),
    keymap.of([...defaultKeymap, ...historyKeymap]),
    isNew
      ? []
      : unifiedMergeView({ original, mergeControls: false, syntaxHighlightDeletions: false }),
    EditorView.updateListener.of(({ docChanged, state }) => {
      if (docChanged) onChange(state.doc.toString());
    }),
  ]);
  return <div ref={ref} className="min-h-0 flex-1 bg-surface" />;
}

export function TextDifference({ before, after }: { before: string; after: string }) {
  const collapseUnchanged = before && after && before !== after ? { margin: 6 } : undefined;
  const ref = useCodeMirror("Difference", before, after, [
    EditorState.readOnly.of(true),
    unifiedMergeView({
      original: before,
      mergeControls: false,
      syntaxHighlightDeletions: false,
      collapseUnchanged,
    }),
  ]);
  return <div ref={ref} className="min-h-0 flex-1" />;
}

/** Creates the view anew whenever one of the two texts changes. */
function useCodeMirror(label: string, original: string, doc: string, extensions: Extension[]) {
  const parent = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const view = new EditorView({
      parent: parent.current ?? undefined,
      doc,
      extensions: [
        EditorView.cspNonce.of(styleNonce()),
        EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" }),
        EditorView.lineWrapping,
        Prec.highest(THEME),
        lineNumbers(),
        yaml(),
        syntaxHighlighting(classHighlighter),
        extensions,
      ],
    });
    return () => view.destroy();
  }, [original, doc]);
  return parent;
}
