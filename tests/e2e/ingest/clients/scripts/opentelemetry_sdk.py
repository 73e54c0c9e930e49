"""Sends 51 records with the official OpenTelemetry SDK: python opentelemetry_sdk.py URL"""

import logging
import os
import sys

from opentelemetry.exporter.otlp.proto.http.log_exporter import OTLPLogExporter
from opentelemetry.instrumentation.logging.handler import LoggingHandler
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.resources import Resource

headers = {"Authorization": "Bearer " + os.environ["TOKEN"]}
provider = LoggerProvider(resource=Resource.create({"service.name": "shop"}))
provider.add_log_record_processor(BatchLogRecordProcessor(OTLPLogExporter(endpoint=sys.argv[1], headers=headers)))
logger = logging.getLogger("shop")
logger.setLevel(logging.INFO)
logger.addHandler(LoggingHandler(logger_provider=provider))
for number in range(50):
    logger.info("order %d was shipped", number, extra={"order": f"o-{number}"})
try:
    raise ValueError("x" * 2_200_000)
except ValueError:
    logger.exception("payment failed")
provider.shutdown()
