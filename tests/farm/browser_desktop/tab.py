"""What the page of a desktop does on the wire, without the cost of a browser.

Arguments: the broker, the user, the query of the desktop or "logout", and optionally a socket for input.
Prints each text message of the broker, "picture"
with the size when the screen shows something, and "closed" at the end. The tabs of a user share one login, and
log in again if that has ended before the desktop is shown. The
field "answer" of the query answers the prompts of sshd. A last field "paste" is pasted into the desktop.
It also prints the answers about files, each copied text, and with the
field "colours", each new colour of the point (50, 50)."""

import http.client
import json
import os
import signal
import socket
import struct
import sys
import threading
from pathlib import Path

SILENCE_TIMEOUT = 60
VNC_CHANNEL, FILE_CHANNEL = 0, 5
broker, user, query, *input_paths = sys.argv[1:]
cookie_file = f"/tmp/cookie-of-{user}"
tab = "" if "&tab=" in query else f"&tab={os.getpid()}"


def post(path, form="", cookie=""):
    page = http.client.HTTPConnection(broker, 8080, timeout=SILENCE_TIMEOUT)
    page.request("POST", f"/sessions/{path}", form, {"Sec-Fetch-Site": "same-origin", "Cookie": cookie})
    return page.getresponse()


def log_in():
    if not os.path.exists(cookie_file):
        cookie = post("login", f"user={user}&password=pw-{user}").getheader("Set-Cookie", "").split(";")[0]
        if not cookie:
            raise PermissionError("the login is refused")
        with open(f"{cookie_file}.{os.getpid()}", "w") as new:
            new.write(cookie)
        os.rename(new.name, cookie_file)
    with open(cookie_file) as file:
        return file.read()


class LoginEndedError(Exception):
    pass


class Tab:
    def __init__(self, cookie):
        self.was_shown = False
        self.socket = socket.create_connection((broker, 8080), timeout=SILENCE_TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.sendall(
            f"GET /sessions/socket?{query}{tab}&width=800&height=600&keyboard=us HTTP/1.1\r\nHost: {broker}:8080\r\n"
            f"Origin: http://{broker}:8080\r\nCookie: {cookie}\r\nConnection: upgrade\r\nUpgrade: websocket\r\n"
            "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n".encode())
        self.stream = self.socket.makefile("rb")
        while self.stream.readline().strip():
            pass
        self.vnc = b""
        self.frames = b""
        self.colour = None
        self.is_connected = False

    def send(self, data, channel=VNC_CHANNEL):
        data = struct.pack(">BI", channel, len(data)) + data
        self.socket.sendall(bytes([0x82, 0x80 | len(data), 0, 0, 0, 0]) + data)

    def receive(self, n_bytes):
        """Returns bytes of VNC."""
        while len(self.vnc) < n_bytes:
            head = self.stream.read(2)
            if len(head) < 2:
                raise EOFError
            length = head[1] if head[1] < 126 else int.from_bytes(self.stream.read(2 if head[1] == 126 else 8), "big")
            data = self.stream.read(length)
            if head[0] & 0xF == 1:
                self.read_news(data.decode())
            else:
                self.read_frames(data)
        data, self.vnc = self.vnc[:n_bytes], self.vnc[n_bytes:]
        return data

    def read_frames(self, data):
        self.frames += data
        while len(self.frames) >= (end := 5 + int.from_bytes(self.frames[1:5], "big")):
            channel, content, self.frames = self.frames[0], self.frames[5:end], self.frames[end:]
            if channel == VNC_CHANNEL:
                self.vnc += content
            elif channel == FILE_CHANNEL:
                print(f"files: {content.decode()}", flush=True)

    def read_pixels(self, left, top, width, height):
        pixels = self.receive(width * height * 4)
        if "&colours" in query and left <= 50 < left + width and top <= 50 < top + height:
            start = 4 * ((50 - top) * width + 50 - left)
            if self.colour != (colour := pixels[start:start + 3][::-1].hex()):
                self.colour = colour
                print(f"colour {colour}", flush=True)
        return pixels

    def read_news(self, text):
        kind = json.loads(text)["is"]
        self.was_shown |= kind == "shown"
        if may_log_in_again and not self.was_shown and json.loads(text).get("next") == "login":
            raise LoginEndedError
        if kind != "heartbeat":
            print(text, flush=True)
        elif self.is_connected:
            self.ask_for(0, incremental=1)
        if kind == "prompt" and json.loads(text)["kind"] in ("visible", "hidden") and "&answer=" in query:
            self.send(f"{query}\n".encode())
        if kind == "end":
            raise EOFError

    def ask_for(self, side, incremental):
        self.send(struct.pack(">BBHHHH", 3, incremental, 0, 0, side, side))

    def forward_input(self, path):
        """Passes on each datagram as a message of VNC, or as an order about files if it is JSON."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as source:
            source.bind(path)
            while True:
                message = source.recv(120)
                self.send(message, FILE_CHANNEL if message.startswith(b"{") else VNC_CHANNEL)

    def watch(self):
        """Speaks RFC 6143, and looks at a corner of the screen."""
        self.send(self.receive(12))
        self.receive(self.receive(1)[0])
        self.send(b"\1")
        self.receive(4)
        self.send(b"\1")
        *size, name_length = struct.unpack(">HH16xI", self.receive(24))
        self.receive(name_length)
        raw, cursor, new_size = 0, -239, -308
        self.send(struct.pack(">BxHiii", 2, 3, raw, cursor, new_size))
        self.is_connected = True
        self.ask_for(60, incremental=0)
        if text := query.partition("&paste=")[2].encode():
            self.send(struct.pack(">B3xI", 6, len(text)) + text)
        for path in input_paths:
            threading.Thread(target=self.forward_input, args=[path], daemon=True).start()
        reported = None
        while True:
            kind = self.receive(2)[0]
            if kind == 3:
                text = self.receive(*struct.unpack(">2xI", self.receive(6)))
                print(f"copied {text[:100]!r}", flush=True)
                continue
            assert kind == 0, "only updates and copied text are expected"
            for _ in range(int.from_bytes(self.receive(2), "big")):
                left, top, width, height, encoding = struct.unpack(">HHHHi", self.receive(12))
                if encoding == new_size:
                    self.receive(16 * self.receive(4)[0])
                    size = [width, height]
                elif encoding == cursor:
                    self.receive(width * height * 4 + (width + 7) // 8 * height)
                elif any(self.read_pixels(left, top, width, height)[1::4]) and reported != size:
                    reported = size
                    print(f"picture {size[0]}x{size[1]}", flush=True)
            self.ask_for(60, incremental=1)


try:
    if query == "logout":
        cookie = log_in()
        os.remove(cookie_file)
        post("logout", cookie=cookie)
    else:
        may_log_in_again = os.path.exists(cookie_file)
        try:
            Tab(log_in()).watch()
        except LoginEndedError:
            may_log_in_again = False
            Path(cookie_file).unlink(missing_ok=True)
            Tab(log_in()).watch()
except (EOFError, OSError) as error:
    print(f"closed: {error!r}", flush=True)
else:
    print("closed: done", flush=True)
signal.pause()
