// The tab Shell: a terminal over the protocol v5.channel.k8s.io.
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";
import { Play, SquareTerminal } from "lucide-react";
import { useEffect, useRef, useState } from "react";
import * as aria from "react-aria-components";
import { openSocket } from "../../api/client";
import { commandLine, flag, splitWords } from "../../model/shell";
import { styleNonce } from "../../model/nonce";
import { Command } from "../../ui/command";
import { Button } from "../../ui/controls";
import { Toolbar } from "../../ui/layout";
import { Notice } from "../../ui/notices";
import { useContainerChoice, type Target } from "./container-choice";
import type { Subject } from "./object";

/** The first byte of each message. */
const CHANNELS = { input: 0, output: 1, status: 3, size: 4 };

interface Connection {
  target: Target;
  command: string[];
}

export default function Shell({ object }: Subject) {
  const { targets, controls, notice } = useContainerChoice(object);
  const [text, setText] = useState("sh");
  const [connection, setConnection] = useState<Connection>();
  const target = targets?.[0];
  if (!target) return notice;

  const { namespace, pod, container } = target;
  const command = splitWords(text);
  const isShown = connection?.target.pod === pod && connection.target.container === container;
  const line = commandLine(
    "kubectl exec",
    namespace,
    flag("-it"),
    pod,
    flag("-c"),
    container,
    flag("--"),
    ...(command ?? []).map(flag),
  );
  return (
    <>
      <Toolbar>
        {controls}
        <form
          className="flex gap-2"
          onSubmit={(event) => {
            event.preventDefault();
            if (command?.length) setConnection({ target, command });
          }}
        >
          <aria.TextField aria-label="Command" value={text} onChange={setText} isRequired>
            <aria.Input className="field w-64 font-mono text-xs" />
          </aria.TextField>
          <Button type="submit" variant={isShown ? "plain" : "primary"} icon={Play}>
            Connect
          </Button>
        </form>
        {!command && (
          <span role="alert" className="text-bad">
            A quotation mark is not closed.
          </span>
        )}
        {isShown && (
          <span className="ml-auto text-xs text-muted">Shift+Tab leaves the terminal</span>
        )}
      </Toolbar>
      {isShown ? (
        <Screen connection={connection} />
      ) : (
        <Notice
          icon={SquareTerminal}
          title="Run a command in the container"
          action={<Command line={line} />}
        >
          Choose a program that its image has, and connect.
        </Notice>
      )}
    </>
  );
}

function Screen({ connection }: { connection: Connection }) {
  const parent = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const element = parent.current as HTMLElement;
    const terminal = new Terminal({
      fontFamily: getComputedStyle(element).fontFamily,
      fontSize: 12,
      lineHeight: 1.3,
    });
    const fit = new FitAddon();
    terminal.loadAddon(fit);
    terminal.attachCustomKeyEventHandler((event) => !(event.key === "Tab" && event.shiftKey));
    withStyleNonce(() => terminal.open(element));

    const scheme = matchMedia("(prefers-color-scheme: dark)");
    scheme.onchange = () => applyTheme(terminal);
    applyTheme(terminal);
    fit.fit();
    terminal.focus();
    // Behind another tab, the terminal has no size.
    const observer = new ResizeObserver(() => element.clientWidth > 0 && fit.fit());
    observer.observe(element);
    const socket = connect(terminal, connection);
    return () => {
      scheme.onchange = socket.onclose = null;
      socket.close();
      observer.disconnect();
      terminal.dispose();
    };
  }, [connection]);
  return (
    <div className="min-h-0 flex-1 bg-inset py-3 pl-4">
      <div ref={parent} className="h-full overflow-clip font-mono" />
    </div>
  );
}

function connect(terminal: Terminal, { target: { path, container }, command }: Connection) {
  // Without `hangUp`, the command would outlive the socket, as it does in Kubernetes.
  const query = { container, command, stdin: true, stdout: true, tty: true, hangUp: true };
  const socket = openSocket(`${path}/exec`, query, "v5.channel.k8s.io");
  socket.binaryType = "arraybuffer";
  const send = (channel: number, text: string) => {
    if (socket.readyState !== WebSocket.OPEN) return;
    socket.send(new TextEncoder().encode(String.fromCharCode(channel) + text));
  };
  const sendSize = () =>
    send(CHANNELS.size, JSON.stringify({ Width: terminal.cols, Height: terminal.rows }));
  terminal.onData((text) => send(CHANNELS.input, text));
  terminal.onResize(sendSize);
  socket.onopen = sendSize;

  let ending = "The connection has ended. Check that the container runs";
  socket.onmessage = ({ data }) => {
    const bytes = new Uint8Array(data);
    if (bytes[0] === CHANNELS.output) terminal.write(bytes.subarray(1));
    if (bytes[0] === CHANNELS.status && bytes.length > 1) {
      ending =
        JSON.parse(new TextDecoder().decode(bytes.subarray(1))).message ?? "The command has ended";
    }
  };
  socket.onclose = () => terminal.write(`\r\n${ending}. Connect starts it again.\r\n`);
  return socket;
}

function applyTheme(terminal: Terminal) {
  const colour = (name: string) =>
    getComputedStyle(document.body).getPropertyValue(`--color-${name}`);
  terminal.options.theme = {
    background: colour("inset"),
    foreground: colour("text"),
    cursor: colour("accent"),
    selectionBackground: colour("edge"),
    red: colour("bad"),
    green: colour("good"),
    yellow: colour("warn"),
    blue: colour("accent"),
  };
}

/** xterm has no option for a nonce. It creates all its style elements when it opens. */
function withStyleNonce(open: () => void) {
  const create = document.createElement.bind(document);
  document.createElement = (tag: string) =>
    Object.assign(create(tag), tag === "style" && { nonce: styleNonce() });
  try {
    open();
  } finally {
    Reflect.deleteProperty(document, "createElement");
  }
}
