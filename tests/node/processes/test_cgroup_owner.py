"""Below which cgroup a node puts its tasks."""

import pytest

from orch.node.processes.cgroup_owner import owned_cgroup

ID = "0123456789abcdef" * 4
POD = f"/kubepods.slice/kubepods-pod1.slice/cri-containerd-{ID}.scope"
PODMAN = f"/machine.slice/libpod-{ID}.scope/container"
SERVICE = "/system.slice/orch.service"
USER = "/user.slice/user-0.slice/user@0.service"


@pytest.mark.parametrize(
    ("own", "of_init", "delegated", "expected"),
    [
        ("/", "/", (), ""),
        ("/init", "/init", (), ""),  # a container with a cgroup namespace
        (POD, POD, (), POD),
        (f"{POD}/init", f"{POD}/init", (), POD),  # the next agent in that container
        (f"/docker/{ID}", f"/docker/{ID}", (), f"/docker/{ID}"),
        (f"/docker/{ID}{POD}", f"/docker/{ID}{POD}", (), f"/docker/{ID}{POD}"),
        (f"{PODMAN}/init", f"{PODMAN}/init", (), PODMAN),
        (POD, "/init.scope", (POD,), ""),  # the host's PID namespace
        (f"{SERVICE}/agent", "/init.scope", (), ""),
        (f"{SERVICE}/agent", "/init.scope", (SERVICE,), SERVICE),
        (SERVICE, "/init.scope", (SERVICE,), ""),  # systemd could not restart it
        ("/system.slice/run-1.scope", "/init.scope", ("/system.slice/run-1.scope",), "/system.slice/run-1.scope"),
        (f"{USER}/app.slice/terminal.scope", "/init.scope", (USER,), ""),  # delegated to the user's systemd
    ],
)
def test_the_owned_cgroup(own, of_init, delegated, expected):
    assert owned_cgroup(own, of_init, delegated.__contains__) == expected
