"""Measures the relay of a replica and websockify in turns, both with TLS. Argument: the folder with the certificate."""

import glob
import http.client
import os
import socket
import ssl
import statistics
import subprocess
import sys
import time

TLS = ssl._create_unverified_context()
REPLICA = subprocess.check_output(["pgrep", "-x", "x2gobroker-daem"], text=True).strip()
ROUNDS = 5


class WebSocket:
    def __init__(self, port, path, cookie=""):
        self.socket = TLS.wrap_socket(socket.create_connection(("broker1", port), timeout=60))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.sendall(
            f"GET {path} HTTP/1.1\r\nHost: broker1\r\nOrigin: https://broker1\r\nCookie: {cookie}\r\n"
            "Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
            "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n".encode())
        self.stream = self.socket.makefile("rb", 256 * 1024)
        while self.stream.readline().strip():
            pass

    def send(self, data):
        self.socket.sendall(bytes([0x82, 0x80 | len(data), 0, 0, 0, 0]) + data)

    def message(self):
        kind, length = self.stream.read(2)
        if length >= 126:
            length = int.from_bytes(self.stream.read(2 if length == 126 else 8), "big")
        return kind & 0xF, self.stream.read(length)

    def receive(self, n_bytes):
        while n_bytes > 0:
            kind, data = self.message()
            n_bytes -= len(data) if kind == 2 else 0


def log_in(user):
    page = http.client.HTTPSConnection("broker1:8443", context=TLS)
    page.request("POST", "/sessions/login", f"user={user}&password=pw-{user}", {"Sec-Fetch-Site": "same-origin"})
    return page.getresponse().getheader("Set-Cookie").split(";")[0]


def through_replica(cookie):
    desktop = WebSocket(8443, "/sessions/socket?profile=office&width=800&height=600&keyboard=us", cookie)
    while b'"shown"' not in (news := desktop.message()[1]):
        assert b'"end"' not in news, news
    return desktop, REPLICA


def through_websockify(_cookie):
    state = sys.argv[1]
    peer = subprocess.Popen(["websockify", "--run-once", f"--cert={state}/web.crt", f"--key={state}/web.key", "6080",
                             "s1:5900"], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
    while b"proxying from" not in peer.stderr.readline():
        assert peer.poll() is None
    desktop = WebSocket(6080, "/")
    desktop.peer = peer
    desktop.send(b"request")
    desktop.receive(1)
    return desktop, peer.pid


def cpu_seconds(pid):
    return sum(int(open(path).read().split()[0]) for path in glob.glob(f"/proc/{pid}/task/*/schedstat")) / 1e9


def megabytes_in_use():
    return int(open(f"/proc/{REPLICA}/statm").read().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6


def round_trip(send, receive):
    """Returns the median in milliseconds."""
    times = []
    for _ in range(500):
        begun = time.perf_counter()
        send(b"12345678")
        receive(8)
        times.append(time.perf_counter() - begun)
    return statistics.median(times) * 1000


def measure(connect, cookie):
    """Returns seconds of CPU time for a gigabyte, and the time of a round trip."""
    desktop, pid = connect(cookie)
    before = cpu_seconds(pid)
    desktop.send(b"bs=50000 count=10000\n")
    desktop.receive(500_000_000)
    figures = (cpu_seconds(pid) - before) * 2, round_trip(desktop.send, desktop.receive)
    desktop.socket.shutdown(socket.SHUT_RDWR)
    if hasattr(desktop, "peer"):
        desktop.peer.kill()
        desktop.peer.wait()
    return figures


def without_relay():
    with socket.create_connection(("s1", 5900)) as stream:
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        stream.sendall(b"request")
        stream.recv(100)
        stream.sendall(b"count=0\n")
        return round_trip(stream.sendall, stream.recv)


def memory_of_idle_desktops():
    before, desktops = megabytes_in_use(), []
    for number in range(1, 51):
        cookie = log_in(f"user{number:03}")
        for _ in range(10):
            desktops.append(through_replica(cookie)[0])
            desktops[-1].send(b"bs=100000 count=5\n")
            desktops[-1].receive(500_000)
        # The echo shows that all are still open.
        for desktop in desktops:
            desktop.send(b"1")
        for desktop in desktops:
            desktop.receive(1)
    return megabytes_in_use() - before


def report(what, value, limit):
    print(f"FIGURE {what}: {value:.2f}, limit {limit}", "" if value <= limit else "MISSED", flush=True)


def main():
    report("MB for 500 idle desktops", memory_of_idle_desktops(), 100)
    cookie = log_in("alice")
    rounds = [(*measure(through_replica, cookie), *measure(through_websockify, cookie), without_relay())
              for _ in range(ROUNDS)]
    cpu, trip, peer_cpu, peer_trip, direct = map(statistics.median, zip(*rounds))
    report(f"share of websockify's CPU time ({cpu:.2f} and {peer_cpu:.2f} s per GB)", cpu / peer_cpu, 1.25)
    report(f"ms added to a round trip (websockify: {peer_trip - direct:.2f})", trip - direct, 1)


main()
