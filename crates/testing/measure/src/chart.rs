//! Draws panels of horizontal bars as an SVG image.

const MARGIN: usize = 24;
const PANEL_WIDTH: usize = 400;
/// The room for a bar's name, the longest bar, and the rest of the panel for its figure.
const NAME_WIDTH: usize = 92;
const BAR_WIDTH: f64 = 180.0;
const LINE_HEIGHT: usize = 18;
const PANEL_GAP: usize = 14;

/// The opaque background keeps the text readable where the page and the browser differ in their theme.
const STYLE: &str = "  <style>
    rect { fill: #8c959f } text { fill: #1f2328 }
    .page { fill: #f6f8fa } rect.ours { fill: #0969da } .note { fill: #57606a }
    .heading { font-size: 16px } .heading, .title, text.ours { font-weight: bold }
    @media (prefers-color-scheme: dark) {
      rect { fill: #6e7681 } text { fill: #e6edf3 }
      .page { fill: #161b22 } rect.ours { fill: #4493f8 } .note { fill: #9da7b3 }
    }
  </style>";

/// Panels below one heading. Columns stand side by side.
pub(super) struct ChartColumn {
    pub(super) heading: String,
    pub(super) panels: Vec<ChartPanel>,
}

/// Bars on one linear scale from zero. The first bar is highlighted.
pub(super) struct ChartPanel {
    pub(super) title: String,
    pub(super) bars: Vec<ChartBar>,
}

pub(super) struct ChartBar {
    pub(super) name: String,
    /// `None` draws no bar.
    pub(super) value: Option<f64>,
    pub(super) text: String,
}

/// The image, with one line for each note below the columns.
pub(super) fn svg(title: &str, columns: &[ChartColumn], notes: &[String]) -> String {
    let mut shapes = Vec::new();
    let mut bottom = MARGIN;
    for (number, column) in columns.iter().enumerate() {
        let left = MARGIN + number * PANEL_WIDTH;
        let mut line = MARGIN + LINE_HEIGHT / 2;
        shapes.push(text("heading", left, line, &column.heading));
        for panel in &column.panels {
            line += PANEL_GAP + LINE_HEIGHT;
            shapes.extend(panel_shapes(panel, left, line));
            line += panel.bars.len() * LINE_HEIGHT;
        }
        bottom = bottom.max(line + PANEL_GAP);
    }
    for note in notes {
        bottom += LINE_HEIGHT;
        shapes.push(text("note", MARGIN, bottom, note));
    }
    let width = 2 * MARGIN + columns.len().max(2) * PANEL_WIDTH;
    let height = bottom + MARGIN;
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}"
     role="img" font-family="sans-serif" font-size="13">
  <title>{}</title>
{STYLE}
  <rect class="page" width="{width}" height="{height}" rx="10"/>
  {}
</svg>
"#,
        escaped(title),
        shapes.join("\n  ")
    )
}

fn panel_shapes(panel: &ChartPanel, left: usize, title_line: usize) -> Vec<String> {
    let mut shapes = vec![text("title", left, title_line, &panel.title)];
    let greatest = panel.bars.iter().filter_map(|bar| bar.value).fold(f64::MIN_POSITIVE, f64::max);
    let start = left + NAME_WIDTH;
    for (number, bar) in panel.bars.iter().enumerate() {
        let class = if number == 0 { "ours" } else { "peer" };
        let line = title_line + (number + 1) * LINE_HEIGHT;
        shapes.push(text(class, left, line, &bar.name));
        let mut end = start;
        if let Some(value) = bar.value {
            let length = ((BAR_WIDTH * (value / greatest)).round() as usize).max(1);
            let top = line - 11;
            shapes.push(format!(
                r#"<rect class="{class}" x="{start}" y="{top}" width="{length}" height="13"/>"#
            ));
            end += length + 6;
        }
        shapes.push(text(class, end, line, &bar.text));
    }
    shapes
}

fn text(class: &str, left: usize, line: usize, words: &str) -> String {
    format!(r#"<text class="{class}" x="{left}" y="{line}">{}</text>"#, escaped(words))
}

fn escaped(words: &str) -> String {
    words.replace('&', "&amp;").replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawn(name: &str, values: &[Option<f64>]) -> String {
        let bar = |&value| ChartBar { name: name.to_owned(), value, text: "figure".to_owned() };
        let panel = ChartPanel { title: "GET".to_owned(), bars: values.iter().map(bar).collect() };
        svg("all", &[ChartColumn { heading: "one".to_owned(), panels: vec![panel] }], &[])
    }

    fn bar_lengths(image: &str) -> Vec<&str> {
        let bars = image.lines().filter(|line| line.contains("<rect") && !line.contains("page"));
        bars.filter_map(|line| line.split_once("width=\"")?.1.split('"').next()).collect()
    }

    #[test]
    fn bars_are_proportional_and_a_missing_value_has_none() {
        let image = drawn("server", &[Some(50.0), None, Some(200.0), Some(0.01)]);
        assert_eq!(bar_lengths(&image), ["45", "180", "1"]);
        assert_eq!(image.matches(">figure<").count(), 4);
        assert_eq!(bar_lengths(&drawn("server", &[Some(0.0)])), ["1"]);
    }

    #[test]
    fn a_name_stays_text() {
        assert!(drawn("<old> & new", &[None]).contains(">&lt;old> &amp; new<"));
    }
}
