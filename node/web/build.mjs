// Builds the page into `built/`. With --check, changes nothing and fails if the committed files differ from the result.

import { readFile, writeFile } from "node:fs/promises";
import { build } from "esbuild";

const read = path => readFile(new URL(path, import.meta.url), "utf8");

/** Bundles one entry point. Node.js is not needed to build the node, because the results are committed. */
async function bundle(entry) {
  const result = await build({
    absWorkingDir: new URL(".", import.meta.url).pathname,
    entryPoints: [entry],
    bundle: true,
    minify: true,
    write: false,
    format: "esm",
    target: ["chrome109", "firefox115", "safari16.4"],
    jsx: "automatic",
    jsxImportSource: "preact",
    external: ["*.woff2"],
    legalComments: "none",
    charset: "utf8",
  });
  return result.outputFiles[0].text;
}

/** Returns the licences of everything that the bundle contains. */
async function licences() {
  const parts = [];
  const { packages } = JSON.parse(await read("package-lock.json"));
  for (const [path, { dev }] of Object.entries(packages)) {
    if (!path || dev) continue;
    const text = await read(`${path}/LICENSE`);
    parts.push(`${path.replace("node_modules/", "")}\n\n${text}`);
  }
  for (const font of ["inter", "jetbrains-mono"]) parts.push(await read(`fonts/${font}.txt`));
  return parts.map(part => part.trim() + "\n").join(`\n${"-".repeat(80)}\n\n`);
}

const files = {
  "built/page.js": await bundle("src/main.tsx"),
  "built/page.css": await bundle("src/page.css"),
  "built/manual.css": await bundle("src/manual.css"),
  "built/licences.txt": await licences(),
};

if (process.argv.includes("--check")) {
  const stale = [];
  for (const [path, text] of Object.entries(files)) if ((await read(path).catch(() => "")) !== text) stale.push(path);
  if (stale.length) {
    console.error(`not built from the current source: ${stale.join(", ")}; run make web and commit the result`);
    process.exit(1);
  }
} else {
  for (const [path, text] of Object.entries(files)) await writeFile(new URL(path, import.meta.url), text);
}
