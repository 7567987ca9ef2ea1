// The tab History: the versions on the left, and the selected one's difference on the right.
import { Clock, History as HistoryIcon } from "lucide-react";
import { useEffect, useState, type ReactNode } from "react";
import * as aria from "react-aria-components";
import { UndoButton } from "../../actions/buttons";
import { useHistory, type Version } from "../../api/history";
import { objectName } from "../../api/objects";
import { useYaml } from "../../api/yaml";
import { TextDifference } from "../../editor/editor";
import { dateAndClock } from "../../model/format";
import { commandLine, flag } from "../../model/shell";
import { programOf } from "../../model/operations";
import { useParameters, useScope, useSetParameters } from "../../model/scope";
import { Button } from "../../ui/controls";
import { Switch } from "../../ui/inputs";
import { Ago, Toolbar } from "../../ui/layout";
import { MoreButton, Notice, Pending } from "../../ui/notices";
import type { Subject } from "./object";

/** Rutter's components would write their change again, so it has no undo. */
const COMPONENT = /^system:(?!serviceaccount:)/;

export default function History({ reference }: Subject) {
  const { namespace } = reference;
  const { at } = useScope();
  const { version } = useParameters();
  const [all, setAll] = useState(false);
  const object = objectName(reference);
  const pages = useHistory("versions", { namespace, object, until: at, all, limit: 50 });
  const versions = pages.data ?? [];
  // A controller often answers a person's change with its own, such as a revision annotation.
  const selected =
    versions.find(({ revision }) => String(revision) === version) ??
    versions.find(({ author }) => !author.user.startsWith("system:")) ??
    versions.find(({ author }) => !COMPONENT.test(author.user)) ??
    versions[0];
  // A link may name a version of a later page, and a difference needs the version before it.
  const { hasNextPage, isFetching, isError, fetchNextPage } = pages;
  const needsMore = (versions.at(-1)?.revision ?? 0) >= Number(version ?? selected?.revision);
  useEffect(() => {
    if (needsMore && hasNextPage && !isFetching && !isError) void fetchNextPage();
  }, [needsMore, hasNextPage, isFetching, isError]);

  return (
    <>
      <Toolbar>
        <code className="min-w-0 flex-1 truncate text-muted">
          {commandLine("rutter log", namespace, object, all && flag("--all"))}
        </code>
        <Switch isSelected={all} onChange={setAll}>
          Status
        </Switch>
      </Toolbar>
      {!pages.data && <Pending error={pages.error} />}
      {pages.data?.length === 0 && <MoreButton pages={pages} />}
      {pages.data?.length === 0 && !hasNextPage && (
        <Notice icon={HistoryIcon} title="No change is kept">
          The object is older than the history. Turn on Status to see what controllers wrote.
        </Notice>
      )}
      {selected && (
        <div className="flex min-h-0 flex-1 @max-2xl:flex-col">
          <Versions versions={versions} selected={selected}>
            <MoreButton pages={pages} />
          </Versions>
          <Selected
            version={selected}
            previous={versions[versions.indexOf(selected) + 1]}
            withStatus={all}
          />
        </div>
      )}
    </>
  );
}

interface VersionsProps {
  versions: Version[];
  selected: Version;
  children: ReactNode;
}

function Versions({ versions, selected, children }: VersionsProps) {
  const setParameters = useSetParameters();
  return (
    <div
      className="shrink-0 overflow-y-auto p-1.5 @max-2xl:max-h-36 @max-2xl:border-b @2xl:w-64
        @2xl:border-r @4xl:w-80"
    >
      <aria.ListBox
        aria-label="Versions"
        selectionMode="single"
        selectionBehavior="replace"
        disallowEmptySelection
        escapeKeyBehavior="none"
        selectedKeys={[selected.revision]}
        onSelectionChange={([key]) => setParameters({ version: String(key) }, { replace: true })}
      >
        {versions.map(({ revision, who, time, summary }) => (
          <aria.ListBoxItem
            key={revision}
            id={revision}
            textValue={who}
            className="cursor-pointer rounded-md px-2.5 py-1.5 hover:bg-inset
              data-selected:bg-hover"
          >
            <p className="flex gap-2">
              <span className="flex-1 truncate font-medium">{who}</span>
              <Ago time={time} />
            </p>
            <p className="truncate text-xs text-muted">{summary.replaceAll(" -> ", " → ")}</p>
          </aria.ListBoxItem>
        ))}
      </aria.ListBox>
      {children}
    </div>
  );
}

interface SelectedProps {
  version: Version;
  /** Absent for the oldest version that is kept. */
  previous?: Version;
  withStatus: boolean;
}

function Selected({ version, previous = version, withStatus }: SelectedProps) {
  const { revision, namespace, action, time, author } = version;
  const setParameters = useSetParameters();
  const before = useYaml(previous.content, { withStatus });
  const after = useYaml(version.content, { withStatus });
  return (
    <div className="flex min-h-0 min-w-0 flex-1 flex-col">
      <Toolbar>
        <p className="min-w-0 flex-1 truncate text-muted tabular-nums">
          <span className="mr-2 font-medium text-text">Revision {revision}</span>
          {dateAndClock(Date.parse(time))}
          {programOf(version) && `, with ${programOf(version)}`}
        </p>
        <div className="flex gap-1.5">
          <Button
            icon={Clock}
            onPress={() => setParameters({ at: String(revision), from: undefined })}
          >
            Show this moment
          </Button>
          {!COMPONENT.test(author.user) && (
            <UndoButton undo={{ namespace, revision, object: version.object }} change={version} />
          )}
        </div>
      </Toolbar>
      {before.data && after.data ? (
        <TextDifference
          before={action === "Created" ? "" : before.data.replace(/\n$/, "")}
          after={action === "Deleted" ? "" : after.data.replace(/\n$/, "")}
        />
      ) : (
        <Pending error={before.error ?? after.error} />
      )}
    </div>
  );
}
