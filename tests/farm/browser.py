"""Chromium without a window, for tests of pages."""

from selenium import webdriver
from selenium.common.exceptions import WebDriverException
from selenium.webdriver.common.by import By
from selenium.webdriver.support.ui import WebDriverWait

LIMIT = 60
# Chromium needs this as root, and the pages are our own.
OPTIONS = ["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-background-networking",
           "--disable-component-update", "--disable-sync", "--no-first-run"]


class Browser:
    def __init__(self, pictures=None, preferences=None):
        """`pictures` is the folder for pictures, if there are to be any."""
        self.pictures = pictures
        options = webdriver.ChromeOptions()
        options.binary_location = "/usr/bin/chromium"
        options.accept_insecure_certs = True
        for option in OPTIONS:
            options.add_argument(option)
        options.add_experimental_option("prefs", preferences or {})
        service = webdriver.chrome.service.Service("/usr/bin/chromedriver")
        self.driver = webdriver.Chrome(service=service, options=options)
        self.driver.set_page_load_timeout(LIMIT)
        # The next page may be loading, or an update may replace an element. Chromium has no own error for some of that.
        self.waiting = WebDriverWait(self.driver, LIMIT, ignored_exceptions=[WebDriverException])

    def text(self):
        return self.driver.find_element(By.TAG_NAME, "body").text

    def wait_for(self, expected):
        self.waiting.until(lambda _: expected in self.text(), f"no {expected!r}")

    def click(self, label):
        """Clicks a link, a button, or the title of a part that opens."""
        query = f"//*[(self::a or self::button or self::summary) and normalize-space()='{label}']"
        self.waiting.until(lambda _: self.driver.find_element(By.XPATH, query).click() is None)

    def type(self, name, text):
        self.driver.find_element(By.NAME, name).send_keys(text)

    def log_in(self, user):
        self.type("user", user)
        self.type("password", f"pw-{user}")
        self.click("Log in")

    def picture(self, name, width=1100, height=760):
        if self.pictures:
            self.driver.set_window_size(width, height)
            self.driver.save_screenshot(f"{self.pictures}/{name}.png")
