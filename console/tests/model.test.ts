// Functions that need no browser.
import { expect, test } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { LineReader, continueLines, searchLines, type Line } from "../src/model/output";
import { amountText, parseQuantity } from "../src/model/resources";
import { asOf, commandLine, flag, foreignWord, splitWords } from "../src/model/shell";

// cli/tests/scripts/pasted_commands.py gives the same words to real shells.
test("foreign text stays one argument of a command", () => {
  const table = new URL("../../tools/testing/shell-words.json", import.meta.url);
  for (const { text, word } of JSON.parse(readFileSync(table, "utf8"))) {
    expect(foreignWord(text)).toBe(word);
  }
  const line = commandLine("kubectl logs", "shop", "--server=x", flag("-f"));
  expect(asOf("7;x", line)).toBe("rutter asof '7;x' -- kubectl logs -n shop '%2D-server=x' -f");
});

test("a typed command has the words that sh finds in it", () => {
  for (const line of [
    `sh -c "echo a b"`,
    ` a\\ b  'c "d' "e \\"f\\" \\g \\\\" `,
    `a''b"c"d '' "" '\\'`,
  ]) {
    const words = execFileSync("sh", ["-c", `printf '%s\\n' ${line}`], { encoding: "utf8" });
    expect(splitWords(line)).toEqual(words.split("\n").slice(0, -1));
  }
  for (const line of [`a "b`, "a 'b", "a\\"]) expect(splitWords(line)).toBeUndefined();
});

test("quantities are read in each notation", () => {
  for (const [measure, quantity, text] of [
    ["cpu", "2", "2000m"],
    ["cpu", "250m", "250m"],
    ["cpu", "12000000n", "12m"],
    ["memory", "512Ki", "0.5Mi"],
    ["memory", "129M", "123Mi"],
    ["memory", "129e6", "123Mi"],
    ["memory", "1536Mi", "1.5Gi"],
  ] as const) {
    expect(amountText(measure, parseQuantity(quantity))).toBe(text);
  }
});

test("lines are merged by time, and a reopened log repeats none", () => {
  const log = (pod: string, ...seconds: number[]) => {
    const lines = seconds.map((at) => `2026-01-01T00:00:0${at}.123456789Z \x1b[1m${pod}${at}\n`);
    return new LineReader({ pod, container: "main" }).read(lines.join(""));
  };
  const texts = (lines: Line[]) => lines.map(({ text }) => text).join(" ");
  const both = [...log("a", 1, 3), ...log("b", 2)];
  expect(texts(searchLines(both, ""))).toBe("a1 b2 a3");
  expect(texts(searchLines(both, "A"))).toBe("a1 a3");
  expect(texts(continueLines(log("a", 1, 2), log("a", 2, 3)))).toBe("a1 a2 a3");
});
