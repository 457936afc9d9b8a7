"""Uses the operator page in Chromium, like an operator. Arguments: URL, optional folder for pictures."""

import sys

from browser import Browser
from selenium.webdriver.common.by import By
from selenium.webdriver.support.ui import Select


def main(url, folder=None):
    browser = Browser(folder)

    # bob may start sessions, but is not an operator.
    browser.driver.get(url)
    browser.log_in("bob")
    browser.wait_for("not an operator")
    browser.driver.get(f"{url}server/s1")
    assert "s1" not in browser.text(), browser.text()

    browser.log_in("alice")
    browser.wait_for("Last logins and changes")
    browser.click("X2Go farm")
    browser.wait_for("2 ready")
    browser.picture("farm")

    browser.driver.get(f"{url}user?name=bob")
    browser.click("Check whether a login would work")
    browser.wait_for("bob can use Farm")
    browser.click("All steps on the brokers")
    browser.wait_for("PAM's account step accepts the user")
    browser.picture("check")
    print("logged in", flush=True)
    browser.click("X2Go farm")

    browser.click("s1")
    browser.click("Drain…")
    browser.type("reason", "new disks")
    Select(browser.driver.find_element(By.NAME, "hours")).select_by_visible_text("2 hours after the beginning")
    Select(browser.driver.find_element(By.NAME, "then")).select_by_value("suspend")
    browser.picture("drain")
    browser.click("Drain s1")
    browser.wait_for('draining "new disks", suspends in')
    browser.picture("draining")
    browser.click("End the drain…")
    browser.click("End the drain")
    browser.wait_for("Drain…")

    # The test has started one for alice.
    browser.click("Sessions")
    browser.wait_for("1 to 1 of 1")
    browser.click("Manage")
    browser.wait_for("End the session of alice on s1?")
    browser.click("End the session")
    browser.wait_for("None.")

    # The test kills the agent of s2 meanwhile. The page shows it without being loaded again.
    browser.click("X2Go farm")
    browser.wait_for("1 down s2")
    browser.picture("down")
    browser.picture("phone", 390, 760)
    browser.click("Log out")
    browser.driver.get(url)
    assert "s1" not in browser.text(), browser.text()
    browser.driver.quit()
    print("done", flush=True)


main(*sys.argv[1:])
