//! Formatting of figures, without I/O.

/// Returns a bar of `cells` cells, filled in eighths of a cell. A `part` above 1 fills it.
pub(crate) fn bar(part: f64, cells: usize) -> String {
    const EIGHTHS: [char; 8] = [' ', '▏', '▎', '▍', '▌', '▋', '▊', '▉'];
    let eighths = (part.clamp(0.0, 1.0) * cells as f64 * 8.0).round() as usize;
    let mut text: String = "█".repeat(eighths / 8);
    if !eighths.is_multiple_of(8) {
        text.push(EIGHTHS[eighths % 8]);
    }
    let blank = cells - text.chars().count();
    text.push_str(&"·".repeat(blank));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_always_have_their_width() {
        assert_eq!(bar(0.5, 4), "██··");
        assert_eq!(bar(0.28, 4), "█▏··");
        for percent in -10..130 {
            assert_eq!(bar(f64::from(percent) / 100.0, 28).chars().count(), 28);
        }
    }
}
