"""The cases of the evaluators' benchmark reach into internals, so a refactoring can break them."""

from benchmarks.evaluators import REJECTIONS, cases


def test_each_case_runs_or_is_rejected_at_a_small_size():
    ran, crashes = [], {}
    for name, case in cases():
        try:
            case(2)
            ran.append(name)
        except REJECTIONS:
            pass
        except Exception as error:
            crashes[name] = repr(error)
    assert not crashes
    assert {name.split(".")[0] for name in ran} >= {"job", "mesh", "hcl", "template", "constraint", "acl"}
