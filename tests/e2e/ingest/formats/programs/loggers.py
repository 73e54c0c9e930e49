"""Logs one record with the logger that the argument names. With `syslog`, prints the messages that reach dev/log."""

import logging
import socket
import sys

import structlog
from loguru import logger

name = sys.argv[1]
if name == "logging":
    logging.basicConfig(format="%(asctime)s - %(name)s - %(levelname)s - %(message)s")
    try:
        int("many")
    except ValueError:
        logging.getLogger("shop").exception("no user info")
elif name == "loguru":
    logger.success("recovered from an error")
elif name == "structlog":
    stamp = structlog.processors.TimeStamper(fmt="iso")
    structlog.configure([structlog.processors.add_log_level, stamp, structlog.processors.JSONRenderer()])
    structlog.get_logger().critical("no user info", user={"level": "debug"})
else:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver:
        receiver.bind("dev/log")
        while True:
            print(receiver.recv(4096).decode(), flush=True)
