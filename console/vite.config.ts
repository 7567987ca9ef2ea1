// Builds dist/, which the crate embeds. The same sources and lock file give the same bytes.
import tailwind from "@tailwindcss/vite";
import { readFileSync, readdirSync } from "node:fs";
import { defineConfig, type Plugin } from "vite";

/** Packages that reach the bundle through the style sheet, and so are not among its modules. */
const STYLE_PACKAGES = ["@fontsource-variable/inter", "@fontsource/jetbrains-mono", "tailwindcss"];

export default defineConfig({
  base: "./",
  plugins: [tailwind(), englishOnly(), licences()],
  html: { cspNonce: "__NONCE__" },
  build: {
    // The content security policy allows no font in a data URL.
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
    // A test limits the size of the first page.
    chunkSizeWarningLimit: Infinity,
    rolldownOptions: {
      checks: { pluginTimings: false, moduleLevelDirective: false },
      // Fewer, larger files compress better.
      output: { codeSplitting: { groups: [{ name: "frame", tags: ["$initial"] }] } },
    },
  },
});

/** Leaves out React Aria's texts in other languages. */
function englishOnly(): Plugin {
  const translation =
    /node_modules\/(react-aria|react-stately).*\/(?!en-US)[a-z]{2}-[A-Z]{2}\.m?js$/;
  return {
    name: "english-only",
    enforce: "pre",
    load: { filter: { id: translation }, handler: () => "export default undefined;" },
  };
}

/** Writes the notices of all bundled packages into one file, and links it from the page. */
function licences(): Plugin {
  return {
    name: "licences",
    generateBundle(_options, bundle) {
      const modules = Object.values(bundle).flatMap((file) =>
        file.type === "chunk" ? file.moduleIds : [],
      );
      const folders = modules.flatMap(
        (id) => id.match(/node_modules\/(.*node_modules\/)?(@[^/]+\/)?[^/]+/)?.[0] ?? [],
      );
      folders.push(...STYLE_PACKAGES.map((name) => `node_modules/${name}`));
      const source = [...new Set(folders)].sort().map(notice).join("\n\n");
      this.emitFile({ type: "asset", name: "licences.txt", source });
    },
    transformIndexHtml(_html, { bundle = {} }) {
      const file = Object.keys(bundle).find((name) => name.startsWith("assets/licences-"));
      return [{ tag: "link", attrs: { rel: "license", href: `./${file}` }, injectTo: "head" }];
    },
  };
}

function notice(folder: string): string {
  const { name, version, license } = JSON.parse(readFileSync(`${folder}/package.json`, "utf8"));
  const files = readdirSync(folder).filter((file) => /^(licen[cs]e|notice)/i.test(file));
  const texts = files.sort().map((file) => readFileSync(`${folder}/${file}`, "utf8").trim());
  return [`== ${name} ${version} (${license})`, ...texts].join("\n\n").replaceAll("\r", "");
}
