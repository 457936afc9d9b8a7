"""Plays tones, or listens for them. Their pitches are multiples of 220 Hz.

"play HZ:SECONDS..." prints each pitch with the time at which the program hands it to the sound server.
"save HZ FILE" writes two seconds of a tone.
"listen" prints each pitch that lasts, with the time of its beginning."""

import array
import fcntl
import itertools
import math
import statistics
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


def pitch_of(samples: array.array) -> int:
    """Returns 0 for silence. A gap does not change the result."""
    loud = [(n, sample > 0) for n, sample in enumerate(samples) if abs(sample) > 500]
    crossings = [n for (_, was_up), (n, is_up) in itertools.pairwise(loud) if was_up != is_up]
    half_waves = sorted(end - start for start, end in itertools.pairwise(crossings))
    quarter = len(half_waves) // 4
    usual = half_waves[quarter:-quarter]
    return 220 * round(RATE / 2 / statistics.mean(usual) / 220) if usual else 0


def listen() -> None:
    recorder = subprocess.Popen(["parec", "--device=speaker.monitor", *FORMAT], stdout=subprocess.PIPE)
    last = None
    # The times of each other pitch. A busy machine leaves gaps in a tone, so they need not follow each other.
    times: dict[int, list[float]] = {}
    while samples := array.array("h", recorder.stdout.read(2 * PIECE)):
        pitch = pitch_of(samples)
        if pitch == last:
            continue
        times.setdefault(pitch, []).append(time.time())
        if len(times[pitch]) == 4:
            print(f"heard {pitch} Hz since={times[pitch][0]}", flush=True)
            last, times = pitch, {}


if sys.argv[1] == "play":
    play(sys.argv[2:])
elif sys.argv[1] == "save":
    save(int(sys.argv[2]), sys.argv[3])
else:
    listen()
