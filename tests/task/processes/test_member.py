"""The warning that a gang's member works alone."""

from orch.task.processes import member


def test_one_read_that_misses_the_connection_gives_no_warning(monkeypatch, capsys):
    for name, value in {"MASTER_ADDR": "a", "MASTER_PORT": "1", "NODE_RANK": "1", "WORLD_SIZE": "2"}.items():
        monkeypatch.setenv(name, value)
    reads = iter([set(), set(), {"0100007F:C000"}])
    monkeypatch.setattr(member._Rendezvous, "_connections", lambda _: next(reads))
    member._Rendezvous().check(is_over=True)
    assert capsys.readouterr().err == ""
