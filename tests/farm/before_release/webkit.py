"""A user of WebKitGTK who uploads files, downloads them as NAME.downloaded, and logs out.

Arguments: the address of the broker, a folder, and the names of files in it. The first one also exists on the server."""

import importlib
import json
import os
import sys
import time
from collections.abc import Callable

import gi

TIMEOUT = 120
# Safari has these from version 26.
STORAGE_FEATURES = ("StorageAPI", "FileSystem", "AccessHandle", "FileSystemWritableStream")
RESULT = "$('#transfers .done, #transfers .problem')"
PROGRESS = "$('#transfers').innerText"
N_STORED = "(await Array.fromAsync((await navigator.storage.getDirectory()).keys())).length"

os.environ.update(LC_ALL="C.UTF-8", WEBKIT_DISABLE_COMPOSITING_MODE="1", NO_AT_BRIDGE="1")
gi.require_versions({"WebKit2": "4.1", "Gtk": "3.0"})
GLib, Gtk, WebKit = (importlib.import_module(f"gi.repository.{name}") for name in ("GLib", "Gtk", "WebKit2"))
url, folder, *names = sys.argv[1:]
downloads = []


def wait(probe: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not probe():
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        Gtk.main_iteration()


def js(expression: str) -> str:
    """Returns the value or the error as text. While a page loads, calls can fail."""
    results = []
    body = f"const $ = (query) => document.querySelector(query); return String({expression})"
    view.call_async_javascript_function(body, -1, None, None, None, None, lambda _, result: results.append(result))
    wait(lambda: results, expression)
    try:
        return view.call_async_javascript_function_finish(results[0]).to_string()
    except GLib.Error as error:
        return error.message


def until(condition: str) -> None:
    try:
        wait(lambda: not view.is_loading() and js(f"Boolean({condition})") == "true", condition)
    except TimeoutError as error:
        error.add_note(js("document.body.innerText"))
        raise


def click(label: str) -> None:
    button = f"[...document.querySelectorAll('a, button')].find((button) => button.textContent == '{label}')"
    until(f"{button}.checkVisibility()")
    js(f"{button}.click()")


def expect_result(expected: str) -> None:
    """Waits for as long as the transfer makes progress."""
    while js(f"Boolean({RESULT})") != "true":
        shown = json.dumps(js(PROGRESS))
        until(f"{RESULT} || {PROGRESS} != {shown}")
    result = js("$('#transfers').innerText")
    assert expected in result, result
    js("$('#transfers').replaceChildren()")


def save(_context: object, download: object) -> None:
    download.connect("decide-destination", lambda *_: download.set_destination(f"file://{folder}/{name}.downloaded") or True)
    download.connect("finished", lambda _: downloads.append(name))


view, features = WebKit.WebView(), WebKit.Settings.get_all_features()
for feature in map(features.get, range(features.get_length())):
    if feature.get_identifier() in STORAGE_FEATURES:
        view.get_settings().set_feature_enabled(feature, True)
# The lab has its own CA.
view.get_website_data_manager().set_tls_errors_policy(WebKit.TLSErrorsPolicy.IGNORE)
view.get_context().connect("download-started", save)
view.connect("run-file-chooser", lambda _, request: request.select_files([f"{folder}/{name}"]) or True)
window = Gtk.Window(default_width=1000, default_height=700, child=view)
window.show_all()
# Wakes `wait` for its next probe.
GLib.timeout_add(100, lambda: True)

view.load_uri(url)
until("$('#password')")
assert js("navigator.language") == "C", js("navigator.language")
js("($('#user').value = 'alice', $('#password').value = 'pw-alice')")
click("Log in")
click("Office")
until("$('#status').hidden")
click("Files")
click("Desktop/")
until("$('#folder').textContent.endsWith('Desktop')")
for name in names:
    click("Upload…")
    if name == names[0]:
        click("Replace")
    expect_result("Uploaded")
    click(name)
    expect_result("Downloaded.")
    wait(lambda name=name: name in downloads, f"the download of {name}")
until(f"{N_STORED} > 0")
click("Log out")
until(f"$('#password') && {N_STORED} == 0")
