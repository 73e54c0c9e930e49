// Sends the lines of the standard input with Fluentd's logger for Node.js: node forward.mjs PORT MODE
import { createInterface } from "node:readline";
import { FluentClient } from "@fluent-org/logger";

const [port, eventMode] = process.argv.slice(2);
const client = new FluentClient("shop", {
  eventMode,
  socket: { host: "127.0.0.1", port: Number(port), reconnect: { backoff: 1, delay: 100 } },
  ack: { ackTimeout: 60_000 },
  eventRetry: { attempts: Infinity, backoff: 1, delay: 100 },
  flushInterval: 20,
});
client.socketOn("error", (error) => console.error(error.message));
for await (const message of createInterface({ input: process.stdin })) client.emit({ message });
