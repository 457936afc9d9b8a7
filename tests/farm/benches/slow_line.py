"""The parts of the bench on a slow line. The first argument names one of them.

"line" relays the ports 8443 and 6080 of 127.0.0.1, with 2 Mbit/s in each direction and a round trip of 80 ms.
"windows" shows a square that changes its colour with each key, and a film while ~/film exists."""

import asyncio
import os
import sys
import time

BYTES_PER_SECOND = 250_000
ONE_WAY = 0.04
PACKET = 1448


async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    loop, free_at = asyncio.get_running_loop(), 0.0
    while packet := await reader.read(PACKET):
        free_at = max(free_at, loop.time()) + len(packet) / BYTES_PER_SECOND
        loop.call_at(free_at + ONE_WAY, writer.write, packet)
        await asyncio.sleep(max(free_at - loop.time() - 0.05, 0))
    loop.call_at(free_at + ONE_WAY, writer.close)


async def line() -> None:
    async def connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        port = writer.get_extra_info("sockname")[1]
        far_reader, far_writer = await asyncio.open_connection({8443: "broker1", 6080: "s1"}[port], port)
        await asyncio.gather(carry(reader, far_writer), carry(far_reader, writer), return_exceptions=True)

    servers = [await asyncio.start_server(connect, "127.0.0.1", port) for port in (8443, 6080)]
    print("the line is ready", flush=True)
    await servers[0].serve_forever()


def windows() -> None:
    import gi
    from PIL import Image, ImageFilter

    gi.require_version("Gtk", "3.0")
    from gi.repository import GdkPixbuf, GLib, Gtk

    def window(x: int, y: int) -> Gtk.Image:
        image, frame = Gtk.Image(), Gtk.Window(type=Gtk.WindowType.POPUP if x == 0 else Gtk.WindowType.TOPLEVEL)
        frame.add(image)
        frame.move(x, y)
        return image

    def show(image: Gtk.Image, picture: Image.Image) -> None:
        pixels = GLib.Bytes(picture.tobytes())
        image.set_from_pixbuf(GdkPixbuf.Pixbuf.new_from_bytes(pixels, 0, False, 8, *picture.size, 3 * picture.width))
        image.get_toplevel().show_all()

    def cloud() -> Image.Image:
        """Has detail at each scale, as a photograph has."""
        picture = Image.new("L", (900, 360), 128)
        for step, share in [(90, 1), (30, 0.45), (10, 0.3), (3, 0.2), (1, 0.1)]:
            noise = Image.effect_noise((900 // step, 360 // step), 80).resize(picture.size, Image.BICUBIC)
            picture = Image.blend(picture, noise, share)
        return picture.filter(ImageFilter.GaussianBlur(0.5))

    square, film, n_keys = window(1100, 500), window(0, 0), 0
    landscape = Image.merge("RGB", [cloud() for _ in range(3)])

    def on_key(*_: object) -> None:
        nonlocal n_keys
        n_keys += 1
        show(square, Image.new("RGB", (100, 100), "black" if n_keys % 2 else "white"))

    def next_picture() -> bool:
        if os.path.exists(os.path.expanduser("~/film")):
            number = int(time.time() * 25)
            picture = landscape.crop((number * 7 % 260, 0, number * 7 % 260 + 640, 360))
            # The page counts the changes of this corner.
            picture.paste((number * 37 % 256,) * 3, (608, 328, 640, 360))
            show(film, picture)
        return True

    square.get_toplevel().connect("key-press-event", on_key)
    on_key()
    GLib.timeout_add(40, next_picture)
    Gtk.main()


if sys.argv[1] == "line":
    asyncio.run(line())
else:
    windows()
