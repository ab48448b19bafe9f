"""What crosses the network between the nodes of a Slurm script, and who may connect."""

import json
import os
import socket
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest

from orch.common.platform.derived_certificates import host_certificates
from orch.task.layout import OWN
from orch.task.processes.certificates import fetch_certificate
from orch.task.slurm import batch, peers, shared_files
from orch.task.slurm.tls import TlsStream, context_of
from tests.support.projects import write
from tests.support.wait import wait_until
from tests.task.this_process import response

TOKEN = "marker-of-the-token"
SECONDS = 30


def issued(token):
    fields = dict(zip(("CA", "Key", "Certificate"), host_certificates(token.encode(), ["127.0.0.1"]), strict=True))
    return response(200, json.dumps(fields).encode())


@pytest.fixture
def certificate_for(api):
    os.environ |= {"ORCH_GANG_ATTEMPT": "0", "MASTER_PORT": "1"}

    def certificate_for(token):
        api.scripted = [issued(token)]
        return fetch_certificate(token, "127.0.0.1")

    return certificate_for


@pytest.fixture
def node(api, certificate_for, monkeypatch):
    """A member that serves. It must end when the first node closes its connection."""
    monkeypatch.setattr(peers, "on_signals", lambda _: None)
    api.scripted = [response(200, TOKEN.encode()), issued(TOKEN)]
    member = threading.Thread(target=peers.Member(dict(os.environ), 0).serve, args=(1,), daemon=True)
    member.start()
    wait_until(lambda: api.blobs)
    assert json.loads(api.requests[1].body)["Token"] == TOKEN
    node = peers.find_nodes(2)[1]
    hold = peers.connect(node, certificate_for(TOKEN), None)
    yield node
    hold.close()
    member.join(SECONDS)
    assert not member.is_alive()


@contextmanager
def recording_relay(node):
    """Yields the relay as a node, and the bytes of each direction of its one connection."""
    records = bytearray(), bytearray()

    def copy(source, target, record):
        with suppress(OSError):
            while data := source.recv(1 << 16):
                record += data
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def relay():
        with listener.accept()[0] as near, socket.create_connection((node["address"], node["port"])) as far:
            back = pool.submit(copy, far, near, records[1])
            copy(near, far, records[0])
            back.result()

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(SECONDS)
        pool.submit(relay)
        yield {"address": "127.0.0.1", "port": listener.getsockname()[1]}, records


def request_of(script, **changed):
    local = os.environ["NOMAD_TASK_DIR"]
    return {
        "command": ["sh", "-c", script],
        "directory": f"{local}/code",
        "changed": changed,
        "first": {"NOMAD_TASK_DIR": local, "real": local},
        "tasks": [{"rank": 1, "variables": {}, "gpus": None}],
        "has_input": True,
    }


def test_no_text_of_a_step_crosses_the_network(node, certificate_for, local, tmp_path):
    (local / "code/upload").write_text("marker-of-a-file")
    request = request_of('cat upload - > result; echo "$WORD"', WORD="marker-of-a-variable")
    output = b""
    with recording_relay(node) as (relay, records):
        channel = peers.connect(relay, certificate_for(TOKEN), request)
        try:
            channel.receive_document()
            channel.send_files(dict(shared_files.listing(shared_files.top())))
            for data in (b" marker-of-the-input", b""):
                channel.send(peers.INPUT, data=data)
            while (frame := channel.receive())[0] != peers.DOCUMENT:
                output += frame[2]
            channel.send(peers.DOCUMENT)
            while channel.receive()[0] != peers.EXIT:
                pass
            channel.receive_document()
            shared_files.apply(str(tmp_path / "first"), channel.receive_document(), channel.reader, {})
            channel.send(peers.EXIT)
        finally:
            channel.close()
    assert output == b"marker-of-a-variable\n"
    assert (tmp_path / "first/result").read_text() == "marker-of-a-file marker-of-the-input"
    assert all(records)
    assert [text for text in (b"marker", b"upload", b"result") if any(text in record for record in records)] == []


def test_srun_rejects_a_member_with_another_token(node, certificate_for):
    with pytest.raises(ssl.SSLCertVerificationError):
        peers.connect(node, certificate_for("another"), request_of("true"))


@pytest.mark.parametrize("has_certificate", [True, False])
def test_a_member_rejects_a_client_without_its_token(node, certificate_for, has_certificate):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(certificate_for(TOKEN)["ca"])
    if has_certificate:
        other = certificate_for("another")
        context.load_cert_chain(other["certificate"], other["key"])
    with pytest.raises(ConnectionError):
        TlsStream(socket.create_connection((node["address"], node["port"]), SECONDS), context, node["address"])


def test_both_sides_send_while_they_receive_and_a_close_wakes_both_readers(certificate_for):
    files, data = certificate_for(TOKEN), os.urandom(16 << 20)
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(4) as pool:
        connection = socket.create_connection(listener.getsockname(), SECONDS)
        server = pool.submit(TlsStream, listener.accept()[0], context_of(files, is_server=True), None)
        client = TlsStream(connection, context_of(files, is_server=False), "127.0.0.1")
        ends = [peers.Channel(client), peers.Channel(server.result())]
        try:
            frames = [pool.submit(end.receive) for end in ends]
            for end in ends:
                pool.submit(end.send, peers.OUTPUT, 0, data)
            assert [frame.result(SECONDS)[2] == data for frame in frames] == [True, True]
            frames = [pool.submit(end.receive) for end in ends]
            wait_until(lambda: all(frame.running() for frame in frames))
            ends[0].close()
            assert [isinstance(frame.exception(SECONDS), OSError) for frame in frames] == [True, True]
            with pytest.raises(OSError, match="Bad file descriptor"):
                ends[0].send(peers.EXIT)
        finally:
            for end in ends:
                end.close()


def test_without_certificates_from_the_servers_the_script_does_not_start(api, certificate_for):
    api.scripted = [response(404)]
    with pytest.raises(SystemExit, match="orch operator upgrade finalize"):
        peers.own_certificate(0)
    assert not api.blobs


def test_a_script_whose_node_is_unreachable_ends_with_the_address_and_the_remedy(api, certificate_for, local):
    write(local, {f"{OWN}/slurm/{batch.PLAN_FILE}": json.dumps({"tasks": [1, 1]})})
    os.environ["NODE_RANK"] = "0"
    api.scripted = [issued(TOKEN)]
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        port = closed.getsockname()[1]
        api.blobs["private-slurm-0-1-1"] = json.dumps({"address": "127.0.0.1", "port": port}).encode()
        with pytest.raises(SystemExit, match=rf"node at 127\.0\.0\.1, port {port}: .* network_interface"):
            batch.run_batch(["true"])
