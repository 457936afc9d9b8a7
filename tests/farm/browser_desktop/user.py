"""A user with a German keyboard, and Chromium or Firefox on a screen of its own.

Arguments: the browser, and a Unix socket. Each line there is a list of expressions, such as click('Log in'). The answer is
a line with the last value, or with the error. Keys, clicks and the clipboard go through the X server, as those of a person do."""

import base64
import itertools
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
import traceback

import devices

LIMIT = 60
# The pointer never hovers over an element that another one covers.
INPUT_LIMIT = 10


class Chromium:
    def __init__(self):
        from selenium import webdriver

        options = webdriver.ChromeOptions()
        options.binary_location = "/usr/bin/chromium"
        # Chromium needs --no-sandbox as root. The lab has its own CA.
        for option in ["--no-sandbox", "--disable-gpu", "--disable-background-networking", "--disable-component-update",
                       "--disable-sync", "--no-first-run", "--ignore-certificate-errors", "--window-position=0,0"]:
            options.add_argument(option)
        options.add_experimental_option("excludeSwitches", ["enable-automation"])
        options.add_experimental_option("prefs", {"credentials_enable_service": False})
        self.driver = webdriver.Chrome(service=webdriver.chrome.service.Service("/usr/bin/chromedriver"), options=options)

    def call(self, command, **arguments):
        return self.driver.execute(command[0], arguments)["value"]


class Firefox:
    """Debian has no geckodriver, so this speaks Marionette."""

    def __init__(self):
        profile = tempfile.mkdtemp()
        # The preferences for automation turn dead keys off.
        with open(f"{profile}/user.js", "w") as preferences:
            preferences.write('user_pref("focusmanager.testmode", false);')
            # Ctrl+Q is meant for the session.
            preferences.write('user_pref("browser.quitShortcut.disabled", true);')
        subprocess.Popen(["firefox-esr", "--marionette", "--profile", profile], stdout=subprocess.DEVNULL)
        self.stream = wait(lambda: socket.create_connection(("127.0.0.1", 2828)), "Firefox").makefile("rwb")
        self.read()
        self.call((None, "NewSession"), acceptInsecureCerts=True)

    def read(self):
        length = b"".join(iter(lambda: self.stream.read(1) or b":", b":"))
        return json.loads(self.stream.read(int(length)))

    def call(self, command, **arguments):
        message = json.dumps([0, 1, f"WebDriver:{command[1]}", arguments]).encode()
        self.stream.write(b"%d:%s" % (len(message), message))
        self.stream.flush()
        _, _, error, result = self.read()
        assert not error, error
        return result.get("value", result) if isinstance(result, dict) else result


# The names of commands in Selenium and in Marionette.
NAVIGATE = "get", "Navigate"
SCRIPT = "w3cExecuteScript", "ExecuteScript"
RECTANGLE = "setWindowRect", "SetWindowRect"
PICTURE = "screenshot", "TakeScreenshot"
NEW_TAB = "newWindow", "NewWindow"
SWITCH = "switchToWindow", "SwitchToWindow"
CLOSE = "close", "CloseWindow"
DELETE_COOKIES = "deleteAllCookies", "DeleteAllCookies"


def wait(probe, what, limit=LIMIT):
    """Returns the first true result. While a page loads, calls can fail."""
    deadline, last = time.monotonic() + limit, None
    while time.monotonic() < deadline:
        try:
            if last := probe():
                return last
        except Exception as error:
            last = error
        time.sleep(0.1)
    raise TimeoutError(f"waiting for {what}: {last!r}")


def run(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True, timeout=LIMIT).stdout


def js(code, *arguments):
    return browser.call(SCRIPT, script=code, args=list(arguments))


def visit(url):
    browser.call(NAVIGATE, url=url)


def text():
    return js("return document.body.innerText")


def see(expected):
    wait(lambda: expected in text(), repr(expected))


def see_after_progress(expected: str) -> None:
    """Waits for as long as the page keeps showing something new."""
    seen: set[str] = set()
    while expected not in (shown := wait(lambda: {text()} - seen, f"progress towards {expected!r}").pop()):
        seen.add(shown)


def resize(width, height):
    """Sets the size of the page."""
    frame = js("return [outerWidth - innerWidth, outerHeight - innerHeight]")
    browser.call(RECTANGLE, x=0, y=0, width=width + frame[0], height=height + frame[1])
    wait(lambda: js("return [innerWidth, innerHeight]") == [width, height], "the size")


def zoom_to(width):
    while (before := js("return innerWidth")) > width:
        press("ctrl+plus")
        wait(lambda: js("return innerWidth") < before, "the zoom")


def on_screen(x: float, y: float) -> list[str]:
    """Converts a position in the page to arguments for xdotool."""
    left, top, zoom = js("const side = (outerWidth - innerWidth) / 2;"
                         "return [screenX + side, screenY + outerHeight - innerHeight - side, devicePixelRatio]")
    return [str(int(value * zoom)) for value in (left + x, top + y)]


def click_at(x, y):
    run("xdotool", "mousemove", *on_screen(x, y), "click", "1")


def click(label):
    find = """const found = [...document.querySelectorAll('a, button, summary, label')]
                  .find((it) => it.innerText == arguments[0] && it.checkVisibility());"""
    centre = """const box = found.getBoundingClientRect();
                return document.readyState == 'complete' && [box.x + box.width / 2, box.y + box.height / 2]"""
    is_hovered = "return found.matches(':hover') || matchMedia('(pointer: coarse)').matches"
    # A page that is complete may not get input yet.
    deadline = time.monotonic() + INPUT_LIMIT
    for nudge in itertools.cycle([0, 1]):
        x, y = wait(lambda: js(find + centre, label), repr(label))
        run("xdotool", "mousemove", *on_screen(x + nudge, y))
        if wait(lambda: [js(find + is_hovered, label)], repr(label))[0] or time.monotonic() > deadline:
            break
    run("xdotool", "click", "1")


def press(*keys):
    run("xdotool", "key", "--delay", "40", *keys)


def focused() -> str:
    return js("return document.activeElement.ariaLabel ?? document.activeElement.innerText")


def see_focus(label: str) -> None:
    wait(lambda: focused() == label, f"the focus on {label!r}")


def tab_to(label: str) -> None:
    for _ in range(20):
        if focused() == label:
            return
        js("window.lastFocus = document.activeElement")
        press("Tab")
        wait(lambda: js("return lastFocus != document.activeElement"), "the next control")
    raise AssertionError(f"Tab does not reach {label!r}")


def log_in(url, user):
    visit(url)
    see("Password")
    js("const [user, password] = document.querySelectorAll('input');"
       "[user.value, password.value] = arguments; user.form.submit()", user, f"pw-{user}")
    see("Log out")


def type_in(typed):
    run("xdotool", "type", "--delay", "40", typed)
    press("Return")


def begin_login(url, user, password):
    visit(url)
    wait(lambda: js("return document.readyState == 'complete' && document.activeElement.id == 'user'"), "the form")
    type_in(f"{user}\t{password}")


def asked(label):
    focused = "return document.activeElement.id == 'answer' && document.activeElement.labels[0].innerText"
    wait(lambda: label in (js(focused) or ""), repr(label))


def reply(label, typed):
    asked(label)
    js("document.activeElement.id = 'answered'")
    type_in(typed)


def desktop_size():
    """Returns the size of the desktop, if its picture fills the page."""
    size = """const canvas = document.querySelector('#screen canvas'), screen = document.querySelector('#screen');
              const pixels = canvas.getContext('2d').getImageData(0, 0, 60, 60).data;
              const fits = canvas.width == screen.clientWidth || screen.clientWidth < 720;
              return document.querySelector('#status').hidden && fits
                  && pixels.some((value, at) => at % 4 < 3 && value) && `${canvas.width}x${canvas.height}`"""
    return js(size)


def desktop():
    return wait(desktop_size, "a desktop")


def failure(limit=LIMIT):
    """Waits until a page has opened its desktop, or has given up. Returns its reason then."""
    reason = """const hasGivenUp = !document.querySelector('#busy') || document.querySelector('#again').checkVisibility();
                return document.readyState != 'loading' && hasGivenUp && document.querySelector('#text').innerText"""
    wait(lambda: js(reason) or desktop_size(), "a desktop or a reason", limit)
    return js(reason) or ""


def desktop_top() -> float:
    return js("return document.querySelector('#screen').offsetTop")


def click_desktop(x, y):
    click_at(x, y + desktop_top())


def select_first_line() -> None:
    """Drags over the first line of a terminal. A triple click would depend on the speed of the machine."""
    y = desktop_top() + 8
    run("xdotool", "mousemove", *on_screen(2, y), "mousedown", "1", "mousemove", *on_screen(300, y), "mouseup", "1")


def windows() -> str:
    """Returns the titles in the toolbar. The active one is in brackets."""
    return js("""return [...document.querySelectorAll('#windows button')]
                     .map((it) => it.ariaCurrent == 'true' ? `[${it.textContent}]` : it.textContent).join('|')""")


def see_window(title: str) -> None:
    """Waits until the active window has this in its title."""
    wait(lambda: title in windows().partition("[")[2].rpartition("]")[0], f"the window {title!r}")


def confirm_until(title: str) -> None:
    """Presses Return in a dialog until another window has this in its title."""
    wait(lambda: title in windows() or press("Return") or time.sleep(1), f"the window {title!r}")
    see_window(title)


def reload() -> None:
    js("window.old = true; location.reload()")
    wait(lambda: js("return !window.old"), "the reload")
    desktop()


def copy(text):
    subprocess.run(["xclip", "-selection", "clipboard"], input=text.encode(), check=True, stdout=subprocess.DEVNULL)
    wait_for_clipboard(text)


def clipboard():
    return run("xclip", "-o", "-selection", "clipboard")


def wait_for_clipboard(expected):
    wait(lambda: expected in clipboard(), "the clipboard")


def close_tab():
    other = browser.call(NEW_TAB, type="tab")["handle"]
    browser.call(CLOSE)
    browser.call(SWITCH, handle=other)


def use_tab(name: str) -> None:
    """Opens the tab at the first use of its name."""
    if name not in tabs:
        tabs[name] = browser.call(NEW_TAB, type="tab")["handle"]
    browser.call(SWITCH, handle=tabs[name])


def reconnect() -> None:
    """Needs devices.watch_sockets."""
    desktop()
    js("window.lostSocket = lastSocket; lastSocket.close()")
    wait(lambda: js("return lastSocket != lostSocket"), "another connection")
    desktop()


def ask_about_files(order: str) -> str:
    """Sends an order past the page, and returns the message with the answer. Needs devices.watch_sockets."""
    return js("""const order = new TextEncoder().encode(arguments[0]);
                 lastSocket.send(Uint8Array.of(5, 0, 0, 0, order.length, ...order));
                 return new Promise((resolve) => lastSocket.addEventListener('message', ({ data }) => {
                   const answer = data.byteLength && new TextDecoder().decode(data).match(/\\{"is":[ -~]*/);
                   if (answer) resolve(answer[0]);
                 }))""", order)


def end_of_socket(query: str) -> str:
    """Asks for a desktop past the page. Returns the message that shows or refuses it."""
    return js("""const url = new URL(`socket?${arguments[0]}&width=800&height=600&keyboard=us`, location.href.replace('http', 'ws'));
                 return new Promise((resolve) => {
                   new WebSocket(url).onmessage = ({ data }) => /"is":"(end|shown)"/.test(data) && resolve(data);
                 })""", query)


def picture(name):
    with open(os.path.join(os.path.dirname(path), f"{name}.png"), "wb") as file:
        file.write(base64.b64decode(browser.call(PICTURE, full=False)))


def answer(line):
    try:
        return "ok " + str(eval(f"({line},)")[-1])
    except Exception:
        return "error " + traceback.format_exc(limit=-1) + repr(text()[-300:])


tabs: dict[str, str] = {}
kind, path = sys.argv[1:]
screen_size = os.environ.get("SCREEN_SIZE", "1500x1100")
screen = subprocess.Popen(["Xvfb", "-displayfd", "1", "-screen", "0", f"{screen_size}x24", "-noreset"], stdout=subprocess.PIPE)
os.environ.update(DISPLAY=f":{int(screen.stdout.readline())}", LANG="C.UTF-8")
run("setxkbmap", "de")
browser = {"chromium": Chromium, "firefox": Firefox}[kind]()
run("sh", "-c", "xdotool search --sync --onlyvisible --class 'chromium|firefox' windowfocus")
with socket.create_server(path, family=socket.AF_UNIX) as server:
    print("the user is ready", flush=True)
    with server.accept()[0].makefile("rw", encoding="utf-8") as test:
        for line in test:
            print(answer(line).replace("\n", " "), file=test, flush=True)
