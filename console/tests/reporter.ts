// Prints `ok STEP` and `not ok STEP`, as the suites of `make compat` do.
import type { Reporter, TestCase, TestError, TestResult } from "@playwright/test/reporter";
import { stripVTControlCharacters } from "node:util";

export default class StepReporter implements Reporter {
  onTestEnd(test: TestCase, result: TestResult) {
    console.log(`${result.status === "passed" ? "ok" : "not ok"} ${test.title}`);
    for (const error of result.errors) comment(error);
  }

  onError(error: TestError) {
    console.log("not ok the suite runs");
    comment(error);
  }

  onStdOut(chunk: string | Buffer) {
    process.stdout.write(chunk);
  }

  printsToStdio() {
    return true;
  }
}

function comment({ stack, message, value }: TestError) {
  console.log(stripVTControlCharacters(stack ?? message ?? value ?? "").replace(/^/gm, "#   "));
}
