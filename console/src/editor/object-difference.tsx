// The YAML of one object at two moments.
import { useQuery } from "@tanstack/react-query";
import { readHistory, type Difference } from "../api/history";
import { objectName, type Reference } from "../api/objects";
import { momentKey } from "../api/queries";
import { Pending } from "../ui/notices";
import { TextDifference } from "./editor";

interface ObjectDifferenceProps {
  object: Reference;
  since: string;
  until?: string;
  action: Difference["action"];
  withStatus: boolean;
}

export default function ObjectDifference(props: ObjectDifferenceProps) {
  const { object, since, until, action, withStatus } = props;
  // Unlike a read of the object, a blame hides the values of a Secret, and needs no served kind.
  const read = async (until: string | undefined) => {
    const question = { namespace: object.namespace, object: objectName(object), all: withStatus };
    const { items } = await readHistory("blames", { ...question, until });
    return items.flatMap(({ lines }) => lines.map(({ text }) => text)).join("\n");
  };
  const { data, error } = useQuery({
    queryKey: [momentKey(until), "texts", props],
    queryFn: () =>
      Promise.all([
        action === "Created" ? "" : read(since),
        action === "Deleted" ? "" : read(until),
      ]),
  });
  return data ? <TextDifference before={data[0]} after={data[1]} /> : <Pending error={error} />;
}
