//! The translations of one language.

use std::collections::{BTreeSet, HashMap};
use std::sync::LazyLock;

use proto::text::fill;
use proto::{Text, text};
use serde_json::{Map, json};

use crate::plural::PluralForms;
use crate::po::{self, Entry, Mistake};

/// The default one is English.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Catalogue {
    /// In lower case, such as `pt-br`.
    pub(crate) tag: String,
    /// The forms of each entry, by its ID.
    pub(crate) entries: HashMap<String, Vec<String>>,
    plural: PluralForms,
}

impl Default for Catalogue {
    fn default() -> Self {
        Self {
            tag: "en".to_owned(),
            entries: HashMap::new(),
            plural: PluralForms::default(),
        }
    }
}

/// Each ID that our programs use, with its plural.
pub(crate) static TEMPLATE: LazyLock<HashMap<String, Option<String>>> = LazyLock::new(|| {
    let file = po::parse(include_bytes!("../../../deploy/examples/x2gobroker.pot"));
    file.entries
        .into_iter()
        .map(|entry| (entry.id, entry.plural))
        .collect()
});

impl Catalogue {
    pub fn tag(&self) -> &str {
        &self.tag
    }

    /// Returns the name of the language in that language.
    pub fn name(&self) -> String {
        let own = self.render(&text!("English"));
        let is_named = self.tag == "en" || self.entries.contains_key("English");
        match self.tag.split_once('-') {
            _ if !is_named => self.tag.clone(),
            Some((_, region)) => format!("{own} ({})", region.to_uppercase()),
            None => own,
        }
    }

    pub fn render(&self, text: &Text) -> String {
        text.render(&|id, count| self.lookup(id, count))
    }

    /// For a text without values, such as one in a template.
    pub fn tr<'a>(&'a self, id: &'a str) -> &'a str {
        self.lookup(id, None).unwrap_or(id)
    }

    pub fn lookup(&self, id: &str, count: Option<u64>) -> Option<&str> {
        let form = count.map_or(0, |count| self.plural.form_for(count));
        Some(self.entries.get(id)?.get(form)?)
    }

    /// Returns the wanted entries as `broker/static/texts.js` reads them.
    pub fn to_json(&self, is_wanted: impl Fn(&str) -> bool) -> String {
        let entries = self.entries.iter().filter(|(id, _)| is_wanted(id));
        let entries = Map::from_iter(entries.map(|(id, forms)| (id.clone(), json!(forms))));
        json!({ "entries": entries, "forms": self.plural.table() }).to_string()
    }

    /// Adds the entries of a PO file, and returns its mistakes.
    pub(crate) fn extend(&mut self, file: &[u8]) -> Vec<Mistake> {
        let mut file = po::parse(file);
        if let Some(plural) = file.plural.filter(|plural| *plural != self.plural) {
            // Each form of the new rule gets the text that a count of that form had.
            let old_forms = Vec::from_iter((0..plural.n_forms()).map(|form| {
                let count = (1..200).find(|count| plural.form_for(*count) == form);
                self.plural.form_for(count.unwrap_or(200))
            }));
            for (id, forms) in &mut self.entries {
                if TEMPLATE.get(id).is_some_and(Option::is_some) {
                    *forms = Vec::from_iter(
                        old_forms
                            .iter()
                            .filter_map(|form| forms.get(*form))
                            .cloned(),
                    );
                }
            }
            self.plural = plural;
        }
        for entry in file.entries.into_iter().filter(Entry::is_translated) {
            match self.check(&entry) {
                Ok(()) => drop(self.entries.insert(entry.id, entry.forms)),
                Err(text) => file.mistakes.push(Mistake {
                    line: entry.line,
                    text,
                }),
            }
        }
        file.mistakes.sort_by_key(|mistake| mistake.line);
        file.mistakes
    }

    fn check(&self, entry: &Entry) -> Result<(), String> {
        let plural = TEMPLATE
            .get(&entry.id)
            .ok_or("this version has no such text")?;
        let n_forms = plural.as_ref().map_or(1, |_| self.plural.n_forms());
        if entry.forms.len() != n_forms || entry.forms.iter().any(String::is_empty) {
            return Err(format!(
                "this text needs {n_forms} forms, according to its msgid and Plural-Forms"
            ));
        }
        let known = placeholders(plural.as_ref().unwrap_or(&entry.id));
        for form in &entry.forms {
            let used = placeholders(form);
            if let Some(name) = used.difference(&known).next() {
                return Err(format!(
                    "this text has no value {{{}}}",
                    runtime::printable(name)
                ));
            }
            // A form for a single number can spell it out.
            if let Some(name) = known
                .difference(&used)
                .find(|name| plural.is_none() || *name != "count")
            {
                return Err(format!("the translation lacks {{{name}}}"));
            }
            if form.contains(char::is_control) {
                return Err("the translation has a control character".to_owned());
            }
        }
        Ok(())
    }
}

pub(crate) fn placeholders(pattern: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    fill(pattern, |name| {
        names.insert(name.to_owned());
        None
    });
    names
}
