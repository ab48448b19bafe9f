"""One cluster with ACLs and two GPUs, in which each test has a namespace and a project directory."""

import os
import sys
from contextlib import ExitStack, suppress

import pytest

import orch
from tests.cli.commands.members import Member, new_namespace
from tests.support.nvml import FakeNvml
from tests.support.threaded_cluster import threaded_cluster


@pytest.fixture(scope="package")
def gpus(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        yield FakeNvml(tmp_path_factory.mktemp("nvml"), 2).load(patch)


@pytest.fixture(scope="package")
def world(request, tmp_path_factory):
    with suppress(pytest.skip.Exception):  # a host that cannot fake GPUs skips only the tests that use `gpus`
        request.getfixturevalue("gpus")
    node = {"cpu_total_compute": "20000", "network_interface": "lo", "python.downloads": "0"}
    directory = tmp_path_factory.mktemp("commands")
    with threaded_cluster(directory, options=node, server_options={"acl_enabled": "1"}) as cluster:
        yield cluster


@pytest.fixture(scope="package")
def root(world):
    client = orch.Client(world.address, token=orch.Client(world.address).put("/v1/acl/bootstrap").data["SecretID"])
    client.put("/v1/node/pool/empty", {"Name": "empty"})
    return client


@pytest.fixture
def member(root, run, tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    with open(os.devnull) as nothing:
        monkeypatch.setattr(sys, "stdin", nothing)
        yield Member(root, new_namespace(root), "member", run, monkeypatch)
    for job in root.get("/v1/jobs", namespace="*").data:
        root.delete(f"/v1/job/{job['ID']}", namespace=job["Namespace"], purge=True)


@pytest.fixture
def types(member, monkeypatch):
    """Makes the standard input a terminal on which a line has been typed."""
    with ExitStack() as stack:

        def type_line(text):
            keyboard, device = os.openpty()
            stack.callback(os.close, keyboard)
            monkeypatch.setattr(sys, "stdin", stack.enter_context(open(device)))
            os.write(keyboard, f"{text}\n".encode())

        yield type_line
