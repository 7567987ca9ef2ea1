// Edits an object as YAML.
import { useState } from "react";
import { request } from "../api/client";
import { LAST_APPLIED, type KubeObject } from "../api/objects";
import { Editor } from "../editor/editor";
import { fromYaml, toYaml } from "../editor/yaml";
import { commandLine } from "../model/shell";
import type { ObjectAction } from "./action";
import { Confirmation } from "./confirmation";
import { FIELD_MANAGER, targetOf } from "./object-dialogs";

export default function EditDialog(action: ObjectAction) {
  const { namespace, name, path } = targetOf(action);
  const [original] = useState(() => toYaml(action.object));
  const [text, setText] = useState(original);

  const write = async () => {
    const edited = fromYaml(text);
    // A controller may have written the status meanwhile, which is no conflict.
    const latest = await request<KubeObject>(path);
    if (toYaml(latest) !== original) {
      throw new Error("The object has changed meanwhile. Copy your changes, and edit it again.");
    }
    const { uid, resourceVersion, annotations } = latest.metadata;
    const applied = annotations?.[LAST_APPLIED];
    const metadata = { ...edited.metadata, uid, resourceVersion };
    if (applied) metadata.annotations = { ...metadata.annotations, [LAST_APPLIED]: applied };
    await request(path, {
      method: "PUT",
      query: { fieldManager: FIELD_MANAGER, fieldValidation: "Strict" },
      body: { status: latest.status, ...edited, metadata },
    });
    return `Saved ${name}`;
  };
  return (
    <Confirmation
      title={`Edit ${name}`}
      command={commandLine("kubectl edit", namespace, name)}
      verb="Save"
      write={text === original ? undefined : write}
      isEditor
    >
      <Editor original={original} onChange={setText} />
    </Confirmation>
  );
}
