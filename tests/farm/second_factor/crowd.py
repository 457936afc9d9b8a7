"""People who log in at the user page at the same time, without browsers.

Arguments: the broker, and USER:ANSWER for each person. One without an answer walks away at the first question, and leaves the
page open. An answer that is a path names the pipe from which to read it. Prints what happens to each."""

import json
import os
import socket
import sys
import threading
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlencode

broker = sys.argv[1]


def report(user: str, event: str) -> None:
    os.write(1, f"{user} {event}\n".encode())


def redeem(user: str, ticket: str) -> int:
    page = HTTPConnection(broker, 8080)
    page.request("POST", "/sessions/login", urlencode({"user": user, "authid": ticket}), {"Sec-Fetch-Site": "same-origin"})
    return page.getresponse().status


def converse(user: str, answer: str, connection: socket.socket) -> str:
    def send(**fields: str) -> None:
        line = f"{urlencode(fields)}\n".encode()
        connection.sendall(bytes([0x82, 0x80 | len(line), 0, 0, 0, 0]) + line)

    connection.sendall(
        f"GET /sessions/login-socket HTTP/1.1\r\nHost: {broker}\r\nOrigin: http://{broker}\r\nConnection: upgrade\r\n"
        "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n".encode())
    stream = connection.makefile("rb")
    while stream.readline().strip():
        pass
    send(user=user, password=f"pw-{user}")
    while len(head := stream.read(2)) == 2:
        length = head[1] if head[1] < 126 else int.from_bytes(stream.read(2), "big")
        news = json.loads(stream.read(length))
        if news["is"] == "ticket":
            return f"is in; the ticket gives {redeem(user, news['authid'])} and {redeem(user, news['authid'])}"
        if news["is"] == "refused":
            return "is refused"
        if news.get("kind") in ("visible", "hidden"):
            report(user, "is asked")
            if answer.startswith("/"):
                send(answer=Path(answer).read_text())
            elif answer:
                send(answer=answer)
    return "is disconnected"


def log_in(user: str, answer: str, connection: socket.socket) -> None:
    try:
        report(user, converse(user, answer, connection))
    except OSError:
        report(user, "is disconnected")


for person in sys.argv[2:]:
    threading.Thread(target=log_in, args=(*person.split(":"), socket.create_connection((broker, 8080)))).start()
report("everybody", "has come")
threading.Event().wait()
