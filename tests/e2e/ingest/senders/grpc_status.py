"""Prints the outcome of some gRPC requests, one per line: python grpc_status.py ADDRESS TOKEN"""

import sys

import grpc
from google.rpc import error_details_pb2, status_pb2
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest, ExportLogsServiceResponse

address, token = sys.argv[1:]
channel = grpc.insecure_channel(address)


def request(**record):
    return ExportLogsServiceRequest(resource_logs=[{"scope_logs": [{"log_records": [record]}]}]).SerializeToString()


def call(name, body, service="logs.v1.LogsService", token=token, tenant="default"):
    export = channel.unary_unary(f"/opentelemetry.proto.collector.{service}/Export")
    try:
        response = export(body, metadata=[("authorization", f"Bearer {token}"), ("x-scope-orgid", tenant)])
        print(f"{name}: {ExportLogsServiceResponse.FromString(response).partial_success.rejected_log_records} rejected")
    except grpc.RpcError as error:
        status = status_pb2.Status.FromString(dict(error.trailing_metadata()).get("grpc-status-details-bin", b""))
        delays = [error_details_pb2.RetryInfo.FromString(detail.value).retry_delay.seconds for detail in status.details]
        print(f"{name}: {error.code().name} {delays} {error.details()}")


call("old", request(time_unix_nano=1))
call("good", request())
call("malformed", b"\xff")
call("large", request(body={"string_value": "x" * 3_000_000}))
call("wrong token", request(), token="wrong")
call("reserved", request(), tenant="logmesh:events")
call("traces", b"", service="trace.v1.TraceService")
