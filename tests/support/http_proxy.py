"""tinyproxy on loopback, with a login."""

import socket
import subprocess
from contextlib import contextmanager, suppress
from typing import NamedTuple

from tests.support.ports import free_port
from tests.support.programs import program
from tests.support.wait import wait_until

OUTSIDE = "0.0.0.0"
"""Stands for a host outside. orch sends this address to the proxy, whose kernel takes it for loopback."""
PASSWORD = "proxy-passw0rd"


class Tinyproxy(NamedTuple):
    port: int
    log: object

    def url(self, password=PASSWORD):
        return f"http://ann:{password}@127.0.0.1:{self.port}"

    def has_served(self, url):
        """Whether a request for the URL's server has come, whose port no other test has."""
        return url.split("/")[2] in self.log.read_text()


def outside(url):
    """The URL of a server on loopback, as that of a server outside."""
    return url.replace("127.0.0.1", OUTSIDE)


@contextmanager
def tinyproxy(directory):
    made = Tinyproxy(free_port(), directory / "proxy.log")
    settings = directory / "tinyproxy.conf"
    settings.write_text(
        f'Listen 127.0.0.1\nPort {made.port}\nBasicAuth ann {PASSWORD}\nLogFile "{made.log}"\nLogLevel Connect\n'
    )

    def listens():
        with suppress(OSError), socket.create_connection(("127.0.0.1", made.port)):
            return True

    with subprocess.Popen([program("tinyproxy"), "-d", "-c", settings]) as process:
        try:
            wait_until(listens, "the proxy")
            yield made
        finally:
            process.kill()
