// JSON whose integers keep all their digits. Kubernetes has integers of 64 bits, but a JavaScript
// number is exact only up to 2^53. A float needs nothing, because the server has the same doubles.

declare global {
  interface JSON {
    rawJSON(text: string): unknown;
  }
}

/** A number of 16 digits or more. A match within a string only costs time. */
const LONG_INTEGER = /[:,[]\s*-?\d{16,}\s*[,}\]]/;

/**
 * An integer beyond 2^53. It is no bare `JSON.rawJSON`, which has no `toString`, and which the
 * cache of queries would copy into a plain object.
 */
export class ExactNumber {
  constructor(readonly digits: string) {}

  toString() {
    return this.digits;
  }

  toJSON() {
    return JSON.rawJSON(this.digits);
  }
}

/** As `JSON.parse`, but an integer beyond 2^53 becomes an `ExactNumber`. */
export function parseJson(text: string) {
  // A reviver makes parsing several times slower, and few answers need it.
  return LONG_INTEGER.test(text) ? JSON.parse(text, keepDigits) : JSON.parse(text);
}

function keepDigits(_key: string, value: unknown, { source = "" }: { source?: string } = {}) {
  const isRounded = typeof value === "number" && !Number.isSafeInteger(value);
  return isRounded && /^-?\d+$/.test(source) ? new ExactNumber(source) : value;
}
