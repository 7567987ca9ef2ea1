// Times, durations, counts and command lines as text.

export const SECOND = 1_000;
export const MINUTE = 60 * SECOND;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

const CLOCK = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const DATE = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium" });

/** Such as `14:02:11`, in the browser's time zone. */
export function clock(time: number): string {
  return CLOCK.format(time);
}

export function date(time: number): string {
  return DATE.format(time);
}

export function dateAndClock(time: number): string {
  return `${date(time)}, ${clock(time)}`;
}

/** The label of a tick on an axis. It has seconds if any of the ticks needs them. */
export function tickLabel(tick: Date, ticks: Date[]): string {
  return ticks.some((one) => one.getSeconds() > 0) ? clock(+tick) : clock(+tick).slice(0, 5);
}

export function rfc3339(time: number): string {
  return new Date(time).toISOString();
}

const UNITS = { s: SECOND, m: MINUTE, h: HOUR, d: DAY, y: 365 * DAY };
type Unit = keyof typeof UNITS;

/** The units in which kubectl prints an age below each limit. */
const AGE_UNITS: [number, Unit, Unit?][] = [
  [2 * MINUTE, "s"],
  [10 * MINUTE, "m", "s"],
  [3 * HOUR, "m"],
  [8 * HOUR, "h", "m"],
  [2 * DAY, "h"],
  [8 * DAY, "d", "h"],
  [2 * UNITS.y, "d"],
  [8 * UNITS.y, "y", "d"],
];

/** An age as kubectl prints it, such as `4m12s`. */
export function age(duration: number): string {
  const [, major, minor] = AGE_UNITS.find(([limit]) => duration < limit) ?? [0, "y"];
  const whole = Math.floor(Math.max(duration, 0) / UNITS[major]);
  const rest = minor ? Math.floor((duration % UNITS[major]) / UNITS[minor]) : 0;
  return `${whole}${major}${rest > 0 ? `${rest}${minor}` : ""}`;
}

/** Such as `4m ago`. */
export function ago(duration: number): string {
  const unit = (["d", "h", "m"] as const).find((unit) => duration >= UNITS[unit]);
  return unit ? `${Math.floor(duration / UNITS[unit])}${unit} ago` : "just now";
}

/** Such as `1 pod` or `1,200 pods`. */
export function count(number: number, noun: string): string {
  return `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;
}

export function valueText(value: unknown): string {
  return typeof value === "string" && value !== "" ? value : JSON.stringify(value);
}

/** Replaces the RFC 3339 times in one of the debugger's sentences with local ones. */
export function localizeTimes(sentence: string): string {
  return sentence.replace(
    /\b(at|since|from|to|until) (\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)/g,
    (whole, word, text) =>
      Date.parse(text) ? `${word === "at" ? "on" : word} ${dateAndClock(Date.parse(text))}` : whole,
  );
}
