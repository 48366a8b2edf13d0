"""Calls one node with grpcio, using the messages that the node's reflection describes. The last test stops the node."""

import os
import queue
import signal
import unittest
from pathlib import Path

import grpc
from google.protobuf import descriptor_pool, message_factory
from google.rpc import error_details_pb2
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase
from grpc_status import rpc_status

PATIENT_S = 60
NODE = int(os.environ["KMSD_PID"])
Code = grpc.StatusCode
Health = health_pb2.HealthCheckResponse


class Client(unittest.TestCase):
    def setUp(self):
        files = [Path(os.environ[name]).read_bytes() for name in ("CA", "KEY", "CERTIFICATE")]
        # A retry would hide a broken connection.
        options = [("grpc.enable_retries", 0)]
        channel = grpc.secure_channel(os.environ["ADDRESS"], grpc.ssl_channel_credentials(*files), options)
        self.channel = self.enterContext(channel)
        self.pool = descriptor_pool.DescriptorPool(ProtoReflectionDescriptorDatabase(channel))

    def start(self, name, timeout=PATIENT_S, compression=None, **fields):
        method = self.pool.FindServiceByName("concord.kms.v1.Kms").methods_by_name[name]
        request = message_factory.GetMessageClass(method.input_type)
        response = message_factory.GetMessageClass(method.output_type)
        call = self.channel.unary_unary(f"/concord.kms.v1.Kms/{name}", request.SerializeToString, response.FromString)
        return call.future(request(**fields), timeout=timeout, compression=compression)

    def watch(self, service):
        request = health_pb2.HealthCheckRequest(service=service)
        return health_pb2_grpc.HealthStub(self.channel).Watch(request, timeout=PATIENT_S)

    def assert_fails(self, call, code, exception):
        self.assertEqual(call.code(), code, call.details()[:300])
        info = error_details_pb2.ErrorInfo()
        rpc_status.from_call(call).details[0].Unpack(info)
        self.assertEqual(info.reason, exception)


class Calls(Client):
    def test_batch_of_many_frames_decrypts(self):
        key = self.start("CreateKey").result().key_metadata.key_id
        items = [{"plaintext": os.urandom(4096)} for _ in range(50)]
        results = self.start("BatchEncrypt", key_id=key, items=items).result().results
        decrypted = self.start("Decrypt", ciphertext_blob=results[-1].ciphertext_blob).result()
        self.assertEqual(decrypted.plaintext, items[-1]["plaintext"])

    def test_error_names_its_exception(self):
        self.assert_fails(self.start("DescribeKey", key_id="alias/absent"), Code.NOT_FOUND, "NotFoundException")

    def test_error_that_quotes_a_long_parameter_arrives(self):
        self.assert_fails(self.start("DescribeKey", key_id="\u20ac" * 2000), Code.NOT_FOUND, "NotFoundException")

    def test_oversized_message_is_resource_exhausted(self):
        self.assert_fails(self.start("Encrypt", plaintext=bytes(300_000)), Code.RESOURCE_EXHAUSTED, "ValidationException")

    def test_compression_is_unimplemented(self):
        call = self.start("Encrypt", compression=grpc.Compression.Gzip, plaintext=bytes(1000))
        self.assertEqual(call.code(), Code.UNIMPLEMENTED)

    def test_watch_reports_an_unknown_service(self):
        self.assertEqual(next(self.watch("absent")).status, Health.SERVICE_UNKNOWN)

    def test_expired_calls_do_not_fail_the_others(self):
        self.start("ListKeys").result()
        os.kill(NODE, signal.SIGSTOP)
        try:
            patient = [self.start("ListKeys") for _ in range(10)]
            for _ in range(3):
                hasty = [self.start("ListKeys", timeout=0.1) for _ in range(100)]
                codes = {call.code() for call in hasty}
        finally:
            os.kill(NODE, signal.SIGCONT)
        self.assertEqual(codes, {Code.DEADLINE_EXCEEDED})
        for call in patient:
            call.result()


class Shutdown(Client):
    def test_node_ends_open_streams(self):
        requests = queue.Queue()
        requests.put(reflection_pb2.ServerReflectionRequest(list_services=""))
        self.addCleanup(requests.put, None)
        stub = reflection_pb2_grpc.ServerReflectionStub(self.channel)
        reflection = stub.ServerReflectionInfo(iter(requests.get, None), timeout=PATIENT_S)
        next(reflection)
        watch = self.watch("")
        self.assertEqual(next(watch).status, Health.SERVING)
        os.kill(NODE, signal.SIGTERM)
        self.assertEqual(next(watch).status, Health.NOT_SERVING)
        for stream in (watch, reflection):
            self.assertRaises(grpc.RpcError, next, stream)
            self.assertEqual(stream.code(), Code.UNAVAILABLE)
            self.assertIn("the listener is closing", stream.details())


unittest.main(defaultTest=["Calls", "Shutdown"])
