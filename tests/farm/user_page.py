"""Ends and suspends sessions like users, on a phone without JavaScript.

Arguments: URL, server and ID of a session of another user, optional folder for pictures."""

import sys

from browser import Browser
from selenium.webdriver.common.by import By

PHONE = 390, 760


def main(url, server, session, folder=None):
    without_scripts = {"profile.managed_default_content_settings.javascript": 2}
    browser = Browser(folder, without_scripts)
    browser.driver.set_window_size(*PHONE)
    browser.driver.get(url)
    browser.log_in("alice")
    browser.wait_for("Running for")
    assert "Farm" in browser.text(), browser.text()
    assert "bob" not in browser.text(), browser.text()
    browser.picture("stuck", *PHONE)

    # The server must not trust the form, which a user can change. WebDriver can do so without scripts of the page.
    browser.click("End…")
    browser.picture("question", *PHONE)
    for name, value in (("server", server), ("session", session)):
        field = browser.driver.find_element(By.NAME, name)
        browser.driver.execute_script("arguments[0].value = arguments[1]", field, value)
    browser.click("End the session")
    browser.wait_for("You have no such session")
    assert "Running for" in browser.text(), browser.text()

    browser.click("End…")
    browser.click("End the session")
    browser.wait_for("You have no sessions")
    browser.picture("ended", *PHONE)

    cookies = browser.driver.get_cookies()
    browser.click("Log out")
    browser.wait_for("Password")
    # A copy of the cookie is useless.
    for cookie in cookies:
        browser.driver.add_cookie(cookie)
    browser.driver.get(url)
    browser.wait_for("Password")
    print("alice has left", flush=True)

    browser.driver.delete_all_cookies()
    browser.driver.get(url)
    browser.log_in("bob")
    browser.wait_for("Running for")
    browser.click("Suspend")
    browser.wait_for("Suspended")
    browser.driver.quit()
    print("done", flush=True)


main(*sys.argv[1:])
