"""Waits until a terminal has one colour, and types the number of another until it has that. Arguments: both numbers."""

import ctypes
import subprocess
import sys
import time

xlib = ctypes.CDLL("libX11.so.6")
xlib.XOpenDisplay.restype = xlib.XGetImage.restype = ctypes.c_void_p
display = ctypes.c_void_p(xlib.XOpenDisplay(None))
PLACE = 300
Z_PIXMAP = 2


def colour() -> int:
    """Returns the colour's number in a terminal."""
    root = xlib.XDefaultRootWindow(display)
    image = xlib.XGetImage(display, root, PLACE, PLACE, 1, 1, 0xFFFFFF, Z_PIXMAP)
    pixel: int = xlib.XGetPixel(ctypes.c_void_p(image), 0, 0)
    return (pixel >> 23 & 1) | (pixel >> 14 & 2) | (pixel >> 5 & 4)


def appears(wanted: int, seconds: float) -> bool:
    until = time.monotonic() + seconds
    while colour() != wanted:
        if time.monotonic() > until:
            return False
        time.sleep(0.01)
    return True


before, after = sys.argv[1:]
assert appears(int(before), 120), f"no terminal, but the colour {colour()}"
focus = ["xdotool", "search", "--onlyvisible", "--class", "X2GoAgent", "windowfocus"]
subprocess.run(focus, check=False)
for _ in range(50):
    subprocess.run(["xdotool", "mousemove", str(PLACE), str(PLACE), "click", "1", "key", after], check=True)
    if appears(int(after), 0.5):
        sys.exit()
sys.exit("no echo")
