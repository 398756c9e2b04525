// Generates the distributed files of the Node client from clients/node/src. With --check, it only reports files that are stale.

import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { rollup } from "rollup";

const tools = fileURLToPath(new URL(".", import.meta.url));
const root = join(tools, "../..");
const client = join(root, "clients/node");
const checkOnly = process.argv.includes("--check");

/** @param {...string} path */
const read = (...path) => readFileSync(join(...path), "utf8");

/** @param {string} name @param {string} text */
function emit(name, text) {
  const file = join(client, name);
  if (existsSync(file) && read(file) === text) return;
  if (!checkOnly) return writeFileSync(file, text);
  console.error(`clients/node/${name} is stale: run make node-client`);
  process.exitCode = 1;
}

/** In one file, the types are in scope without imports. @param {string} code */
const dropTypeImports = (code) => code.replace(/^\/\*\* @import [^]*?\*\/\n+/gm, "");

/** @param {string} entry @param {import("rollup").Plugin[]} plugins */
function load(entry, ...plugins) {
  return rollup({
    input: join(client, "src", entry),
    external: /^node:/,
    onwarn(warning) {
      throw new Error(warning.message);
    },
    plugins: [{ name: "drop-type-imports", transform: dropTypeImports }, ...plugins],
  });
}

// The engine is embedded as text, because bundlers and coverage tools rewrite functions, and move files.
const [engine] = (await (await load("engine/main.mjs")).generate({ format: "cjs", generatedCode: "es2015" })).output;
const engineModule = `
/** The engine, as the body of a function of require and exports. @type {string} */
export const engineText = \`${engine.code.replace(/[\\`]|\$(?=\{)/g, "\\$&")}\`;
`;
const bundle = await load("index.mjs", {
  name: "embed-engine",
  resolveId: (id) => (id === "./engine-text.mjs" ? id : null),
  load: (id) => (id === "./engine-text.mjs" ? engineModule : null),
});
// Node loads conch.cjs for both require and import, so that a program has one copy of each class.
const banner = `${read(client, "src/header.txt")}\n// Generated from the modules in src by make node-client. Do not edit.\n`;
// Rollup omits a module that has only comments.
const intro = dropTypeImports(read(client, "src/types.mjs")).replace("export {};", "").trim();
// The default import of conch.cjs is its exports. Bundlers choose conch.mjs, which therefore has the same default.
/** @param {import("rollup").RenderedChunk} chunk */
const defaultExport = ({ exports }) => `\nexport default { ${exports.join(", ")} };`;
for (const [name, format] of /** @type {const} */ ([
  ["conch.mjs", "es"],
  ["conch.cjs", "cjs"],
])) {
  const footer = format === "es" ? defaultExport : "";
  const { output } = await bundle.generate({ format, banner, intro, footer, generatedCode: "es2015" });
  emit(name, output[0].code);
}

// This checks the types of the modules, and then derives the declarations from the single file.
for (const project of ["src/tsconfig.json", "tsconfig.json"]) {
  const tsc = join(tools, "node_modules/typescript/bin/tsc");
  const { status } = spawnSync(process.execPath, [tsc, "-p", join(client, project)], { stdio: "inherit" });
  if (status !== 0) process.exit(1);
}
/** The compiler drops the description of a typedef, so it is copied from the source. @param {string} declarations */
function addTypeSummaries(declarations) {
  const typedefs = intro.matchAll(/^\/\*\*\n((?: \* [^@].*\n)+)(?: \* @template.*\n)?(?: \* @typedef [^]*?\} (\w+)\n)/gm);
  const summaries = new Map(Array.from(typedefs, ([, summary, name]) => [name, summary]));
  return declarations.replace(/^export type (\w+)/gm, (declaration, name) => {
    if (!summaries.has(name)) throw new Error(`clients/node/src/types.mjs: the type ${name} needs a summary before its @typedef`);
    return `/**\n${summaries.get(name)} */\n${declaration}`;
  });
}

// The compiler marks each class with the member #private, which the linter takes for an unused one.
const declarations = `/* oxlint-disable no-unused-private-class-members */\n${addTypeSummaries(read(root, ".cache/types/conch.d.mts"))}`;
emit("conch.d.mts", declarations);
emit("conch.d.cts", declarations.replace(/^declare const _default: [^]*^export default _default;\n/m, ""));
emit("LICENSE", read(root, "LICENSE")); // npm packs no links
