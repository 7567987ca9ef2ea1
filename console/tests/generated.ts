// Generates objects whose values are easily changed on their way through YAML and JavaScript.
import { THING } from "./editing";
import { IMAGE } from "./manifests";

/** Each object has this value once. */
export const MARK = "value-to-edit";

const NUMBERS = `0 -1 9007199254740991 9007199254740993 -9007199254740993 1234567890123456789
  9223372036854775807 -9223372036854775808 18446744073709551615 0.1 2.0 -0.0 1e18 1e21 1e-7
  0.30000000000000004 123456789.12345679 1.7976931348623157e308 5e-324`.split(/\s+/);
const WORDS =
  `. e1 E2 e123456 1e3 12:30 1:2:3 0644 089 0x1F 0o7 0b1 1_000 +1 1. .5 .inf -.Inf .nan ~
  null Null y n on OFF yes true = << 2001-01-01 2001-01-01T00:00:00Z 1234567890123456789 - -- ---
  ... ? : , [ ] { } # & * ! | > ' " % @ \` \\ *a &a !!str __proto__ constructor toJSON é 😀`.split(
    /\s+/,
  );
const SPACES = [" ", "  ", "\t", "\n", "\n\n", "\r", "\r\n", ": ", " #", "\n---\n", "\n  "];
const INVISIBLE = [0, 7, 0x1b, 0x7f, 0x85, 0xa0, 0x200b, 0x2028, 0x2029, 0xfeff, 0xfffd];
const PIECES = [
  ...WORDS,
  ...SPACES,
  ...SPACES,
  ...INVISIBLE.map((code) => String.fromCodePoint(code)),
];
const DEPTH_MAX = 3;

export interface Generated {
  /** The path of the object's collection. */
  collection: string;
  /** Such as `configmap`. */
  kind: string;
  object: object;
}

export class Generator {
  constructor(private state: number) {}

  /** The kinds take turns by `index`. */
  generate(namespace: string, name: string, index: number): Generated {
    const annotations = this.map(
      () => this.pick(["a", "y", "1", "e1"]),
      () => this.text(),
    );
    const metadata = { name, annotations };
    const path = (root: string, plural: string) => `${root}/namespaces/${namespace}/${plural}`;
    if (index % 4 === 1) {
      const key = () =>
        this.pick(["e1", "y", "no", "0644", "1e3", ".a", "null", "1_0", "__proto__"]);
      const data = { ...this.map(key, () => this.text()), mark: MARK };
      const object = { apiVersion: "v1", kind: "ConfigMap", metadata, data };
      return { collection: path("/api/v1", "configmaps"), kind: "configmap", object };
    }
    if (index % 4 === 3) {
      const object = {
        apiVersion: "apps/v1",
        kind: "Deployment",
        metadata,
        spec: this.deployment(),
      };
      return { collection: path("/apis/apps/v1", "deployments"), kind: "deployment", object };
    }
    // A field called `items` makes kubectl read an object as a list.
    const object = { ...THING, metadata, items: this.list(1), content: this.marked(0) };
    return { collection: path(`/apis/${THING.apiVersion}`, "things"), kind: "thing", object };
  }

  /** It is paused, so that its controller writes only the status. */
  private deployment() {
    const args = [...this.several(() => this.text()), MARK, ...this.several(() => this.text())];
    const env = this.several(() => this.text()).map((value, at) => ({ name: `V${at}`, value }));
    const spec = {
      containers: [{ name: "hello", image: IMAGE, args, env }],
      terminationGracePeriodSeconds: JSON.rawJSON(`${this.below(8) + 1}234567890123456789`),
    };
    const labels = { app: "generated" };
    const template = { metadata: { labels }, spec };
    return { paused: true, replicas: 0, selector: { matchLabels: labels }, template };
  }

  /** A map or a list with the mark somewhere in it. */
  private marked(depth: number): unknown {
    const inner = depth < DEPTH_MAX && this.below(3) > 0 ? this.marked(depth + 1) : MARK;
    if (this.below(2) === 0) return [...this.list(depth), inner, ...this.list(depth)];
    return {
      ...this.map(
        () => this.text(),
        () => this.value(depth + 1),
      ),
      mark: inner,
    };
  }

  private value(depth: number): unknown {
    const choice = this.below(depth < DEPTH_MAX ? 8 : 6);
    if (choice < 2) return JSON.rawJSON(this.pick(NUMBERS));
    if (choice < 5) return this.text();
    if (choice < 6) return this.pick([true, false, null, [], {}]);
    return choice < 7
      ? this.list(depth)
      : this.map(
          () => this.text(),
          () => this.value(depth + 1),
        );
  }

  private text(): string {
    const choice = this.below(20);
    if (choice === 0) return "long ".repeat(300);
    return choice < 8 ? this.pick(WORDS) : this.several(() => this.pick(PIECES)).join("");
  }

  private list(depth: number): unknown[] {
    return this.several(() => this.value(depth + 1));
  }

  private map(key: () => string, value: () => unknown): object {
    return Object.fromEntries(this.several(() => [key(), value()]));
  }

  private several<T>(item: () => T): T[] {
    return Array.from({ length: this.below(8) }, item);
  }

  private pick<T>(choices: T[]): T {
    return choices[this.below(choices.length)] as T;
  }

  /** Park and Miller's generator, whose products are exact in a double. */
  private below(limit: number): number {
    this.state = (this.state * 48_271) % 2_147_483_647;
    return this.state % limit;
  }
}
