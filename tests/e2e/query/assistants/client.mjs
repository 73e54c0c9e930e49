// Calls every tool with the official TypeScript client, over both transports. The node has the logs of the demo.

import assert from "node:assert/strict";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StdioClientTransport } from "@modelcontextprotocol/sdk/client/stdio.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";

const [command, node, token] = process.argv.slice(2);
const headers = { authorization: `Bearer ${token}`, "x-scope-orgid": "shop" };
const env = { LOGMESH_URL: node, LOGMESH_TOKEN: token, LOGMESH_TENANT: "shop" };
const query = "service:payments level:error";

await check(new StreamableHTTPClientTransport(new URL(`${node}/logmesh/v1/mcp`), { requestInit: { headers } }));
await check(new StdioClientTransport({ command, args: ["mcp"], env }));

async function check(transport) {
  const client = new Client({ name: "test", version: "1" });
  await client.connect(transport);
  const call = async (name, args) => {
    const { content, isError } = await client.callTool({ name, arguments: args });
    assert(!isError, content[0].text);
    assert.match(content[0].text, /^complete: yes\nlink: http:\S+tenant=shop$/m);
    return content[0].text;
  };
  const [, time] = /^ {2}(\d\S+Z) /m.exec(await call("search", { query }));
  const cases = {
    overview: [{}, /by service:\n {2}\d+ "payments"/],
    search: [{ query }, /no free connection/],
    context: [{ time, query }, /the line:\n.*no free connection/],
    aggregate: [{ query: "status:>=500", by: ["route"] }, /\d+ "route"="\/checkout\/pay"/],
    fields: [{ query }, /"took" "duration"/],
    patterns: [{ query }, /no free connection/],
    compare: [{ start: "now-27m", end: "now-19m" }, /vs baseline:\n[^]*"msg"="no free connection"/],
    alerts: [{}, /0 firing/],
  };
  const { tools } = await client.listTools();
  assert.deepEqual(
    tools.map(tool => tool.name),
    Object.keys(cases),
  );
  for (const { name, description, annotations, inputSchema } of tools) {
    assert(description && annotations.readOnlyHint, name);
    for (const argument of Object.values(inputSchema.properties)) assert(argument.description && argument.type, name);
    assert.match(await call(name, cases[name][0]), cases[name][1]);
  }
  assert((await client.callTool({ name: "search", arguments: { query: "{app=" } })).isError);
  await assert.rejects(client.callTool({ name: "delete" }), /no such tool/);
  await client.close();
}
