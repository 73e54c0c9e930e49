// Writes the types of a node's answers to `src/openapi.ts`, from the OpenAPI description that a binary serves.
// With --check, changes nothing and fails if the committed file differs from the result.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";

/**
 * @typedef {object} Keywords The keywords of JSON Schema that affect a type.
 * @property {string} [$ref]
 * @property {string | string[]} [type]
 * @property {unknown} [const]
 * @property {unknown[]} [enum]
 * @property {Schema[]} [allOf]
 * @property {Schema[]} [anyOf]
 * @property {Schema[]} [oneOf]
 * @property {Record<string, Schema>} [properties]
 * @property {string[]} [required]
 * @property {Schema} [additionalProperties]
 * @property {Schema} [items]
 * @property {Schema[]} [prefixItems]
 * @property {number} [minItems]
 * @property {number} [maxItems]
 *
 * @typedef {Keywords | boolean} Schema
 * @typedef {{ responses: Record<string, { content?: Record<string, { schema?: Schema }> }> }} Operation
 *
 * @typedef {object} Description
 * @property {Record<string, Record<string, Operation>>} paths
 * @property {{ schemas: Record<string, Schema> }} components
 */

const FILE = new URL("src/openapi.ts", import.meta.url);
const COMMAND = "make web-types";
const PREFIX = "/logmesh/v1/";
const COLUMNS_MAX = 120;
const TIMEOUT_MS = 60_000;

async function main() {
  const { values, positionals } = parseArgs({ options: { check: { type: "boolean" } }, allowPositionals: true });
  if (positionals.length !== 1) throw new Error("usage: npm run types -- BINARY [--check]");
  // npm changes the directory, and keeps the caller's in INIT_CWD.
  const binary = resolve(process.env.INIT_CWD ?? "", positionals[0]);
  const data = await mkdtemp(join(tmpdir(), "logmesh-types-"));
  const text = declarationsOf(await describe(binary, data).finally(() => rm(data, { recursive: true })));
  if (!values.check) return writeFile(FILE, text);
  if ((await readFile(FILE, "utf8").catch(() => "")) !== text)
    throw new Error(`node/web/src/openapi.ts is outdated; run ${COMMAND}`);
}

/**
 * Runs a node on the loopback interface until it has sent its description.
 * @type {(binary: string, data: string) => Promise<Description>}
 */
async function describe(binary, data) {
  // The caller's settings could connect the node to a real mesh.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("LOGMESH_")));
  const flags = ["run", "--data", data, "--http", "127.0.0.1:0", "--mesh", "127.0.0.1:0"];
  const node = spawn(binary, flags, { env, signal: AbortSignal.timeout(TIMEOUT_MS), killSignal: "SIGKILL" });
  await once(node, "spawn");
  const exited = once(node, "exit").catch(() => undefined);
  try {
    const response = await fetch(`http://${await addressIn(node.stderr)}${PREFIX}openapi.json`);
    if (!response.ok) throw new Error(`the node has answered with status ${response.status}`);
    return await response.json();
  } finally {
    node.kill("SIGKILL");
    await exited;
  }
}

/** @type {(log: NodeJS.ReadableStream) => Promise<string>} */
async function addressIn(log) {
  const lines = [];
  for await (const line of createInterface(log)) {
    const found = line.match(/node started .*\bhttp=(\S+)/);
    if (found) return found[1];
    lines.push(line);
  }
  throw new Error(["the node has not started", ...lines].join("\n"));
}

/** @type {(description: Description) => string} */
function declarationsOf({ paths, components }) {
  const lines = [
    `// @generated from ${PREFIX}openapi.json by \`${COMMAND}\`. Do not edit.`,
    "",
    `/** The answer of each route under \`${PREFIX}\`, or one line of it if it arrives in parts. */`,
    "export interface Answers {",
    ...Object.entries(paths).flatMap(([path, methods]) => answersOf(path.replace(PREFIX, ""), methods)),
    "}",
    "",
    ...Object.entries(components.schemas).map(([name, schema]) => `export type ${name} = ${typeOf(schema)};`),
  ];
  return lines.flatMap(wrap).join("\n") + "\n";
}

/**
 * Declares the JSON answers of a path. Leaves out the methods that answer as `GET` does.
 * @type {(path: string, methods: Record<string, Operation>) => string[]}
 */
function answersOf(path, methods) {
  /** @param {string} method */
  const answerOf = method => {
    const schema = Object.values(methods[method]?.responses[200]?.content ?? {})[0]?.schema;
    return schema && typeOf(schema);
  };
  return Object.keys(methods)
    .filter(method => answerOf(method) && (method === "get" || answerOf(method) !== answerOf("get")))
    .map(method => `  "${method.toUpperCase()} ${path}": ${answerOf(method)};`);
}

/** @type {(schema: Schema) => string} */
function typeOf(schema) {
  if (typeof schema === "boolean") return schema ? "unknown" : "never";
  if ("const" in schema) return JSON.stringify(schema.const);
  if (schema.enum) return schema.enum.map(value => JSON.stringify(value)).join(" | ");
  const { $ref, type = [], allOf = [], anyOf = [], oneOf = [] } = schema;
  const unions = [
    $ref?.split("/").slice(-1) ?? [],
    [type].flat().map(name => plainTypeOf(name, schema)),
    anyOf.map(typeOf),
    oneOf.map(typeOf),
    ...allOf.map(part => [typeOf(part)]),
  ];
  const parts = unions.map(union => union.join(" | ")).filter(Boolean);
  return parts.length > 1 ? parts.map(enclose).join(" & ") : (parts[0] ?? "unknown");
}

/** @type {(name: string, schema: Keywords) => string} */
function plainTypeOf(name, schema) {
  if (name === "object") return objectOf(schema);
  if (name === "array") return arrayOf(schema);
  return name === "integer" ? "number" : name;
}

/**
 * An object with named fields gets no index signature, because that would hide the removal of a field.
 * @type {(schema: Keywords) => string}
 */
function objectOf({ properties = {}, required = [], additionalProperties = true }) {
  const fields = Object.entries(properties).map(([name, schema]) => {
    const key = /^[a-z_]\w*$/i.test(name) ? name : JSON.stringify(name);
    return `${key}${required.includes(name) ? "" : "?"}: ${typeOf(schema)}`;
  });
  return fields.length ? `{ ${fields.join("; ")} }` : `Record<string, ${typeOf(additionalProperties)}>`;
}

/** @type {(schema: Keywords) => string} */
function arrayOf({ items = true, prefixItems, minItems, maxItems }) {
  const tuple = prefixItems ?? (minItems && minItems === maxItems && Array.from({ length: minItems }, () => items));
  return tuple ? `[${tuple.map(typeOf).join(", ")}]` : `${enclose(typeOf(items))}[]`;
}

/** @type {(type: string) => string} */
const enclose = type => (/[|&]/.test(type) ? `(${type})` : type);

/**
 * Breaks a long declaration between its fields.
 * @type {(declaration: string) => string[]}
 */
function wrap(declaration) {
  const [first, ...fields] = declaration.split(/(?<=;) /);
  const lines = [first];
  for (const field of fields) {
    if (`${lines.at(-1)} ${field}`.length > COLUMNS_MAX) lines.push(`    ${field}`);
    else lines[lines.length - 1] += ` ${field}`;
  }
  return lines;
}

await main().catch(error => {
  console.error(error.message);
  process.exitCode = 1;
});
