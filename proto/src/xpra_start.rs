//! The options with which a user starts an xpra session.

use crate::v1::NewXpraSession;

impl NewXpraSession {
    /// Returns what the setuid program gets after the display.
    #[must_use]
    pub fn operands(&self) -> Vec<String> {
        let as_operand = |command: &String| {
            if self.children.contains(command) {
                format!("--start-child={command}")
            } else {
                command.clone()
            }
        };
        let name = (!self.name.is_empty()).then(|| format!("--session-name={}", self.name));
        let exits = self.exit_with_children && !self.children.is_empty();
        let exit = exits.then(|| "--exit-with-children=yes".to_owned());
        self.commands
            .iter()
            .map(as_operand)
            .chain(exit)
            .chain(name)
            .collect()
    }
}
