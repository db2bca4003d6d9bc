"""The gRPC methods that a member serves, and their messages. Field names are also those of the JSON gateway."""
from collections.abc import Iterable, Iterator
from typing import Any

import grpc
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorSet

from .build import Build, output_of


def enum_facts(scope: str, enums: Iterable[Any]) -> Iterator[str]:
    return (f"enum {scope}.{enum.name}: {value.name} = {value.number}" for enum in enums for value in enum.value)


def message_facts(scope: str, messages: Iterable[Any]) -> Iterator[str]:
    for message in messages:
        name = f"{scope}.{message.name}"
        for field in message.field:
            kind = field.type_name.lstrip(".") or FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
            yield f"message {name}: {'repeated ' * (field.label == field.LABEL_REPEATED)}{kind} {field.name} = {field.number}"
        yield from enum_facts(name, message.enum_type)
        yield from message_facts(name, message.nested_type)


def is_served(channel: grpc.Channel, path: str) -> bool:
    """The request is malformed, so that the call ends at once."""
    try:
        next(channel.unary_stream(path)(b"\xff", timeout=30, wait_for_ready=True), None)
    except grpc.RpcError as error:
        return error.code() not in (grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.DEADLINE_EXCEEDED)
    return True


def method_facts(channel: grpc.Channel, file: Any) -> Iterator[str]:
    for service in file.service:
        for method in service.method:
            path = f"/{file.package}.{service.name}/{method.name}"
            if is_served(channel, path):
                yield (f"rpc {path}: {'stream ' * method.client_streaming}{method.input_type[1:]}"
                       f" -> {'stream ' * method.server_streaming}{method.output_type[1:]}")


def collect(build: Build, _recorded: set[str]) -> set[str]:
    compiled = build.new_directory("protocol") / "descriptors"
    output_of("protoc-c", f"--descriptor_set_out={compiled}", "-I", build.source / "proto", *build.source.glob("proto/*.proto"))
    group = build.new_cluster(1)
    facts: set[str] = set()
    try:
        channel = group.start().members[0].api.channel
        for file in FileDescriptorSet.FromString(compiled.read_bytes()).file:
            facts.update(message_facts(file.package, file.message_type), enum_facts(file.package, file.enum_type))
            facts.update(method_facts(channel, file))
    finally:
        group.members[0].kill()
    return facts
