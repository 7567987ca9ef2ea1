// A sentence of the server, with local times, and with its commands as code.
import { localizeTimes } from "../model/format";

export function Sentence({ text }: { text: string }) {
  // The parts at odd positions stood between backticks.
  const parts = text.split(/`([^`]+)`/);
  return (
    <span>
      {parts.map((part, index) =>
        index % 2 === 1 ? <code key={index}>{part}</code> : localizeTimes(part),
      )}
    </span>
  );
}
