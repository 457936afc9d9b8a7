//! The changes of one command, in their order, with the lines for the operator.

use std::fmt::Display;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::change::Change;

/// Programs pass it to each other as JSON.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Plan(pub(crate) Vec<Step>);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    Apply(Transaction),
    /// Planned by the program of a role when the earlier steps are done.
    #[serde(skip)]
    Include(Part, OnFailure),
    Say(String),
    Warn(String),
    Fail(String),
}

/// Changes that are undone together if one of them fails. Earlier transactions stay.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Transaction {
    pub changes: Vec<Change>,
    /// Printed after the changes.
    pub report: String,
    /// What `--dry-run` prints in place of a line for each change.
    pub summary: Option<String>,
    /// Applied after a failure, once the files are restored.
    pub recovery: Vec<Change>,
    pub on_failure: OnFailure,
}

/// The texts are put before the error.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub enum OnFailure {
    #[default]
    Stop,
    StopWith(String),
    ContinueWith(String),
}

#[derive(Clone, Copy, Debug)]
pub enum Part {
    Agent(AgentPart),
    Broker(BrokerPart),
}

/// The value of `x2gobroker-agentd --plan`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum AgentPart {
    FirstJoin,
    FirstJoinUntuned,
    Rejoin,
    Retire,
}

/// The value of `x2gobroker-setup --plan`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum BrokerPart {
    /// The host becomes both a broker and an X2Go server.
    AddAgent,
    Retire,
}

impl Plan {
    /// Adds a transaction, unless it has no changes.
    pub fn add(&mut self, transaction: Transaction) {
        if !transaction.changes.is_empty() {
            self.0.push(Step::Apply(transaction));
        }
    }

    /// Adds a transaction that stops the plan if it fails.
    pub fn apply(&mut self, changes: impl IntoIterator<Item = Change>, report: impl Into<String>) {
        self.add(Transaction {
            changes: changes.into_iter().collect(),
            report: report.into(),
            ..Transaction::default()
        });
    }

    pub fn include(&mut self, part: Part, on_failure: OnFailure) {
        self.0.push(Step::Include(part, on_failure));
    }

    /// Adds lines for standard output.
    pub fn say(&mut self, text: impl Into<String>) {
        self.0.push(Step::Say(text.into()));
    }

    pub fn warn(&mut self, text: impl Display) {
        self.0.push(Step::Warn(format!("{text:#}")));
    }

    /// Ends the command with an error, after changes that are right even so.
    pub fn fail(&mut self, text: impl Display) {
        self.0.push(Step::Fail(format!("{text:#}")));
    }

    pub fn append(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Appends a plan that the command can do without. Its errors are printed after their `consequence`.
    pub fn append_optional(&mut self, other: anyhow::Result<Self>, consequence: &str) {
        let steps = other.map_or_else(
            |error| vec![Step::Fail(format!("{error:#}"))],
            |plan| plan.0,
        );
        self.0.extend(steps.into_iter().map(|step| match step {
            Step::Apply(transaction) => Step::Apply(Transaction {
                on_failure: OnFailure::ContinueWith(consequence.to_owned()),
                ..transaction
            }),
            Step::Fail(error) => Step::Say(format!("{consequence}: {error}\n")),
            other => other,
        }));
    }
}
