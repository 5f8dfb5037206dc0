"""A minimal Redis client. Strings are Latin-1, so they can hold any bytes. Every failure is an OSError."""

import socket
from contextlib import closing
from typing import Any

from network import ADDRESS

PORT = 6379


class Connection:
    def __init__(self, connected: socket.socket, timeout: float = 5) -> None:
        self.socket = connected
        self.socket.settimeout(timeout)
        self.replies = self.socket.makefile("rb")

    def call(self, command: str) -> Any:
        self.socket.sendall(f"{command}\r\n".encode())
        return self._reply()

    def close(self) -> None:
        self.replies.close()
        self.socket.close()

    def _reply(self) -> Any:
        line = self.replies.readline().decode("latin-1")
        kind, text = line[:1], line[1:-2]
        if kind == "-" or not line.endswith("\r\n"):
            raise OSError(text or "connection closed")
        if kind == "+":
            return text
        number = int(text)
        if kind == ":":
            return number
        if number < 0:
            return None
        if kind == "*":
            return [self._reply() for _ in range(number)]
        data = self.replies.read(number + 2)
        if len(data) != number + 2:
            raise OSError("connection closed")
        return data[:-2].decode("latin-1")


def connect(address: str, timeout: float) -> Connection:
    return Connection(socket.create_connection((address, PORT), min(timeout, 1)), timeout)


def call(host: str, command: str, timeout: float = 5) -> Any:
    with closing(connect(ADDRESS[host], timeout)) as connection:
        return connection.call(command)


def info(host: str, section: str) -> dict[str, str]:
    return dict(line.split(":", 1) for line in call(host, f"INFO {section}").splitlines() if ":" in line)
