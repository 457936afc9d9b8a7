"""Does what lockers such as i3lock and slock do: covers the screen with a nameless window, and grabs the keyboard."""

import ctypes
import signal

OVERRIDE_REDIRECT = 1 << 9
ASYNC = 1
xlib = ctypes.CDLL("libX11.so.6")
xlib.XOpenDisplay.restype = ctypes.c_void_p
display = ctypes.c_void_p(xlib.XOpenDisplay(None))
window = xlib.XCreateSimpleWindow(display, xlib.XDefaultRootWindow(display), 0, 0, 700, 500, 0, 0, 0x336699)
# XSetWindowAttributes has override_redirect at byte 88.
attributes = (ctypes.c_int * 28)()
attributes[22] = 1
xlib.XChangeWindowAttributes(display, window, OVERRIDE_REDIRECT, attributes)
xlib.XMapRaised(display, window)
assert xlib.XGrabKeyboard(display, window, 0, ASYNC, ASYNC, 0) == 0
signal.pause()
