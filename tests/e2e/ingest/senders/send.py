"""Sends the lines of the standard input with a client library: python send.py SENDER PORT [OPTION]

A request that the node does not acknowledge is repeated, as a log shipper does.
"""

import logging
import os
import sys
import time
import urllib.request


def batches():
    """Yields the lines that have arrived since the last batch."""
    rest = ""
    while piece := os.read(0, 1 << 16).decode():
        *lines, rest = (rest + piece).split("\n")
        if lines:
            yield lines


def repeat(request):
    while True:
        try:
            return request()
        except Exception as error:
            print(repr(error), file=sys.stderr, flush=True)
            time.sleep(0.1)


def log_with(handler):
    logger = logging.Logger("shop")
    logger.addHandler(handler)
    for line in sys.stdin:
        logger.info(line.rstrip())


def otlp(port, authority=None):
    import grpc
    from opentelemetry.exporter.otlp.proto.grpc.log_exporter import OTLPLogExporter
    from opentelemetry.instrumentation.logging.handler import LoggingHandler
    from opentelemetry.sdk.logs import LoggerProvider
    from opentelemetry.sdk.logs.export import BatchLogRecordProcessor

    class Exporter(OTLPLogExporter):
        def export(self, batch):
            while (result := super().export(batch)).name != "SUCCESS":
                time.sleep(0.1)
            return result

    credentials = authority and grpc.ssl_channel_credentials(open(authority, "rb").read())
    compression = grpc.Compression.NoCompression if authority else grpc.Compression.Gzip
    options = (("grpc.max_reconnect_backoff_ms", 200),)
    exporter = Exporter(
        f"localhost:{port}", not authority, credentials, timeout=100, compression=compression, channel_options=options
    )
    provider = LoggerProvider()
    provider.add_log_record_processor(BatchLogRecordProcessor(exporter, schedule_delay_millis=20, max_queue_size=10**6))
    log_with(LoggingHandler(logger_provider=provider))


def elasticsearch(port):
    from elasticsearch import Elasticsearch, helpers

    client = Elasticsearch(f"http://127.0.0.1:{port}/elasticsearch", http_compress=True, request_timeout=100)
    assert client.ping() and client.info()["version"]["number"] and client.cluster.health()["status"] == "green"
    assert client.license.get()["license"]["status"] == "active" and client.indices.exists(index="shop")
    assert client.indices.put_index_template(name="shop", index_patterns="shop")["acknowledged"]
    for lines in batches():
        repeat(lambda: helpers.bulk(client, [{"message": line} for line in lines], index="shop"))


def fluent(port):
    from fluent.handler import FluentHandler

    log_with(FluentHandler("shop", "127.0.0.1", int(port), timeout=100))


def gelf(port, transport):
    import pygelf

    options = {"Udp": {"chunk_size": 60}, "Tcp": {}, "Http": {"timeout": 100}}[transport]
    handler = getattr(pygelf, f"Gelf{transport}Handler")(host="127.0.0.1", port=int(port), **options)
    handler.retryStart = handler.retryMax = 0.01
    emit = handler.emit
    handler.emit = lambda record: repeat(lambda: emit(record))
    log_with(handler)


def cloudevents(port, mode):
    from cloudevents.core.bindings.http import to_binary_event, to_structured_event
    from cloudevents.core.v1.event import CloudEvent

    def post(headers, body):
        request = urllib.request.Request(f"http://127.0.0.1:{port}/cloudevents", body, headers)
        repeat(lambda: urllib.request.urlopen(request).close())

    encode = to_binary_event if mode == "binary" else to_structured_event
    attributes = {"type": "order", "source": "shop", "datacontenttype": "text/plain"}
    for lines in batches():
        events = [encode(CloudEvent(dict(attributes), line)) for line in lines]
        if mode == "batch":
            post({"content-type": "application/cloudevents-batch+json"}, b"[%s]" % b",".join(e.body for e in events))
        else:
            for event in events:
                post(event.headers, event.body)


globals()[sys.argv[1]](*sys.argv[2:])
