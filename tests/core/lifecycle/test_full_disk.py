"""Who is at fault for a full disk."""

from orch.core.lifecycle.full_disk import Capacity, Claim, is_filled_by_others, is_full
from orch.model.util.sizes import MIB
from tests.support.cases import cases

DISK = 100_000 * MIB
NO_INODES = Capacity(0, 0)


@cases(
    "space, inodes, full",
    large_disk_with_room=(Capacity(DISK, 64 * MIB), NO_INODES, False),
    large_disk_without_room=(Capacity(DISK, 63 * MIB), NO_INODES, True),
    small_disk_with_room=(Capacity(100 * MIB, MIB), NO_INODES, False),
    disk_without_inodes=(Capacity(DISK, DISK), Capacity(10**6, 63), True),
)
def test_fullness_of_a(space, inodes, full):
    assert is_full(space, inodes) == full


@cases(
    "own_mib, requeues, moves",
    within_its_request=(300, 50, True),
    over_its_request=(301, 2, True),
    over_its_request_on_the_fourth_disk=(301, 3, False),
    with_half_of_the_data=(50_000, 0, False),
)
def test_a_run(own_mib, requeues, moves):
    claim = Claim(bytes=own_mib * MIB, inodes=10, requested_bytes=300 * MIB, requeues=requeues)
    assert is_filled_by_others(Capacity(DISK, 0), NO_INODES, claim) == moves
