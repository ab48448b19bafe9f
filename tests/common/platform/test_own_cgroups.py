"""The memory limits of the cgroups around this process."""

from orch.common.platform.own_cgroups import Memory, cgroup_memory
from tests.support.cases import cases
from tests.support.sysfs_files import write

V2 = {"proc/self/cgroup": "1:name=systemd:/other\n0::/pod/inner", "sys/fs/cgroup/cgroup.controllers": "memory"}
V1 = {"proc/self/cgroup": "3:cpu:/other\n2:hugetlb,memory:/pod"}


def v2(path, limit, used=100, stat=""):
    files = {"memory.max": limit, "memory.current": used, "memory.stat": stat}
    return {f"sys/fs/cgroup/{path}/{name}": str(text) for name, text in files.items()}


def v1(path, limit, stat=""):
    files = {"memory.limit_in_bytes": limit, "memory.usage_in_bytes": 100, "memory.stat": stat}
    return {f"sys/fs/cgroup/memory/{path}/{name}": str(text) for name, text in files.items()}


@cases(
    "files, memories",
    no_cgroups=({}, []),
    nested_limits=(V2 | v2("pod/inner", 200) | v2("pod", 900) | v2("other", 1), [(200, 100), (900, 800)]),
    no_limit=(V2 | v2("pod/inner", "max") | v2("pod", 900), [(900, 800)]),
    only_the_mount_point=(V2 | v2(".", 900), [(900, 800)]),
    unknown_use=(V2 | v2("pod", 900, used=""), []),
    cached_files=(V2 | v2("pod", 100, stat="anon 40\nactive_file 1\ninactive_file 2"), [(100, 3)]),
    a_shared_hierarchy=(V1 | v1("pod", 900) | v1("other", 1), [(900, 800)]),
    cached_files_of_children=(
        V1 | v1("pod", 100, stat="active_file 1\ntotal_active_file 10\ntotal_inactive_file 20"),
        [(100, 30)],
    ),
)
def test_memory_with(tmp_path, monkeypatch, files, memories):
    monkeypatch.setattr("orch.common.platform.own_cgroups.LINUX", True)
    write(tmp_path, files)
    assert list(cgroup_memory(tmp_path)) == [Memory(*one) for one in memories]
