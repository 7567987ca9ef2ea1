// Objects as YAML, without the bookkeeping of the API server and kubectl.
import { LineCounter, isMap, parseDocument, stringify } from "yaml";
import { LAST_APPLIED, isKind, type KubeObject } from "../api/objects";

const BOOKKEEPING = ["managedFields", "resourceVersion", "generation", "uid", "creationTimestamp"];
const HIDDEN = "(hidden)";

export function toYaml(object: KubeObject, { withStatus = false } = {}): string {
  const annotations = without(object.metadata.annotations ?? {}, [LAST_APPLIED]);
  const metadata = {
    ...without(object.metadata, BOOKKEEPING),
    annotations: Object.keys(annotations).length > 0 ? annotations : undefined,
  };
  // Kubernetes reads YAML 1.1, in which `no` and `on` need quotes.
  return stringify(
    { ...object, metadata, status: withStatus ? object.status : undefined },
    {
      sortMapEntries: true,
      indentSeq: false,
      lineWidth: 0,
      compat: "yaml-1.1",
      aliasDuplicateObjects: false,
    },
  );
}

/** Throws an error of one line, unless the text is one object. */
export function fromYaml(text: string) {
  const lineCounter = new LineCounter();
  // A file mode such as 0644 is octal, as for kubectl.
  const document = parseDocument(text, {
    lineCounter,
    prettyErrors: false,
    version: "1.1",
    customTags: (tags) =>
      tags.filter((tag) => !(tag as { tag: string }).tag.endsWith(":timestamp")),
  });
  const [error] = document.errors;
  if (error) {
    const reason = error.code === "MULTIPLE_DOCS" ? "A second document begins" : error.message;
    throw new Error(`Line ${lineCounter.linePos(error.pos[0]).line} is not valid: ${reason}.`);
  }
  if (!isMap(document.contents)) throw new Error("The text is no object. Correct it, or cancel.");
  return document.toJS();
}

/** Hides the values of a Secret, as the debugger does. */
export function masked(object: KubeObject): KubeObject {
  if (!isKind(object, "Secret")) return object;
  const hide = (map?: object) =>
    map && Object.fromEntries(Object.keys(map).map((key) => [key, HIDDEN]));
  const metadata = { ...object.metadata, annotations: hide(object.metadata.annotations) };
  return { ...object, metadata, data: hide(object.data) };
}

function without(map: object, keys: string[]) {
  return Object.fromEntries(Object.entries(map).filter(([key]) => !keys.includes(key)));
}
