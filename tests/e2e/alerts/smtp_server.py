"""Runs aiosmtpd on three ports of loopback: with STARTTLS, with TLS from the start, and without TLS.

Takes a certificate, its key and the password. Prints a line of JSON with the ports, and one for each e-mail.
"""

import asyncio
import email
import email.policy
import json
import ssl
import sys

from aiosmtpd.smtp import SMTP, AuthResult

CERT, KEY, PASSWORD = sys.argv[1:]


class Mailboxes:
    """Has all mailboxes except `gone`, and refuses the first e-mail for `grey`."""

    def __init__(self):
        self.has_seen_grey = False

    async def handle_RCPT(self, _server, _session, envelope, address, _options):
        if address.startswith("gone@"):
            return "550 no such mailbox"
        if address.startswith("grey@") and not self.has_seen_grey:
            self.has_seen_grey = True
            return "451 try again later"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        mail = {
            "to": envelope.rcpt_tos,
            "tls": server.transport.get_extra_info("ssl_object") is not None,
            "login": bool(session.authenticated),
            "headers": {name.lower(): str(value) for name, value in message.items()},
            "text": message.get_content(),
        }
        print(json.dumps(mail), flush=True)
        return "250 OK"


def check_login(_server, _session, _envelope, _mechanism, login):
    """Quotes a wrong password, as a careless server would."""
    if login.password.decode() == PASSWORD:
        return AuthResult(success=True)
    return AuthResult(success=False, handled=False, message=f"535 {login.password.decode()} is not accepted")


async def main():
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(CERT, KEY)
    loop, mailboxes = asyncio.get_running_loop(), Mailboxes()

    async def listen(wrapper=None, **options):
        def serve():
            return SMTP(mailboxes, hostname="localhost", authenticator=check_login, **options)

        server = await loop.create_server(serve, "127.0.0.1", 0, ssl=wrapper)
        return server.sockets[0].getsockname()[1]

    ports = {
        "starttls": await listen(tls_context=tls, require_starttls=True, auth_required=True),
        "implicit": await listen(tls, auth_require_tls=False, auth_exclude_mechanism=["PLAIN"]),
        "plain": await listen(auth_require_tls=False),
    }
    print(json.dumps(ports), flush=True)
    # The test closes the pipe when it ends.
    await loop.run_in_executor(None, sys.stdin.read)


asyncio.run(main())
