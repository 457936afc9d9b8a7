//! The site's colour, in shades that are readable on the light and the dark page.

use std::fmt;

/// Red, green and blue in sRGB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Color([u8; 3]);

impl Color {
    /// Parses `#rrggbb` or `#rgb`. The `#` is optional.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let digits = text.trim_prefix('#').chars();
        let digits: Option<Vec<u8>> = digits
            .map(|digit| digit.to_digit(16)?.try_into().ok())
            .collect();
        match *digits? {
            [r, g, b] => Some(Self([r, g, b].map(|digit| digit * 17))),
            [r, r2, g, g2, b, b2] => Some(Self([r * 16 + r2, g * 16 + g2, b * 16 + b2])),
            _ => None,
        }
    }

    pub fn on_light(self) -> Self {
        self.readable_on(LIGHT_PAPER, 0)
    }

    pub fn on_dark(self) -> Self {
        self.readable_on(DARK_PAPER, u8::MAX)
    }

    /// Moves all channels towards `extreme`, no further than needed.
    fn readable_on(self, paper: Self, extreme: u8) -> Self {
        let shade = |percent: u16| {
            let mix = |channel: u8| {
                (u16::from(channel) * (100 - percent) + u16::from(extreme) * percent) / 100
            };
            Self(
                self.0
                    .map(|channel| mix(channel).try_into().unwrap_or(extreme)),
            )
        };
        let mut shades = (0..=100).map(shade);
        shades
            .find(|shade| shade.contrast(paper) >= MIN_CONTRAST)
            .unwrap_or(self)
    }

    /// As WCAG 2 defines it.
    fn contrast(self, other: Self) -> f64 {
        let [first, second] = [self, other].map(|color| color.luminance() + 0.05);
        first.max(second) / first.min(second)
    }

    fn luminance(self) -> f64 {
        let [red, green, blue] = self.0.map(|channel| match f64::from(channel) / 255.0 {
            dark @ ..=0.04045 => dark / 12.92,
            other => ((other + 0.055) / 1.055).powf(2.4),
        });
        0.2126 * red + 0.7152 * green + 0.0722 * blue
    }
}

impl Default for Color {
    fn default() -> Self {
        Self([0x1a, 0x63, 0xc6])
    }
}

/// Without the `#`.
impl fmt::Display for Color {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&runtime::hex(&self.0))
    }
}

/// The backgrounds in style.css.
const LIGHT_PAPER: Color = Color([0xff; 3]);
const DARK_PAPER: Color = Color([0x16, 0x19, 0x1e]);
/// Level AA for text.
const MIN_CONTRAST: f64 = 4.5;

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::{Color, DARK_PAPER, LIGHT_PAPER};

    #[test]
    fn colour_is_read_as_in_css_and_kept_where_it_is_readable() {
        for (text, expected) in [("#8C1515", "8c1515"), ("036", "003366"), ("#fff", "757575")] {
            assert_eq!(Color::parse(text).unwrap().on_light().to_string(), expected);
        }
        for other in [
            "",
            "#",
            "red",
            "#12345",
            "#1234567",
            "#12345g",
            "#fff}",
            "#ääää",
        ] {
            assert_eq!(Color::parse(other), None, "{other}");
        }
    }

    proptest! {
        #[test]
        fn each_colour_becomes_readable(channels: [u8; 3]) {
            assert!(Color(channels).on_light().contrast(LIGHT_PAPER) >= 4.5);
            assert!(Color(channels).on_dark().contrast(DARK_PAPER) >= 4.5);
        }
    }
}
