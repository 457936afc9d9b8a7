"""The keyboards, fingers and files of other devices, for user.py. Chromium's DevTools send their events."""

import json
import os
import random
import struct
import time

import __main__ as user

ALT, CTRL, META, SHIFT = 1, 2, 4, 8
PLATFORMS = {"Windows": "Win32", "macOS": "MacIntel", "Linux": "Linux x86_64", "Android": "Linux armv81"}
# What the keys C and V type, and a character of the third level.
LAYOUTS = {"us": "cv~", "de": "cv€", "ru": "см₽"}
DOWNLOADS = "/tmp/downloads"


def call(method: str, **arguments: object) -> dict:
    return user.browser.driver.execute_cdp_cmd(method, arguments)


def key(kind: str, name: str, code: str, modifiers: int, **more: object) -> None:
    call("Input.dispatchKeyEvent", type=kind, key=name, code=code, modifiers=modifiers, **more)


def chord(held: list[tuple[str, str, int]], name: str, code: str, pause: float, **more: object) -> None:
    """`held` has the name and code of each modifier, and all modifiers after its press. A quick typist lets them go first."""
    for modifier in held:
        key("rawKeyDown", *modifier)
    time.sleep(pause)
    modifiers = held[-1][2] if held else 0
    key("rawKeyDown", name, code, modifiers, **more)
    if pause and not modifiers & META:
        key("keyUp", name, code, modifiers)
    for modifier in reversed(held):
        key("keyUp", *modifier[:2], 0)
    if not pause and not modifiers & META:
        key("keyUp", name, code, 0)


def type_on(platform: str) -> str:
    """Types with each layout and timing. Returns what a terminal must have got, in hexadecimal."""
    call("Emulation.setUserAgentOverride", userAgent=platform, platform=PLATFORMS[platform])
    user.reload()
    user.click_desktop(50, 50)
    command = [("Meta", "MetaLeft", META)] if platform == "macOS" else [("Control", "ControlLeft", CTRL)]
    expected = ""
    for layout, (c, v, third) in LAYOUTS.items():
        for pause in (0, 0.04, 0.15):
            if platform == "Android":
                call("Input.insertText", text=c.upper() + v + third)
            else:
                chord([("Shift", "ShiftLeft", SHIFT)], c.upper(), "KeyC", pause)
                chord([], v, "KeyV", pause)
                before = command if platform == "Windows" else []
                level = ("Alt", "AltLeft", ALT) if platform == "macOS" else ("AltGraph", "AltRight", 0)
                chord([*before, level], third, "KeyE", pause)
            pasted = f"{platform} {layout} {pause}"
            call("Runtime.evaluate", expression=f"navigator.clipboard.writeText('{pasted}')", awaitPromise=True, userGesture=True)
            chord(command, c, "KeyC", pause)
            chord(command, v, "KeyV", pause, commands=["paste"])
            user.wait(lambda text=pasted: user.js("return document.querySelector('#clipboard').value") == text, pasted)
            expected += f"{c.upper()}{v}{third}\x03\x16"
    return expected.encode().hex()


def type_at_random(seed: int, n_steps: int) -> str:
    """Uses the real keyboard, and is interrupted while modifiers are down. Returns the same as type_on."""
    chance, expected = random.Random(seed), ""
    keys = {"a": "a", "shift+b": "B", "at": "@", "Odiaeresis": "Ö", "ctrl+c": "\x03", "KP_Add": "+", "KP_7": "7",
            "Caps_Lock d Caps_Lock": "D", "dead_acute e": "é"}
    for _ in range(n_steps):
        if chance.random() < 0.8:
            pressed = chance.choice(list(keys))
            user.press(*pressed.split())
            expected += keys[pressed]
            continue
        # Keys that are on their way are lost with the connection.
        user.wait(lambda text=expected: os.path.getsize("/lab/typed") >= len(text.encode()), "the keys")
        held = chance.choice(["ctrl", "shift", "alt"])
        user.run("xdotool", "keydown", held)
        if chance.random() < 0.5:
            user.js("document.querySelector('#adjust').focus()")
        else:
            user.js("const socket = window.lastSocket; socket.close(); socket.onclose()")
        user.run("xdotool", "keyup", held)
        user.desktop()
        user.click_desktop(50, 50)
    return expected.encode().hex()


def see_in_list(expected: str) -> None:
    """Reloads the list of sessions until it has this text."""
    user.wait(lambda: user.js("return location.pathname.endsWith('/')"), "the list")
    user.wait(lambda: expected in user.text() or user.visit(user.js("return location.href")), repr(expected))


def watch_sockets() -> None:
    """From the next load on, the page's latest WebSocket is window.lastSocket."""
    source = "WebSocket = class extends WebSocket { constructor(url) { super(url); window.lastSocket = this; } }"
    call("Page.addScriptToEvaluateOnNewDocument", source=source)


def send_cut_text(text: str) -> None:
    """Pastes whatever the server has offered, as a changed page could. Needs watch_sockets."""
    message = struct.pack(">B3xI", 6, len(text)) + text.encode()
    user.js("lastSocket.send(Uint8Array.from(arguments[0]))", list(struct.pack(">BI", 0, len(message)) + message))


def hold(width: int, height: int, ratio: int = 2, is_phone: bool = True) -> None:
    call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=ratio, mobile=is_phone)
    call("Emulation.setTouchEmulationEnabled", enabled=is_phone)


def touch(kind: str, *points: tuple[float, float]) -> None:
    fingers = [{"x": x, "y": y, "id": number} for number, (x, y) in enumerate(points)]
    call("Input.dispatchTouchEvent", type=kind, touchPoints=fingers)


def tap(label: str) -> None:
    """Two events of a finger could be so far apart on a busy machine that they count as a long press."""
    user.js("[...document.querySelectorAll('button')].find((it) => it.innerText == arguments[0]).click()", label)


def compose(word: str) -> None:
    call("Input.imeSetComposition", text=word, selectionStart=len(word), selectionEnd=len(word))


def delete_on_android() -> None:
    key("rawKeyDown", "Unidentified", "", 0, windowsVirtualKeyCode=229, commands=["deleteBackward"])
    key("keyUp", "Unidentified", "", 0, windowsVirtualKeyCode=229)


def pinch() -> None:
    """Returns when the picture is wider than the page."""
    touch("touchStart", (170, 400), (220, 400))
    for distance in range(60, 150, 20):
        touch("touchMove", (170 - distance, 400), (220 + distance, 400))
    user.wait(lambda: user.js("return document.querySelector('#screen canvas').clientWidth > innerWidth"), "the zoom")
    touch("touchEnd")


def choose(menu: str, value: str) -> None:
    user.js("const menu = document.getElementById(arguments[0]); menu.value = arguments[1]; menu.onchange()", menu, value)


def drop(*names: str, x: int = 100, y: int = 300) -> None:
    """Drops files of /tmp on the page."""
    data = {"items": [], "files": [f"/tmp/{name}" for name in names], "dragOperationsMask": 1}
    for kind in ("dragEnter", "dragOver", "drop"):
        call("Input.dispatchDragEvent", type=kind, x=x, y=y, data=data)


def hold_file(number: int) -> None:
    """Delays this read of a local file until the test calls window.releaseFile, as a slow disk would."""
    user.js("""const read = Blob.prototype.arrayBuffer;
               let nLeft = arguments[0];
               Blob.prototype.arrayBuffer = async function () {
                   if (--nLeft == 0) await new Promise((resolve) => window.releaseFile = resolve);
                   return read.call(this);
               }""", number)


def slow_down_files(seconds: int) -> None:
    """For this time, each read of a local file takes a second."""
    user.js("""const read = Blob.prototype.arrayBuffer, until = Date.now() + 1000 * arguments[0];
               Blob.prototype.arrayBuffer = async function () {
                   if (Date.now() < until) await new Promise((resolve) => setTimeout(resolve, 1000));
                   return read.call(this);
               }""", seconds)


def choose_folder(name: str) -> None:
    chooser = call("Runtime.evaluate", expression="document.querySelector('#folder-chooser')")["result"]
    call("DOM.setFileInputFiles", objectId=chooser["objectId"], files=[f"/tmp/{name}"])


def accept_downloads() -> None:
    os.makedirs(DOWNLOADS, exist_ok=True)
    call("Browser.setDownloadBehavior", behavior="allow", downloadPath=DOWNLOADS)


def count_stored_files() -> int:
    return len(user.js("return navigator.storage.getDirectory().then((storage) => Array.fromAsync(storage.keys()))"))


def entries() -> str:
    return json.dumps(user.js("return [...document.querySelectorAll('#entries button')].map((it) => it.textContent)"),
                      ensure_ascii=False)


def time_of_echo() -> int:
    """Types a letter into the terminal at the top left. Returns the milliseconds until the picture shows it."""
    script = """(async () => {
        const look = () => document.querySelector('#screen canvas').getContext('2d').getImageData(0, 0, 80, 16).data.join();
        const stroke = async (key) => {
            const [before, begun] = [look(), performance.now()];
            for (const type of ['keydown', 'keyup']) keys.dispatchEvent(new KeyboardEvent(type, { key, code: key }));
            while (look() == before) await new Promise((done) => setTimeout(done, 5));
            return Math.round(performance.now() - begun);
        };
        const time = await stroke('a');
        await stroke('Backspace');
        await new Promise((done) => setTimeout(done, 500));
        return time;
    })()"""
    return call("Runtime.evaluate", expression=script, awaitPromise=True)["result"]["value"]
