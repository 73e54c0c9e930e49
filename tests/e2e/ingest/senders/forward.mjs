// Sends the lines of the standard input with Fluentd's logger for Node.js: node forward.mjs PORT MODE
import { createInterface } from "node:readline";
import { FluentClient } from "@fluent-org/logger";

const [port, eventMode] = process.argv.slice(2);
const client = new FluentClient("shop", {
  eventMode,
  // By default, the client gives up for good if an acknowledgement arrives after 3 s of silence.
  socket: { host: "127.0.0.1", port: Number(port), timeout: -1, reconnect: { backoff: 1, delay: 100 } },
  ack: { ackTimeout: 60_000 },
  eventRetry: { attempts: Infinity, backoff: 1, delay: 100 },
  flushInterval: 20,
});
client.socketOn("error", (error) => console.error(error.message));
// Repeat unacknowledged messages at once, instead of after the timeout.
client.socketOn("close", () => client.clearAcks());
for await (const message of createInterface({ input: process.stdin })) client.emit({ message });
