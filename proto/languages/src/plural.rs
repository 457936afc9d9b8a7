//! The header `Plural-Forms` of a PO file, whose rule is an expression in C.

/// The form for each number below 200. Above 100, all languages go by the last two digits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PluralForms {
    n_forms: usize,
    table: Vec<usize>,
}

impl Default for PluralForms {
    fn default() -> Self {
        Self {
            n_forms: 2,
            table: (0..200).map(|count| usize::from(count != 1)).collect(),
        }
    }
}

impl PluralForms {
    /// Parses a text such as `nplurals=2; plural=(n != 1);`.
    pub(crate) fn parse(header: &str) -> Result<Self, String> {
        let parse = || {
            let header = header.replace(char::is_whitespace, "");
            let (n_forms, rule) = header.strip_prefix("nplurals=")?.split_once(";plural=")?;
            let n_forms = n_forms.parse().ok().filter(|n| *n <= MAX_FORMS)?;
            let rule = rule.trim_end_matches(';');
            let form = |count| {
                let mut rest = Some(rule).filter(|rule| rule.len() <= MAX_RULE_BYTES)?;
                let form = usize::try_from(conditional(&mut rest, count)?).ok()?;
                (rest.is_empty() && form < n_forms).then_some(form)
            };
            let table = (0..200).map(form).collect::<Option<_>>()?;
            Some(Self { n_forms, table })
        };
        parse().ok_or_else(|| {
            "Plural-Forms is not valid; an example is: nplurals=2; plural=(n != 1);".to_owned()
        })
    }

    pub(crate) fn n_forms(&self) -> usize {
        self.n_forms
    }

    pub(crate) fn table(&self) -> &[usize] {
        &self.table
    }

    pub(crate) fn form_for(&self, count: u64) -> usize {
        let index = usize::try_from(count.min(100 + count % 100)).unwrap_or_default();
        self.table.get(index).copied().unwrap_or_default()
    }
}

/// Each of these functions evaluates the beginning of `rest` for the number `n`, and removes it.
fn conditional(rest: &mut &str, n: u64) -> Option<u64> {
    let condition = binary(rest, n, &OPERATORS)?;
    if !take(rest, "?") {
        return Some(condition);
    }
    let then = conditional(rest, n)?;
    let otherwise = take(rest, ":").then(|| conditional(rest, n))??;
    Some(if condition != 0 { then } else { otherwise })
}

fn binary(rest: &mut &str, n: u64, levels: &[&[&str]]) -> Option<u64> {
    let Some((operators, tighter)) = levels.split_first() else {
        return operand(rest, n);
    };
    let mut left = binary(rest, n, tighter)?;
    while let Some(operator) = operators.iter().find(|operator| take(rest, operator)) {
        let right = binary(rest, n, tighter)?;
        left = match *operator {
            "||" => (left != 0 || right != 0).into(),
            "&&" => (left != 0 && right != 0).into(),
            "==" => (left == right).into(),
            "!=" => (left != right).into(),
            "<=" => (left <= right).into(),
            ">=" => (left >= right).into(),
            "<" => (left < right).into(),
            ">" => (left > right).into(),
            _ => left.checked_rem(right)?,
        };
    }
    Some(left)
}

fn operand(rest: &mut &str, n: u64) -> Option<u64> {
    if take(rest, "n") {
        return Some(n);
    }
    if take(rest, "!") {
        return Some((operand(rest, n)? == 0).into());
    }
    if take(rest, "(") {
        return conditional(rest, n).filter(|_| take(rest, ")"));
    }
    let after = rest.trim_start_matches(|c: char| c.is_ascii_digit());
    let digits = std::mem::replace(rest, after).strip_suffix(after)?;
    digits.parse().ok()
}

fn take(rest: &mut &str, token: &str) -> bool {
    rest.strip_prefix(token)
        .map(|after| *rest = after)
        .is_some()
}

/// The loosest first.
const OPERATORS: [&[&str]; 5] = [
    &["||"],
    &["&&"],
    &["==", "!="],
    &["<=", ">=", "<", ">"],
    &["%"],
];
/// Arabic has six.
const MAX_FORMS: usize = 10;
/// More than any language needs. It also limits the recursion.
const MAX_RULE_BYTES: usize = 400;
