//! A self-contained HTML page: style, images, and a script that toggles series.

use std::fmt::Write;

use crate::escape;

/// A page of charts and tables.
#[derive(Clone, Debug, Default)]
pub struct ReportPage {
    /// The page title.
    pub title: String,
    /// The names of the series that can be toggled.
    pub series: Vec<String>,
    /// The content, in order.
    pub parts: Vec<ReportElement>,
}

/// An element of a page. Text is plain, and is escaped on rendering.
#[derive(Clone, Debug)]
pub enum ReportElement {
    /// A heading.
    Heading(String),
    /// A paragraph.
    Text(String),
    /// A list of sentences.
    List(Vec<String>),
    /// An SVG image from this crate.
    Picture(String),
    /// A table.
    Table {
        /// Names of the columns.
        columns: Vec<String>,
        /// Rows: the series that a row belongs to, or an empty name, and its cells.
        rows: Vec<(String, Vec<String>)>,
    },
}

const STYLE: &str = "body{font-family:sans-serif;max-width:72rem;margin:1rem auto;padding:0 1rem;color:#222;background:#fff}\
table{border-collapse:collapse;margin:.6rem 0;font-size:.85rem}th,td{border:1px solid #ccc;padding:.2rem .5rem;text-align:right}\
th:first-child,td:first-child,td:nth-child(2){text-align:left}svg{max-width:100%;height:auto;margin:.4rem 0}\
nav{position:sticky;top:0;background:#f3f5f6;padding:.5rem;border-bottom:1px solid #ccc}nav label{margin-right:1rem}\
.off{display:none}";

/// Toggles all elements of a series. The name may stand alone or before a comma, so that a system's streams are toggled
/// with it.
const SCRIPT: &str = "for(const box of document.querySelectorAll('nav input'))box.addEventListener('change',()=>{\
for(const part of document.querySelectorAll('[data-series]'))\
if((part.dataset.series+',').startsWith(box.value+','))part.classList.toggle('off',!box.checked)});";

impl ReportPage {
    /// Renders the page.
    pub fn html(&self) -> String {
        let mut out = format!(
            "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n<title>{0}</title>\n\
             <meta name=\"viewport\" content=\"width=device-width\">\n<style>{STYLE}</style>\n</head>\n<body>\n\
             <h1>{0}</h1>\n",
            escape(&self.title)
        );
        if !self.series.is_empty() {
            out.push_str("<nav>Show: ");
            for name in &self.series {
                let name = escape(name);
                // Writing to a string cannot fail.
                let _ =
                    write!(out, "<label><input type=\"checkbox\" value=\"{name}\" checked> {name}</label>");
            }
            out.push_str("</nav>\n");
        }
        self.parts.iter().for_each(|part| part.write(&mut out));
        let _ = write!(out, "<script>{SCRIPT}</script>\n</body>\n</html>\n");
        out
    }
}

impl ReportElement {
    fn write(&self, out: &mut String) {
        let _ = match self {
            ReportElement::Heading(text) => writeln!(out, "<h2>{}</h2>", escape(text)),
            ReportElement::Text(text) => writeln!(out, "<p>{}</p>", escape(text)),
            ReportElement::List(items) => {
                out.push_str("<ul>\n");
                for item in items {
                    let _ = writeln!(out, "<li>{}</li>", escape(item));
                }
                writeln!(out, "</ul>")
            }
            ReportElement::Picture(svg) => writeln!(out, "<div>{svg}</div>"),
            ReportElement::Table { columns, rows } => {
                out.push_str("<table>\n<tr>");
                for column in columns {
                    let _ = write!(out, "<th>{}</th>", escape(column));
                }
                out.push_str("</tr>\n");
                for (series, cells) in rows {
                    let _ = match series.is_empty() {
                        true => write!(out, "<tr>"),
                        false => write!(out, "<tr data-series=\"{}\">", escape(series)),
                    };
                    for cell in cells {
                        let _ = write!(out, "<td>{}</td>", escape(cell));
                    }
                    out.push_str("</tr>\n");
                }
                writeln!(out, "</table>")
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_needs_nothing_from_elsewhere_and_escapes_what_it_is_given() {
        let page = ReportPage {
            title: "a & b".to_owned(),
            series: vec!["Chronik".to_owned()],
            parts: vec![
                ReportElement::Text("<script>".to_owned()),
                ReportElement::Table {
                    columns: vec!["row".to_owned()],
                    rows: vec![("Chronik".to_owned(), vec!["\"1\"".to_owned()])],
                },
            ],
        };
        let html = page.html();
        assert!(html.contains("<title>a &amp; b</title>") && html.contains("<p>&lt;script&gt;</p>"));
        assert!(html.contains("<tr data-series=\"Chronik\"><td>&quot;1&quot;</td>"));
        assert!(!html.contains("http:") && !html.contains("https:") && !html.contains(" src="));
    }
}
