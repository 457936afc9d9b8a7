"""Replaces the expired password of alice, and reads why her session has ended.

Arguments: URL, the new password, optional folder for pictures."""

import sys

from browser import Browser

PHONE = 390, 760


def change(browser, old, new, repeated):
    for name, text in (("password", old), ("new", new), ("repeated", repeated)):
        browser.type(name, text)
    browser.click("Change the password")


def set_user(browser, name):
    browser.driver.execute_script("document.getElementById('user').value = arguments[0]", name)


def main(url, new, folder=None):
    browser = Browser(folder)
    browser.driver.get(url)
    # Without the script, as behind a proxy that blocks WebSockets.
    browser.type("user", "alice")
    browser.type("password", "pw-alice")
    browser.driver.execute_script("document.forms[0].submit()")
    browser.wait_for("Your password has expired")
    change(browser, "pw-alice", new, "other")
    browser.wait_for("Type the same new password twice")
    # The ACL leaves bob no profile, so this page is closed to him.
    set_user(browser, "bob")
    change(browser, "pw-bob", new, new)
    browser.wait_for("The current password is wrong")
    set_user(browser, "alice")
    change(browser, "pw-alice", new, "other")
    browser.wait_for("Type the same new password twice")
    change(browser, "guess", new, new)
    browser.wait_for("The current password is wrong")
    change(browser, "pw-alice", "a", "a")
    browser.wait_for("The new password was not accepted")
    browser.picture("expired", *PHONE)
    change(browser, "pw-alice", new, new)
    browser.wait_for("Your password was changed")

    # The form has kept the name.
    browser.type("password", new)
    browser.click("Log in")
    browser.wait_for("Farm: Your session on s1 was ended")
    assert "The server was taken out of service." in browser.text(), browser.text()
    browser.picture("outcomes", *PHONE)
    browser.driver.quit()
    print("done", flush=True)


main(*sys.argv[1:])
