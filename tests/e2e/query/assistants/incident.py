"""Finds the cause of the demo's outage with the official Python client, over both transports.

Each call uses only what the earlier answers have said.
"""

import asyncio
import json
import re
import sys

import httpx2
from mcp import Client, StdioServerParameters
from mcp.client.stdio import stdio_client
from mcp.client.streamable_http import streamable_http_client

CALLS_MAX = 6
BYTES_MAX = 16_000
STRING = r'"(?:[^"\\]|\\.)*"'


async def investigate(client):
    answers = []

    async def call(tool, **arguments):
        result = await client.call_tool(tool, arguments)
        answers.append(result.content[0].text)
        assert not result.is_error and "\ncomplete: yes\n" in answers[-1], answers[-1]
        return answers[-1]

    assert len((await client.list_tools()).tools) == 8
    service = re.search(rf"error or worse, by service:\n  \d+ ({STRING})", await call("overview"))[1]
    errors = f"service:{service} level:error"
    assert "no free connection" in await call("patterns", query=errors)
    time = re.search(r"oldest first:\n  (\S+)", await call("search", query=errors, order="oldest", limit=1))[1]
    before = (await call("context", time=time, query=errors)).split("\nthe line:\n")[0]
    cause = json.loads(re.findall(rf'Z ({STRING}) "detected_level"="warn"', before)[-1])
    size = sum(len(answer.encode()) for answer in answers)
    print(f"{client.protocol_version}: {len(answers)} calls and {size} bytes lead to: {cause}")
    assert "ignoring DB_POOL=64" in cause and len(answers) <= CALLS_MAX and size <= BYTES_MAX, answers


async def main(binary, node, token):
    async with (
        httpx2.AsyncClient(headers={"Authorization": f"Bearer {token}", "X-Scope-OrgID": "shop"}, timeout=60) as http,
        Client(streamable_http_client(f"{node}/logmesh/v1/mcp", http_client=http)) as client,
    ):
        await investigate(client)
    arguments = ["mcp", "--node", node, "--tenant", "shop"]
    command = StdioServerParameters(command=binary, args=arguments, env={"LOGMESH_TOKEN": token})
    async with Client(stdio_client(command)) as client:
        await investigate(client)


asyncio.run(main(*sys.argv[1:]))
