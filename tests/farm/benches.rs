//! Measurements with real desktops and browsers, for `cargo xtask bench --farm`.

mod browser_figures;
mod slow_line;
mod starts;
