// Runs `rutter` and kubectl for the tests.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";

export interface Running {
  pid: number;
  /** The line of output that showed that it is ready. */
  line: string;
  stop(): Promise<void>;
}

export interface Member {
  name: string;
  role: string;
  api: string;
  pid: number | null;
}

export function variable(name: string): string {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set; run tools/scripts/console test`);
  return value;
}

export function rutter(...words: string[]): string {
  return run(variable("RUTTER"), words);
}

/** The words of `line` are separated by spaces. Further words may have any character. */
export function kubectl(line: string, ...words: string[]): string {
  return run(variable("KUBECTL"), [...line.split(" "), ...words]);
}

export function apply(namespace: string, ...items: object[]) {
  const list = JSON.stringify({ apiVersion: "v1", kind: "List", items });
  run(variable("KUBECTL"), ["apply", "--validate=false", "-n", namespace, "-f", "-"], list);
}

/** Creates a namespace in which bob is the administrator. */
export function createNamespace(name: string) {
  kubectl(`create namespace ${name}`);
  kubectl(`-n ${name} create rolebinding bob --clusterrole=admin --user=bob`);
}

export function newestRevision(): string {
  return JSON.parse(kubectl("get --raw /api/v1/namespaces?limit=1")).metadata.resourceVersion;
}

export function members(): Member[] {
  return JSON.parse(kubectl("get --raw /rutter/v1/status")).members;
}

export async function startCluster(dir: string, ...flags: string[]): Promise<Running> {
  return start(["up", "--dir", dir, ...flags], "The cluster is up");
}

export async function startConsole(...flags: string[]): Promise<Running & { url: string }> {
  const running = await start(["console", "--no-open", "--output", "json", ...flags], '"url"');
  return { ...running, url: JSON.parse(running.line).url };
}

export async function startRecorder(...flags: string[]): Promise<Running> {
  return start(["record", ...flags], "Read it with");
}

function run(program: string, words: string[], input?: string): string {
  return execFileSync(program, words, { input, encoding: "utf8", stdio: "pipe" });
}

function start(words: string[], readyText: string): Promise<Running> {
  const child = spawn(variable("RUTTER"), words, { stdio: ["ignore", "pipe", "pipe"] });
  const exit = once(child, "exit");
  const stop = async () => {
    child.kill("SIGINT");
    await exit;
  };
  const output: string[] = [];
  return new Promise((resolve, reject) => {
    for (const input of [child.stdout, child.stderr]) {
      createInterface({ input }).on("line", (line) => {
        output.push(line);
        if (line.includes(readyText)) resolve({ pid: child.pid as number, line, stop });
      });
    }
    exit.then(() => reject(new Error(`rutter ${words[0]} ended: ${output.join("\n")}`)), reject);
  });
}
