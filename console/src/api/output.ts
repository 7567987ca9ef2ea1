// Follows the logs of containers. It uses WebSockets, since a browser keeps only six HTTP/1.1
// connections to a host.
import { useEffect, useState } from "react";
import { continueLines, parseLines, type Line } from "../model/output";
import { openSocket, send, type Parameters } from "./client";
import { PODS, resourcePath } from "./kinds";

/** For each container. */
const KEPT_LINES = 1_000;
const LINE_CHARACTERS_MAX = 16_384;
/** The output ends with its container, which may be started again. */
const REOPEN_MS_MIN = 5_000;
const REOPEN_MS_MAX = 60_000;
/** Lines within this time are rendered together. */
const BATCH_MS = 200;
/** The close code after a complete log (RFC 6455, section 7.4.1). */
const NORMAL_CLOSURE = 1_000;

export interface Source {
  namespace?: string;
  pod: string;
  container: string;
  previous: boolean;
}

interface Output {
  lines: Line[];
  error?: Error;
}

/** Returns the output of each source that has answered. */
export function useOutputs(sources: Source[]): Output[] {
  const [followed] = useState(new Map<string, { stop(): void; output?: Output }>());
  const [outputs, setOutputs] = useState<Output[]>([]);
  const [publish] = useState(() =>
    batched(() => setOutputs([...followed.values()].flatMap(({ output }) => output ?? []))),
  );

  const start = (source: Source) => {
    const controller = new AbortController();
    const entry = { stop: () => controller.abort(), output: undefined as Output | undefined };
    void follow(source, controller.signal, (output) => {
      entry.output = output;
      publish();
    });
    return entry;
  };
  // A pod that comes or goes must not interrupt the others.
  const followOnly = (sources: Source[]) => {
    const wanted = new Map(sources.map((source) => [JSON.stringify(source), source]));
    for (const [key, { stop }] of followed) {
      if (wanted.has(key)) continue;
      stop();
      followed.delete(key);
    }
    for (const [key, source] of wanted) {
      if (!followed.has(key)) followed.set(key, start(source));
    }
    publish();
  };
  useEffect(() => followOnly(sources), [JSON.stringify(sources)]);
  useEffect(() => () => followOnly([]), []);
  return outputs;
}

function batched(run: () => void) {
  let timer: ReturnType<typeof setTimeout> | undefined;
  return () => {
    timer ??= setTimeout(() => {
      timer = undefined;
      run();
    }, BATCH_MS);
  };
}

async function follow(source: Source, signal: AbortSignal, publish: (output: Output) => void) {
  const { namespace, pod, container, previous } = source;
  const path = `${resourcePath(PODS, { namespace, name: pod })}/log`;
  let lines: Line[] = [];

  const read = async () => {
    // A browser does not tell why a socket was refused, but a request does.
    await send(path, { query: { container, previous, tailLines: 0 }, accept: "*/*", signal });
    const old = previous ? [] : lines;
    let complete: Line[] = [];
    let unfinished = "";
    const query = { container, previous, follow: !previous, timestamps: true };
    await stream(path, { ...query, tailLines: KEPT_LINES }, signal, (part) => {
      const text = unfinished + part;
      const end = text.lastIndexOf("\n") + 1;
      complete = [...complete, ...parseLines(text.slice(0, end), source)].slice(-KEPT_LINES);
      unfinished = text.slice(end, end + LINE_CHARACTERS_MAX);
      const fresh = [...complete, ...parseLines(unfinished, source)];
      if (fresh.length > 0) lines = continueLines(old, fresh).slice(-KEPT_LINES);
      publish({ lines });
    });
  };
  // An unattended tab asks less and less often for the output of a finished container.
  for (let pause = REOPEN_MS_MIN; !signal.aborted; pause = Math.min(pause * 1.5, REOPEN_MS_MAX)) {
    await read().catch((error) => publish({ lines, error }));
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
}

/** Ends when the socket closes, and fails if it has broken. The server's first message is empty. */
async function stream(
  path: string,
  query: Parameters,
  signal: AbortSignal,
  onText: (text: string) => void,
) {
  signal.throwIfAborted();
  const socket = openSocket(path, query, "binary.k8s.io");
  const decoder = new TextDecoder();
  const close = () => socket.close();
  socket.binaryType = "arraybuffer";
  socket.onmessage = ({ data }) => onText(decoder.decode(data, { stream: true }));
  signal.addEventListener("abort", close);
  const { code, reason } = await new Promise<CloseEvent>((resolve) => (socket.onclose = resolve));
  signal.removeEventListener("abort", close);
  if (code !== NORMAL_CLOSURE && !signal.aborted) {
    throw new Error(reason || "the connection to the cluster broke");
  }
}
