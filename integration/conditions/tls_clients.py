"""Connects a thousand TLS clients to a replica as soon as its promotion closes a first connection.

Usage: tls_clients.py HOST PORT CERTIFICATE KEY
"""

import asyncio
import contextlib
import resource
import ssl
import sys

CLIENTS = 1000


async def main(host: str, port: str, certificate: str, key: str) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(certificate, key)

    async def connect() -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await asyncio.open_connection(host, port, ssl=context)
        writer.write(b"PING\r\n")
        await reader.readuntil(b"+PONG\r\n")
        return reader, writer

    first, _writer = await connect()
    print("waiting", flush=True)
    with contextlib.suppress(OSError):
        await first.read()
    await asyncio.gather(*(connect() for _ in range(CLIENTS)))


_, most = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
asyncio.run(asyncio.wait_for(main(*sys.argv[1:]), 120))
