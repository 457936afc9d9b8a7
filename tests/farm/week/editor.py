"""Prints the process ID and the text of the editor. It asks over AT-SPI, which also works behind a screen lock."""

import pyatspi


def is_document(widget: pyatspi.Accessible) -> bool:
    return widget.getState().contains(pyatspi.STATE_MULTI_LINE) and widget.getRole() == pyatspi.ROLE_TEXT


def find_document(widget: pyatspi.Accessible) -> "pyatspi.Accessible | None":
    if is_document(widget):
        return widget
    # Walking through the menus would take seconds.
    children = (child for child in widget if child.getRole() != pyatspi.ROLE_MENU_BAR)
    return next((found for child in children if (found := find_document(child)) is not None), None)


pyatspi.setTimeout(60_000, 60_000)
editor = next(program for program in pyatspi.Registry.getDesktop(0) if "mousepad" in program.name.lower())
print(f"{editor.get_process_id()}:{find_document(editor).queryText().getText(0, -1)}")
