//! Writes examples of the pages' messages to `broker/static/samples`, where `tsc` checks them against `messages.js`.
//! The unit tests of the broker and of the screen include this file.

use std::path::Path;

/// Fails if the stored samples of the JavaScript type `name` differ. `UPDATE_EXPECT=1` rewrites them.
pub(crate) fn expect(name: &str, samples: impl IntoIterator<Item = impl serde::Serialize>) {
    let mut text = format!(
        "// Written by: UPDATE_EXPECT=1 cargo xtask test samples_for_the_page\n\n\
         /** @type {{import(\"../messages.js\").{name}[]}} */\nexport const samples = [\n"
    );
    for sample in samples {
        text += &format!("  {},\n", serde_json::to_string(&sample).unwrap());
    }
    let parents = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let folder = parents
        .map(|parent| parent.join("broker/static/samples"))
        .find(|folder| folder.is_dir());
    let path = folder.unwrap().join(format!("{name}.js"));
    expect_test::expect_file![path].assert_eq(&(text + "];\n"));
}
