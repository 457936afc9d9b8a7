"""Grabs the X server for three seconds: grab.py [STATE]

With the state file of a suspended session, it waits for the resume, and is then stopped during its grab.
"""

import ctypes
import signal
import sys
import time
from pathlib import Path

xlib = ctypes.CDLL("libX11.so.6")
xlib.XOpenDisplay.restype = ctypes.c_void_p
display = ctypes.c_void_p(xlib.XOpenDisplay(None))


def grab() -> None:
    xlib.XGrabServer(display)
    xlib.XSync(display, 0)


if sys.argv[1:]:
    print("started", flush=True)
    while "RUNNING" not in Path(sys.argv[1]).read_text():
        time.sleep(0.05)
    grab()
    signal.raise_signal(signal.SIGSTOP)
else:
    grab()
    print("grabbed", flush=True)
    time.sleep(3)
