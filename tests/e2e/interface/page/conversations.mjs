// Requests to a language model, in the forms that instrumentations send, are found and shown as conversations.

import assert from "node:assert/strict";
import { eventually, finds, look, nodes, push, run, search } from "./browser.mjs";

const rules = Array.from({ length: 10_500 }, (_, at) => `Rule ${at}: a "parcel" to Zürich needs a label.\n`);
const question = `${rules.join("")}Where is my xylophone?`;
const MARKUP = "<img src=x onerror=alert(1)>";
const say = (role, ...parts) => ({ role, parts });
const text = content => ({ type: "text", content });

const details = {
  gen_ai_input_messages: JSON.stringify([
    say("system", text(MARKUP)),
    say("assistant", { type: "tool_call", name: "find_order", arguments: { order: 4711 } }),
    say("tool", { type: "tool_call_response", response: "shipped" }),
    say("user", text(question)),
  ]),
  gen_ai_output_messages: JSON.stringify([say("assistant", text("It arrives on Tuesday."))]),
  gen_ai_request_model: "gpt-4o-mini",
  gen_ai_usage_input_tokens: "125000",
};
const events = [
  ["system.message", { content: MARKUP }],
  ["assistant.message", { tool_calls: [{ function: { name: "find_order", arguments: '{"order":4711}' } }] }],
  ["tool.message", { content: "shipped" }],
  ["user.message", { content: question }],
  ["choice", { message: { content: "It arrives on Tuesday." } }],
];
const flat = {
  "llm.output_messages.0.message.role": "assistant",
  "llm.output_messages.0.message.content": "It arrives on Tuesday.",
  "llm.input_messages.10.message.role": "user",
  "llm.input_messages.10.message.content": question,
  "llm.input_messages.0.message.role": "system",
  "llm.input_messages.0.message.content": MARKUP,
  "llm.input_messages.1.message.role": "assistant",
  "llm.input_messages.1.message.tool_calls.0.tool_call.function.name": "find_order",
  "llm.input_messages.1.message.tool_calls.0.tool_call.function.arguments": '{"order":4711}',
  "llm.input_messages.2.message.role": "tool",
  "llm.input_messages.2.message.content": "shipped",
};

await run(async open => {
  const time = Date.now() - 10_000;
  const record = (service_name, line, metadata) => ({ time, labels: { service_name }, line, metadata });
  await push([
    record("details", "", details),
    record("flat", "", flat),
    ...events.map(([name, body]) =>
      record("events", JSON.stringify(body), { event_name: `gen_ai.${name}`, span_id: "a1" }),
    ),
    record("events", '{"content":"another request"}', { event_name: "gen_ai.user.message", span_id: "b2" }),
  ]);
  const page = await open();
  const conversation = page.getByRole("region", { name: "Conversation" });
  for (const service of ["flat", "events", "details"]) {
    await search(page, `xylophone service_name:${service}`);
    await conversation.waitFor({ state: "detached" });
    await finds(page, 1);
    await page.locator(".row .tx", { hasText: /^user: ….*Where is my xylophone\?/s }).click();
    const roles = () => conversation.locator(".turn > bdi").allInnerTexts();
    await eventually(async () => assert.deepEqual(await roles(), ["system", "assistant", "tool", "user", "assistant"]));
    const shown = await conversation.innerText();
    assert.match(shown, /calls find_order\s+\{"order":4711\}.*shipped.*Rule 0:.*Where is my xylophone\?.*Tuesday/s);
    assert(shown.includes(MARKUP) && shown.length < 2000, shown);
  }
  assert.match(await conversation.innerText(), /gpt-4o-mini · 125,000 tokens in/);
  await look(page, "light");
  await conversation.getByRole("button", { name: /^Show all/ }).click();
  assert((await conversation.getByRole("group", { name: "The whole text" }).textContent()) === question);

  // These prompts are too large for one answer, so a panel shows fewer.
  await push(Array.from({ length: 70 }, (_, at) => ({ labels: { app: "large" }, line: `${at} ${"x".repeat(5e5)}` })));
  const body = JSON.stringify({ dashboard: { name: "Prompts", panels: [{ query: '{app="large"}' }] } });
  const headers = { "content-type": "application/json" };
  const { id } = await (await fetch(`${nodes[0]}/logmesh/v1/dashboard`, { method: "POST", headers, body })).json();
  await page.goto(`${nodes[0]}/dashboards?id=${id}`);
  await page.locator(".tile", { hasText: "newest 10" }).waitFor();
});
