// Writes commands for sh, bash and zsh. api/src/format/shell.rs does the same, and has the reasons.

/** The most bytes of a word. */
const WORD_BYTES_MAX = 512;
const PLAIN = /^[\w./:=,@+-]+$/;
const QUOTED = /'([^']*)'|"((?:[^"\\]|\\.)*)"|\\(.)/g;
const WORD = new RegExp(`(?:${QUOTED.source}|[^\\s'"\\\\])+`, "g");
const AGE = /^-(\d+[smhd])+$/;

/** An argument that the console or its user supplies. Only it may begin with `-`. */
type Flag = { flag: string };
type Word = string | number | Flag | false | undefined;

/** The directory or the export that the console shows. It stays the same until the page closes. */
let directory: string | undefined;

/** Makes all later commands of Rutter read `dir`, and not whichever cluster is current. */
export function nameDirectory(dir: string | null) {
  directory = dir?.replace(/^-/, "./-");
}

export function shownDirectory(): string | undefined {
  return directory;
}

export function flag(text: string): Flag {
  return { flag: text };
}

/** Returns a line for a shell. Words that are false or undefined are left out. */
export function commandLine(program: string, namespace: string | undefined, ...words: Word[]) {
  const source = directory && program.startsWith("rutter ") ? [flag("--dir"), flag(directory)] : [];
  const all = [...source, ...(namespace ? [flag("-n"), namespace] : []), ...words];
  const present = all.filter((word) => word !== false && word !== undefined);
  return [program, ...present.map(argument)].join(" ");
}

/** Returns a command that reads a namespace, or all of them. */
export function scopedCommand(program: string, namespace: string | undefined, ...words: Word[]) {
  return commandLine(program, namespace, !namespace && flag("-A"), ...words);
}

/** Returns the command that runs `line` on what the page shows. The page's URL supplies `at`. */
export function asOf(at: string | undefined, line: string): string {
  if (!at && !directory) return line;
  return `${commandLine("rutter asof", undefined, at ?? "now")} -- ${line}`;
}

/**
 * Makes any text one argument that is no flag. A text that cannot be passed so gets a `%`, which no
 * object's name has.
 */
export function foreignWord(text: string): string {
  const whole = text.replaceAll("\0", "%00");
  const { read } = new TextEncoder().encodeInto(whole, new Uint8Array(WORD_BYTES_MAX));
  const cut = read < whole.length ? `${whole.slice(0, read)}%` : whole;
  return quote(cut.replace(/^-/, "%2D").replace(/\n$/, "%0A"));
}

/**
 * Splits a line into words at blanks, with the quotes and backslashes of a POSIX shell, and without
 * its expansions. Returns nothing if a quote or an escape is unfinished.
 */
export function splitWords(line: string): string[] | undefined {
  const words = line.match(WORD) ?? [];
  if (line.replace(WORD, "").trim() !== "") return undefined;
  const unquote = (_: string, single?: string, double?: string, escaped?: string) =>
    single ?? double?.replace(/\\([$`"\\])/g, "$1") ?? escaped ?? "";
  return words.map((word) => word.replace(QUOTED, unquote));
}

function argument(word: string | number | Flag): string {
  if (typeof word === "object") return quote(word.flag);
  // A moment may be an age, and no flag begins with a digit.
  return AGE.test(String(word)) ? String(word) : foreignWord(String(word));
}

function quote(text: string): string {
  if (PLAIN.test(text) && !/^=|==/.test(text)) return text;
  if (!/[^ -~]|`/.test(text)) return `'${text.replaceAll("'", `'\\''`)}'`;
  const format = Array.from(new TextEncoder().encode(text), printfEscape).join("");
  return `"$(printf '${format}')"`;
}

function printfEscape(byte: number, position: number): string {
  const letter = String.fromCharCode(byte);
  if (letter === "%") return "%%";
  if (PLAIN.test(letter) && (letter !== "-" || position > 0)) return letter;
  return `\\${byte.toString(8).padStart(3, "0")}`;
}
