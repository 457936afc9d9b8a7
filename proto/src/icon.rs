//! Icons as X2Go passes them on: an image file in Base64, without a name or a type.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

/// Why a page can't show an icon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IconError {
    #[error("it is not the content of a file in Base64")]
    NotBase64,
    #[error("it is not a PNG, JPEG or SVG file")]
    UnknownFormat,
    #[error("it is larger than 48 KB")]
    TooLarge,
}

/// Returns a URL for an `img` element, if the text is a PNG, JPEG or SVG image of a moderate size.
pub fn icon_url(base64: &str) -> Result<String, IconError> {
    let data = String::from_iter(base64.split_ascii_whitespace());
    if data.len() > MAX_BASE64_BYTES {
        return Err(IconError::TooLarge);
    }
    let file = BASE64.decode(data).or(Err(IconError::NotBase64))?;
    let (media_type, image) = match file.as_slice() {
        png @ [0x89, b'P', b'N', b'G', ..] => ("image/png", png),
        jpeg @ [0xff, 0xd8, 0xff, ..] => ("image/jpeg", jpeg),
        other => ("image/svg+xml", svg(other).ok_or(IconError::UnknownFormat)?),
    };
    Ok(format!("data:{media_type};base64,{}", BASE64.encode(image)))
}

/// Returns an SVG file from its first tag on, because browsers refuse white space before `<?xml`.
fn svg(file: &[u8]) -> Option<&[u8]> {
    let text = file
        .strip_prefix(BYTE_ORDER_MARK)
        .unwrap_or(file)
        .trim_ascii_start();
    let has_svg_start = SVG_STARTS.iter().any(|start| text.starts_with(start));
    let has_svg_element = text.windows(4).any(|tag| matches!(tag, b"<svg" | b":svg"));
    (has_svg_start && has_svg_element).then_some(text)
}

/// As tolerant as browsers are.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
const SVG_STARTS: [&[u8]; 4] = [b"<?xml", b"<!--", b"<!DOCTYPE svg", b"<svg"];
/// A file of 48 KB. Icons of 128 × 128 pixels have a third of that.
const MAX_BASE64_BYTES: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use base64::Engine as _;

    use super::{BASE64, IconError, MAX_BASE64_BYTES, icon_url};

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
        icon_url(&largest).unwrap();
        for (other, expected) in [
            (":/img/icons/128x128/x2gosession.png", IconError::NotBase64),
            ("PHN2Zy8+\" onload=\"", IconError::NotBase64),
            ("", IconError::UnknownFormat),
            (&BASE64.encode("GIF89a"), IconError::UnknownFormat),
            (
                &BASE64.encode("<!DOCTYPE html><svg/>"),
                IconError::UnknownFormat,
            ),
            (
                &BASE64.encode("<?xml version='1.0'?><html/>"),
                IconError::UnknownFormat,
            ),
            (&(largest + "A"), IconError::TooLarge),
        ] {
            assert_eq!(icon_url(other), Err(expected), "{other}");
        }
    }

    #[test]
    fn svg_files_are_accepted_with_any_prolog() {
        for prolog in [
            "",
            "<?xml version=\"1.0\"?>\n",
            "<!-- Drawn by Ann -->",
            "<!DOCTYPE svg PUBLIC \"-//W3C//DTD SVG 1.1//EN\" \"svg11.dtd\">\n",
        ] {
            let image = format!("{prolog}<svg xmlns=\"http://www.w3.org/2000/svg\"/>");
            let expected = format!("data:image/svg+xml;base64,{}", BASE64.encode(&image));
            for start in ["", "\u{feff}", "\n", "\u{feff}\r\n \t"] {
                let file = format!("{start}{image}");
                assert_eq!(
                    icon_url(&BASE64.encode(&file)).unwrap(),
                    expected,
                    "{file:?}"
                );
            }
        }
    }
}
