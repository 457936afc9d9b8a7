//! What the user page shows about its site. A mistake here is only a warning, and keeps nobody out.

use std::path::PathBuf;

use super::color::Color;
use super::raw::RawConfig;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Branding {
    /// None for the default, which is translated.
    pub title: Option<String>,
    pub logo: Option<Logo>,
    pub color: Option<Color>,
    /// Plain text, which is shown before the login.
    pub notice: String,
    pub help_url: Option<String>,
    /// The tag of the language for browsers that ask for none of ours.
    pub language: String,
    /// Whether all users get that language.
    pub is_language_fixed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logo {
    pub path: PathBuf,
    pub media_type: &'static str,
}

impl Branding {
    pub(super) fn build(raw: &mut RawConfig<'_>) -> Self {
        Self {
            title: raw
                .entry("http", "page-title")
                .map(|key| key.value().to_owned()),
            logo: logo(raw),
            color: color(raw),
            notice: raw.text("http", "login-notice").trim().to_owned(),
            help_url: help_url(raw),
            language: raw.text("http", "page-language").to_owned(),
            is_language_fixed: raw.flag("http", "page-language-fixed"),
        }
    }
}

fn color(raw: &mut RawConfig<'_>) -> Option<Color> {
    let key = raw
        .entry("http", "page-color")
        .filter(|key| !key.value().is_empty())?;
    let color = Color::parse(key.value());
    if color.is_none() {
        raw.warn(
            key,
            "this is ignored; write a colour in hexadecimal, such as #8c1515",
        );
    }
    color
}

fn logo(raw: &mut RawConfig<'_>) -> Option<Logo> {
    let key = raw.entry("http", "page-logo")?;
    let path = raw.path("http", "page-logo")?;
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    let media_type = match extension.to_str().filter(|_| path.is_absolute()) {
        Some("png") => "image/png",
        Some("jpg" | "jpeg") => "image/jpeg",
        Some("svg") => "image/svg+xml",
        Some("webp") => "image/webp",
        _ => {
            raw.warn(
                key,
                "this is ignored; write the absolute path of a .png, .jpg, .svg or .webp file",
            );
            return None;
        }
    };
    Some(Logo { path, media_type })
}

fn help_url(raw: &mut RawConfig<'_>) -> Option<String> {
    let key = raw.entry("http", "help-url")?;
    let url = key.value();
    if !["https://", "http://", "mailto:", "tel:"]
        .iter()
        .any(|scheme| url.starts_with(scheme))
    {
        raw.warn(
            key,
            "this is ignored; it must begin with https://, http://, mailto: or tel:",
        );
        return None;
    }
    Some(url.to_owned())
}
