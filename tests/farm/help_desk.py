"""Answers calls with the operator page. Argument: the folder for pictures."""

import importlib
import sys

# That module has no types.
browser = importlib.import_module("browser").Browser(sys.argv[1])


def see(*texts: str, picture: str = "") -> None:
    for text in texts:
        try:
            browser.wait_for(text)
        finally:
            print(browser.text(), file=sys.stderr)
    # The narrow one is last, so the next step is done as on a phone.
    for width in (1280, 390) if picture else ():
        size = {"width": width, "height": 760, "deviceScaleFactor": 1, "mobile": False}
        browser.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
        browser.driver.save_screenshot(f"{sys.argv[1]}/{picture}-{width}.png")
        assert browser.driver.execute_script("return document.documentElement.scrollWidth") <= width, picture


def find(user: str) -> None:
    browser.type("name", user)
    browser.click("Find")


browser.driver.get("http://127.0.0.1:7469/")
browser.log_in("alice")
see("3 ready")
find("bob")
see("password is wrong", "denied by an ACL, or does not exist (cad)", "logged in from 10.", " %", picture="user")
browser.click("Check whether a login would work")
see("bob does not see CAD, Payroll.", "acl-clients-allow", "last attempt", "broker2 lacks this", picture="from-home")
assert browser.text().index("acl-clients-allow") < browser.text().index("check-password")
browser.driver.find_element("name", "client").clear()
browser.type("client", "192.0.2.7")
browser.click("Check again")
see("bob does not see CAD.")
browser.driver.find_element("name", "client_kind").send_keys("B")
browser.click("Check again")
see("a browser at 192.0.2.7", "it turns broker-session-autologin off", picture="in-browser")
find("alice")
see("not enrolled for the second factor")
browser.click("Check whether a login would work")
see("enrol the user")
find("s3cret")
see("None.", "keep-history = 7d")
find("carol")
see("the account has expired", " UTC")
browser.click("Check whether a login would work")
see("would stop on broker2", picture="brokers")

browser.click("Usage")
see("Peak: 1", picture="usage")
browser.click("Sessions")
see("1 to 1 of 1", picture="list")
browser.click("Manage")
see("X2Go Client from 10.", picture="manage")
browser.type("text", "Please close sha256sum")
browser.click("Send")
see("The desktop shows the message")
browser.driver.back()
browser.click("Suspend")
browser.click("Back to bob")
see("ordered by the operator alice")
browser.driver.quit()
