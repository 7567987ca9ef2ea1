// The lines that containers write, merged by time.

const TERMINAL_CODES = /\x1b\[[0-9;?]*[a-zA-Z]/g;

let nextId = 0;

export interface Line {
  id: number;
  pod: string;
  container: string;
  /** In milliseconds. */
  time: number;
  text: string;
}

/** Parses a log that was requested with `timestamps`. */
export function parseLines(log: string, { pod, container }: Pick<Line, "pod" | "container">) {
  let time = 0;
  return log
    .split("\n")
    .filter(Boolean)
    .map((line): Line => {
      const [stamp = ""] = /^\d{4}-\S+ /.exec(line) ?? [];
      time = Date.parse(stamp.trim()) || time;
      const text = line.slice(stamp.length).replace(TERMINAL_CODES, "");
      return { id: nextId++, pod, container, time, text };
    });
}

/** A log that is opened again repeats its last lines, unless the container has restarted. */
export function continueLines(old: Line[], reopened: Line[]): Line[] {
  const start = reopened[0]?.time ?? Infinity;
  return [...old.filter(({ time }) => time < start), ...reopened];
}

/** Returns the lines that contain the text in any case, oldest first. */
export function searchLines(lines: Line[], search: string): Line[] {
  const wanted = search.toLowerCase();
  return lines
    .filter(({ text }) => text.toLowerCase().includes(wanted))
    .sort((a, b) => a.time - b.time);
}
