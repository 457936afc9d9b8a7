"""Plays tones, or listens for them. Their pitches are multiples of 220 Hz.

"play HZ:SECONDS..." prints each pitch with the time at which the program hands it to the sound server.
"save HZ FILE" writes two seconds of a tone.
"listen" prints each pitch that lasts, with the time of its beginning."""

import array
import fcntl
import itertools
import math
import subprocess
import sys
import time
import wave

RATE = 48_000
# 20 ms.
PIECE = 960
FORMAT = [f"--rate={RATE}", "--channels=1", "--format=s16le", "--latency-msec=20"]


def second_of(pitch: int) -> array.array:
    return array.array("h", (int(9000 * math.sin(2 * math.pi * pitch * n / RATE)) for n in range(RATE)))


def play(tones: list[str]) -> None:
    prepared = [(pitch, seconds, second_of(pitch)) for pitch, seconds in (map(int, tone.split(":")) for tone in tones)]
    with subprocess.Popen(["pacat", *FORMAT], stdin=subprocess.PIPE, bufsize=0) as player:
        fcntl.fcntl(player.stdin, fcntl.F_SETPIPE_SZ, 4096)
        for pitch, seconds, second in prepared:
            player.stdin.write(second[:PIECE])
            print(pitch, time.time(), flush=True)
            player.stdin.write(second[PIECE:])
            for _ in range(seconds - 1):
                player.stdin.write(second)


def save(pitch: int, path: str) -> None:
    with wave.open(path, "wb") as file:
        file.setparams((1, 2, RATE, 0, "NONE", ""))
        file.writeframes(second_of(pitch) * 2)


def listen() -> None:
    recorder = subprocess.Popen(["parec", "--device=speaker.monitor", *FORMAT], stdout=subprocess.PIPE)
    last, n_pieces, since = None, 0, 0.0
    while samples := array.array("h", recorder.stdout.read(2 * PIECE)):
        signs = [sample > 0 for sample in samples if abs(sample) > 500]
        crossings = sum(a != b for a, b in itertools.pairwise(signs))
        pitch = 220 * round(crossings * RATE / PIECE / 2 / 220)
        if pitch != last:
            last, n_pieces, since = pitch, 0, time.time()
        n_pieces += 1
        if n_pieces == 4:
            print(f"heard {pitch} Hz since={since}", flush=True)


if sys.argv[1] == "play":
    play(sys.argv[2:])
elif sys.argv[1] == "save":
    save(int(sys.argv[2]), sys.argv[3])
else:
    listen()
