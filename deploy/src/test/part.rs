//! The parts of `cargo xtask test --farm`, for jobs on several machines. Each step of a whole run belongs to one part.

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Part {
    /// Format, lints, documentation, and the linters for scripts.
    Lints,
    /// The demo, and the tests that need neither root nor real software.
    Ordinary,
    /// One half of the tests with real software.
    #[value(name = "farm-1")]
    Farm1,
    /// The other half.
    #[value(name = "farm-2")]
    Farm2,
}

impl Part {
    /// Returns the option with which nextest selects this part of the farm tests, by a hash of their names.
    pub(super) fn partition(self) -> Option<&'static str> {
        match self {
            Self::Lints | Self::Ordinary => None,
            Self::Farm1 => Some("--partition=hash:1/2"),
            Self::Farm2 => Some("--partition=hash:2/2"),
        }
    }

    /// Returns the name of its dependencies in the cache. A part compiles fewer than a whole run needs.
    pub(super) fn dependencies(self) -> &'static str {
        match self {
            Self::Lints => "lint-dependencies",
            Self::Ordinary | Self::Farm1 | Self::Farm2 => "test-dependencies",
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use clap::ValueEnum as _;

    use super::Part;
    use crate::steps::root;

    #[test]
    fn jobs_on_github_together_run_what_ci_run_does() {
        let read = |file| fs::read_to_string(root().join(file)).unwrap();
        let (script, workflow) = (read(".ci/run"), read(".github/workflows/ci.yml"));
        let command = script.lines().last().unwrap().trim_prefix("exec ");
        let parts = Part::value_variants().iter();
        let names = parts.map(|part| part.to_possible_value().unwrap().get_name().to_owned());
        for line in [
            format!("part: [{}]", Vec::from_iter(names).join(", ")),
            format!("- run: {command} --part ${{{{ matrix.part }}}}"),
        ] {
            let has_line = workflow.lines().any(|other| other.trim() == line);
            assert!(has_line, "ci.yml lacks: {line}");
        }
    }

    #[test]
    fn each_farm_test_is_in_one_part() {
        let parts = Part::value_variants().iter();
        let partitions = Vec::from_iter(parts.filter_map(|part| part.partition()));
        let n_parts = partitions.len();
        let expected = (1..=n_parts).map(|number| format!("--partition=hash:{number}/{n_parts}"));
        assert_eq!(partitions, Vec::from_iter(expected));
    }
}
