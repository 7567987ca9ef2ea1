// Follows the logs of containers. It uses WebSockets, since a browser keeps only six HTTP/1.1
// connections to a host.
import { useEffect, useState } from "react";
import { LineReader, continueLines, type Line } from "../model/output";
import { openSocket, send, type Parameters } from "./client";
import { PODS, resourcePath } from "./kinds";

/** For each container. */
export const KEPT_LINES = 1_000;
/** An output that has ended is opened again when its pod changes, or else after a pause. */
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
  /** The revision of the pod. */
  revision?: string;
}

interface Follower {
  revision?: string;
  output?: Output;
  /** Ends the present pause, or skips the next one. */
  wake(): void;
  stop(): void;
}

interface Output {
  lines: Line[];
  error?: Error;
}

/** Returns the output of each source that has answered. */
export function useOutputs(sources: Source[]): Output[] {
  const [followed] = useState(new Map<string, Follower>());
  const [outputs, setOutputs] = useState<Output[]>([]);
  const [publish] = useState(() =>
    batched(() => setOutputs([...followed.values()].flatMap(({ output }) => output ?? []))),
  );

  // A pod that comes or goes must not interrupt the others.
  const followOnly = (sources: Source[]) => {
    const keyOf = (source: Source) => JSON.stringify({ ...source, revision: undefined });
    const wanted = new Map(sources.map((source) => [keyOf(source), source]));
    for (const [key, { stop }] of followed) {
      if (wanted.has(key)) continue;
      stop();
      followed.delete(key);
    }
    for (const [key, source] of wanted) {
      const follower = followed.get(key) ?? follow(source, publish);
      followed.set(key, follower);
      if (follower.revision !== source.revision) follower.wake();
      follower.revision = source.revision;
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

/** Reads the output again and again, and calls `onChange` whenever it has set `output`. */
function follow(source: Source, onChange: () => void): Follower {
  const controller = new AbortController();
  const { signal } = controller;
  let alarm = Promise.withResolvers<true>();
  const follower: Follower = {
    revision: source.revision,
    wake: () => alarm.resolve(true),
    stop: () => controller.abort(),
  };
  const publish = (output: Output) => {
    follower.output = output;
    onChange();
  };
  const lines = () => follower.output?.lines ?? [];

  const repeat = async () => {
    let pause = REOPEN_MS_MIN;
    while (!signal.aborted) {
      await read(source, lines(), signal, (lines) => publish({ lines })).catch((error) =>
        publish({ lines: lines(), error }),
      );
      const timeout = new Promise<false>((resolve) => setTimeout(resolve, pause, false));
      const hasChanged = await Promise.race([alarm.promise, timeout]);
      alarm = Promise.withResolvers();
      // An unattended tab asks less and less often for the output of a finished container.
      pause = hasChanged ? REOPEN_MS_MIN : Math.min(pause * 1.5, REOPEN_MS_MAX);
    }
  };
  void repeat();
  return follower;
}

/** Reads the output of one run, and reports it together with the `known` lines of earlier runs. */
async function read(
  source: Source,
  known: Line[],
  signal: AbortSignal,
  onLines: (lines: Line[]) => void,
) {
  const { namespace, pod, container, previous } = source;
  const path = `${resourcePath(PODS, { namespace, name: pod })}/log`;
  // A browser does not tell why a socket was refused, but a request does.
  await send(path, { query: { container, previous, tailLines: 0 }, accept: "*/*", signal });

  const reader = new LineReader(source);
  let complete: Line[] = [];
  const query = { container, previous, follow: !previous, timestamps: true };
  await stream(path, { ...query, tailLines: KEPT_LINES }, signal, (part) => {
    complete = [...complete, ...reader.read(part)].slice(-KEPT_LINES);
    const fresh = [...complete, ...reader.unfinished()];
    if (fresh.length === 0) onLines(known);
    else onLines(continueLines(previous ? [] : known, fresh).slice(-KEPT_LINES));
  });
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
