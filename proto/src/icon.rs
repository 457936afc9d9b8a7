//! Icons as X2Go passes them on: an image file in Base64, without a name or a type.

/// Returns a URL for an `img` element. None unless the text is a PNG, JPEG or SVG image of a moderate size.
pub fn icon_url(base64: &str) -> Option<String> {
    let data = String::from_iter(base64.split_ascii_whitespace());
    let (_, media_type) = SIGNATURES
        .iter()
        .find(|(start, _)| data.starts_with(start))?;
    let is_base64 = data
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte));
    (is_base64 && data.len() <= MAX_BASE64_BYTES)
        .then(|| format!("data:{media_type};base64,{data}"))
}

/// The first bytes of each format in Base64. SVG files begin with `<?xml`, `<svg` or a comment.
const SIGNATURES: [(&str, &str); 5] = [
    ("iVBORw0KGg", "image/png"),
    ("/9j/", "image/jpeg"),
    ("PD94bW", "image/svg+xml"),
    ("PHN2Z", "image/svg+xml"),
    ("PCEt", "image/svg+xml"),
];
/// A file of 48 KB. Icons of 128 × 128 pixels have a third of that.
const MAX_BASE64_BYTES: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use super::{MAX_BASE64_BYTES, icon_url};

    #[test]
    fn only_small_images_become_urls() {
        assert_eq!(
            icon_url("iVBORw0K\nGgo=\n").unwrap(),
            "data:image/png;base64,iVBORw0KGgo="
        );
        assert_eq!(
            icon_url("PHN2Zy8+").unwrap(),
            "data:image/svg+xml;base64,PHN2Zy8+"
        );
        let largest = format!("/9j/{}", "A".repeat(MAX_BASE64_BYTES - 4));
        assert!(icon_url(&largest).is_some());
        let html = "PGh0bWw+";
        for other in [
            "",
            ":/img/icons/128x128/x2gosession.png",
            html,
            "PHN2Zy8+\" onload=\"",
            &(largest + "A"),
        ] {
            assert_eq!(icon_url(other), None, "{other}");
        }
    }
}
