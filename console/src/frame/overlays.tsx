// The frame's dialogs, which are loaded on demand.
import { Key } from "../ui/controls";
import { Modal } from "../ui/modal";
import { closeOverlay, type Overlay } from "./overlay";
import { NamespacePicker, Palette } from "./palette";
import { Sidebar } from "./sidebar";

const SHORTCUTS: [string, ...string[]][] = [
  ["Search, or run an action", "Ctrl", "K"],
  ["Previous and next change", "[", "]"],
  ["Back to now", "N"],
  ["Move on the focused time bar", "←", "→"],
  ["Filter a list", "/"],
  ["Next and previous row", "J", "K"],
  ["Open the row", "Enter"],
  ["Close", "Esc"],
  ["Leave the terminal", "Shift", "Tab"],
];

export default function Overlays({ overlay }: { overlay: Overlay }) {
  if (overlay === "palette") return <Palette />;
  if (overlay === "namespaces") return <NamespacePicker />;
  if (overlay === "help") return <Help />;
  return (
    <Modal
      label="Navigation"
      className="fixed inset-y-0 left-0 max-w-64 rounded-none bg-canvas"
      onClose={closeOverlay}
    >
      <Sidebar />
    </Modal>
  );
}

function Help() {
  const licences = document.querySelector<HTMLLinkElement>("link[rel=license]")?.href;
  return (
    <Modal label="Keyboard shortcuts" className="max-w-sm" onClose={closeOverlay}>
      <h2 className="border-b px-4 py-3 font-semibold">Keyboard shortcuts</h2>
      <dl className="px-4 py-2">
        {SHORTCUTS.map(([text, ...keys]) => (
          <div key={text} className="flex h-8 items-center justify-between">
            <dt>{text}</dt>
            <dd className="flex gap-1">
              {keys.map((key) => (
                <Key key={key}>{key}</Key>
              ))}
            </dd>
          </div>
        ))}
      </dl>
      <a href={licences} target="_blank" className="border-t px-4 py-2.5 text-muted underline">
        Licences of the console's libraries
      </a>
    </Modal>
  );
}
