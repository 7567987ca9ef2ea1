// `tools/scripts/console test` and `bench` run these, one after the other on one cluster.
import { defineConfig } from "@playwright/test";

export default defineConfig({
  testDir: "tests",
  globalSetup: "./tests/setup.ts",
  reporter: "./tests/reporter.ts",
  workers: 1,
  // The Rust tests may use both cores meanwhile.
  timeout: 400_000,
  expect: { timeout: 90_000 },
  projects: [
    { name: "test", testMatch: "*.test.ts" },
    { name: "bench", testMatch: "bench.ts", timeout: 1_800_000 },
  ],
  use: {
    viewport: { width: 1280, height: 800 },
    reducedMotion: "reduce",
    // A member's certificate is signed by the cluster's own authority.
    ignoreHTTPSErrors: true,
    screenshot: "only-on-failure",
    launchOptions: { executablePath: process.env.CHROMIUM, args: ["--disable-gpu"] },
  },
});
