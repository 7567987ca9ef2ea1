// The lines that containers write, merged by time.

const TERMINAL_CODES = /\x1b\[[0-9;?]*[a-zA-Z]/g;

const LINE_CHARACTERS_MAX = 16_384;

let nextId = 0;

export interface Line {
  id: number;
  pod: string;
  container: string;
  /** In milliseconds. */
  time: number;
  text: string;
  /** The number of the characters that are cut off its end. */
  omitted: number;
}

/** Parses a log that was requested with `timestamps`, and that arrives in arbitrary parts. */
export class LineReader {
  /** The beginning of the unfinished line, and the length of its rest. */
  #start = "";
  #omitted = 0;
  #time = 0;

  constructor(readonly origin: Pick<Line, "pod" | "container">) {}

  /** Returns the lines that this part completes. */
  read(part: string): Line[] {
    const lines: Line[] = [];
    for (const [index, piece] of part.split("\n").entries()) {
      if (index > 0) {
        lines.push(...this.unfinished());
        this.#start = "";
        this.#omitted = 0;
      }
      const capacity = LINE_CHARACTERS_MAX - this.#start.length;
      this.#start += piece.slice(0, capacity);
      this.#omitted += Math.max(piece.length - capacity, 0);
    }
    return lines;
  }

  /** Returns the line that has no end yet, if there is one. */
  unfinished(): Line[] {
    if (this.#start === "") return [];
    const [stamp = ""] = /^\d{4}-\S+ /.exec(this.#start) ?? [];
    this.#time = Date.parse(stamp.trim()) || this.#time;
    const text = this.#start.slice(stamp.length).replace(TERMINAL_CODES, "");
    const { pod, container } = this.origin;
    return [{ id: nextId++, pod, container, time: this.#time, text, omitted: this.#omitted }];
  }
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
