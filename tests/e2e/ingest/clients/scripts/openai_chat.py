"""Chats with a mock through OpenAI's client and its official instrumentation: python openai_chat.py URL SERVICE

The environment selects the conventions of the instrumentation. The prompt has 500 kB.
"""

import json
import sys
import threading
from contextvars import ContextVar
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

from openai import OpenAI
from opentelemetry.exporter.otlp.proto.http.log_exporter import OTLPLogExporter
from opentelemetry.instrumentation.openai_v2 import OpenAIInstrumentor
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider

CALL = {"id": "call_1", "type": "function", "function": {"name": "find_order", "arguments": '{"order": 4711}'}}
USER = ContextVar("user", default="")


class WithUser(BatchLogRecordProcessor):
    """Exports records with the user for whom the application is working."""

    def on_emit(self, log_record: Any) -> None:
        """Adds the attribute, in the thread that has made the request."""
        log_record.log_record.attributes["user.id"] = USER.get()
        super().on_emit(log_record)


class Mock(BaseHTTPRequestHandler):
    """Answers like OpenAI's route for chat completions."""

    def do_POST(self) -> None:
        """Returns the same answer to every request."""
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        message = {"role": "assistant", "content": "It arrives on Tuesday."}
        answer = {
            "id": "chatcmpl-1",
            "object": "chat.completion",
            "created": 1,
            "model": request["model"],
            "choices": [{"index": 0, "message": message, "finish_reason": "stop"}],
            "usage": {"prompt_tokens": 125_000, "completion_tokens": 6, "total_tokens": 125_006},
        }
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())


def main(url: str, service: str) -> None:
    """Sends one request, and exports its events."""
    mock = HTTPServer(("127.0.0.1", 0), Mock)
    threading.Thread(target=mock.serve_forever, daemon=True).start()
    logs = LoggerProvider(resource=Resource.create({"service.name": service}))
    logs.add_log_record_processor(WithUser(OTLPLogExporter(endpoint=url, timeout=60)))
    OpenAIInstrumentor().instrument(logger_provider=logs, tracer_provider=TracerProvider())
    handbook = "".join(f'Rule {number:05}: a "parcel" to Zürich needs a label.\n' for number in range(10_500))
    messages: list[Any] = [
        {"role": "system", "content": "Answer from the handbook."},
        {"role": "assistant", "tool_calls": [CALL]},
        {"role": "tool", "tool_call_id": "call_1", "content": "shipped"},
        {"role": "user", "content": handbook + "Where is my xylophone?"},
    ]
    client = OpenAI(base_url=f"http://127.0.0.1:{mock.server_port}/v1", api_key="none")
    USER.set("ann")
    client.chat.completions.create(model="gpt-4o-mini", messages=messages)
    logs.shutdown()


main(*sys.argv[1:])
