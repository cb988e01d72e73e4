//! Draws the live screen and handles key presses.

use super::fit::{column_widths, shorten_cell, wrap};
use crate::failure::Result;
use crate::inspect::quorum::Part;
use crate::inspect::table::{HEADINGS, details, line, summary};
use crate::inspect::{Lock, Snapshot, slowlog};
use ratatui::Frame;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Modifier, Style};
use ratatui::widgets::{Paragraph, Row, Table, TableState, Wrap};
use std::fmt::Write;

const BOLD: Style = Style::new().add_modifier(Modifier::BOLD);
const REVERSED: Style = Style::new().add_modifier(Modifier::REVERSED);

/// The counters whose rates are shown for a server that is not a quorum node, in display order.
const RATES: [&str; 9] = [
    "grants",
    "handovers",
    "releases",
    "renewals",
    "refusals",
    "timeouts",
    "stale_releases",
    "expiries_with_waiters",
    "lost",
];

/// The counters shown for a quorum node. `stale_releases` is left out because it would mislead: it also counts the
/// normal release of a quorum lock that this node had not voted for.
const RATES_OF_NODE: [&str; 4] = ["votes", "refused_votes", "releases", "renewals"];

/// Which locks are shown.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Filter {
    All,
    Contended,
    Watched,
}

impl Filter {
    fn accepts(self, lock: &Lock) -> bool {
        match self {
            Self::All => true,
            Self::Contended => lock.is_contended(),
            Self::Watched => !lock.watches.is_empty(),
        }
    }
}

/// The content of the screen's main area.
enum Page {
    Locks,
    /// The details of the lock with this key.
    Details(String),
    SlowLog,
}

/// The state of the live screen.
pub(super) struct View {
    title: String,
    snapshot: Option<Snapshot>,
    /// The error of the last refresh, if it failed.
    failure: Option<String>,
    page: Page,
    filter: Filter,
    table: TableState,
    /// The first visible line of a page of text.
    scroll: u16,
}

impl View {
    pub(super) fn new(title: String, starts_with_slowlog: bool) -> Self {
        Self {
            title,
            snapshot: None,
            failure: None,
            page: if starts_with_slowlog {
                Page::SlowLog
            } else {
                Page::Locks
            },
            filter: Filter::All,
            table: TableState::new(),
            scroll: 0,
        }
    }

    pub(super) fn update(&mut self, outcome: Result<Snapshot>) {
        match outcome {
            Ok(snapshot) => {
                self.snapshot = Some(snapshot);
                self.failure = None;
            }
            Err(failure) => self.failure = Some(failure.with_login_hint().to_string()),
        }
    }

    /// Handles a key press. Returns `true` to quit.
    pub(super) fn press(&mut self, key: KeyEvent) -> bool {
        let is_table = matches!(self.page, Page::Locks);
        match key.code {
            KeyCode::Esc | KeyCode::Enter if !is_table => self.open(Page::Locks),
            KeyCode::Char('q') | KeyCode::Esc => return true,
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return true,
            KeyCode::Char('a') => self.show_only(Filter::All),
            KeyCode::Char('c') => self.show_only(Filter::Contended),
            KeyCode::Char('w') => self.show_only(Filter::Watched),
            KeyCode::Char('s') => self.open(Page::SlowLog),
            KeyCode::Enter => {
                let selected = self.locks().nth(self.table.selected().unwrap_or(0));
                if let Some(lock) = selected {
                    self.open(Page::Details(lock.key.clone()));
                }
            }
            code if is_table => self.select(code),
            code => self.scroll(code),
        }
        false
    }

    fn open(&mut self, page: Page) {
        self.page = page;
        self.scroll = 0;
    }

    fn show_only(&mut self, filter: Filter) {
        self.filter = filter;
        self.open(Page::Locks);
    }

    fn select(&mut self, key: KeyCode) {
        match key {
            KeyCode::Down | KeyCode::Char('j') => self.table.select_next(),
            KeyCode::Up | KeyCode::Char('k') => self.table.select_previous(),
            KeyCode::Home => self.table.select_first(),
            KeyCode::End => self.table.select_last(),
            KeyCode::PageDown => self.table.scroll_down_by(10),
            KeyCode::PageUp => self.table.scroll_up_by(10),
            _ => {}
        }
    }

    fn scroll(&mut self, key: KeyCode) {
        self.scroll = match key {
            KeyCode::Down | KeyCode::Char('j') => self.scroll.saturating_add(1),
            KeyCode::Up | KeyCode::Char('k') => self.scroll.saturating_sub(1),
            KeyCode::PageDown => self.scroll.saturating_add(10),
            KeyCode::PageUp => self.scroll.saturating_sub(10),
            KeyCode::Home => 0,
            _ => self.scroll,
        };
    }

    fn locks(&self) -> impl Iterator<Item = &Lock> {
        let locks = self.snapshot.iter().flat_map(|snapshot| &snapshot.locks);
        locks.filter(|lock| self.filter.accepts(lock))
    }

    pub(super) fn draw(&mut self, frame: &mut Frame<'_>) {
        let width = frame.area().width;
        let what = self.snapshot.as_ref().map(summary).unwrap_or_default();
        let mut title = wrap(&format!("{}  {what}", self.title), width);
        title.extend(self.outage().iter().flat_map(|outage| wrap(outage, width)));
        let warnings = self
            .snapshot
            .iter()
            .flat_map(|snapshot| &snapshot.replica_warning);
        title.extend(warnings.flat_map(|warning| wrap(warning, width)));
        let rates = wrap(&self.rates(), width);
        let help = wrap(&self.help(), width);
        let height =
            |lines: &[String]| Constraint::Length(lines.len().try_into().unwrap_or(u16::MAX));
        let [top, below_top, middle, bottom] = Layout::vertical([
            height(&title),
            height(&rates),
            Constraint::Fill(1),
            height(&help),
        ])
        .areas(frame.area());
        match (&self.page, &self.snapshot) {
            (Page::Details(key), Some(snapshot)) => {
                self.draw_text(frame, middle, &describe(snapshot, key));
            }
            (Page::SlowLog, Some(snapshot)) => {
                self.draw_text(frame, middle, &snapshot.slowlog.lines());
            }
            _ => self.draw_table(frame, middle),
        }
        frame.render_widget(Paragraph::new(title.join("\n")).style(BOLD), top);
        frame.render_widget(Paragraph::new(rates.join("\n")), below_top);
        frame.render_widget(Paragraph::new(help.join("\n")).style(REVERSED), bottom);
    }

    fn draw_text(&self, frame: &mut Frame<'_>, area: Rect, lines: &[String]) {
        let text = Paragraph::new(lines.join("\n")).wrap(Wrap { trim: false });
        frame.render_widget(text.scroll((self.scroll, 0)), area);
    }

    fn draw_table(&mut self, frame: &mut Frame<'_>, area: Rect) {
        let has_nodes = self
            .snapshot
            .as_ref()
            .is_some_and(|snapshot| snapshot.nodes.len() > 1);
        let cells = |lock: &Lock| -> Vec<String> {
            let node = has_nodes.then(|| lock.node.clone());
            line(lock).into_iter().chain(node).collect()
        };
        let headings: Vec<_> = HEADINGS
            .into_iter()
            .chain(has_nodes.then_some("NODE"))
            .collect();
        let rows: Vec<_> = self.locks().map(cells).collect();
        let widths = column_widths(&headings, &rows, area.width);
        let rows = rows.iter().zip(self.locks()).map(|(row, lock)| {
            let style = if lock.is_contended() {
                BOLD
            } else {
                Style::new()
            };
            let cells = headings.iter().zip(row).zip(&widths);
            Row::new(cells.map(|((heading, text), &width)| shorten_cell(heading, text, width)))
                .style(style)
        });
        let table = Table::new(rows, widths.clone())
            .header(Row::new(headings).style(REVERSED))
            .row_highlight_style(REVERSED);
        frame.render_stateful_widget(table, area, &mut self.table);
    }

    /// Returns the first outage and a count of the others. A full list could fill the screen in a
    /// large cluster.
    fn outage(&self) -> Option<String> {
        let (first, others) = self.snapshot.as_ref()?.outages.split_first()?;
        Some(match others.len() {
            0 => first.clone(),
            count => format!("{first} (+{count} more)"),
        })
    }

    /// Formats the line of per-second rates.
    fn rates(&self) -> String {
        let mut text = "per second".to_owned();
        let rates = self.snapshot.as_ref().map(|snapshot| &snapshot.rates);
        for name in self.snapshot.as_ref().map_or(RATES.to_vec(), counters) {
            match rates.and_then(|rates| rates.get(name)) {
                Some(rate) => write!(text, "  {name} {rate:.1}"),
                None => write!(text, "  {name} -"),
            }
            // Writing to a string does not fail.
            .unwrap_or_default();
        }
        text
    }

    /// Returns the bottom line: the first problem if there is one, or else the key bindings.
    fn help(&self) -> String {
        let problems = self.snapshot.iter().flat_map(|snapshot| &snapshot.problems);
        let remark = self.snapshot.as_ref().and_then(Snapshot::remark);
        match self.failure.iter().chain(problems).chain(&remark).next() {
            Some(problem) => problem.clone(),
            None => {
                "q quit  a all  c contended  w watched  s slow log  up/down select  enter details"
                    .to_owned()
            }
        }
    }
}

/// Selects the counters to show. A quorum node shows the single-server counters only if it has also
/// granted a single-server lock.
fn counters(snapshot: &Snapshot) -> Vec<&'static str> {
    if snapshot.part == Part::None {
        return RATES.to_vec();
    }
    let has_own_locks = snapshot.figure("grants") > Some(0);
    let own = RATES.into_iter();
    let own = own.filter(|name| has_own_locks && !RATES_OF_NODE.contains(name));
    RATES_OF_NODE.into_iter().chain(own).collect()
}

/// Formats the details page for `key`: the lock's holders and waiters, and its recent slow log entries.
fn describe(snapshot: &Snapshot, key: &str) -> Vec<String> {
    let mut lines = match snapshot.locks.iter().find(|lock| lock.key == key) {
        Some(lock) => details(lock),
        None => vec![format!("{key} is no longer listed")],
    };
    lines.push(String::new());
    lines.extend(slowlog::rows(
        snapshot
            .slowlog
            .entries
            .iter()
            .filter(|entry| entry.key == key),
    ));
    lines
}
