//! Uses the web console in a real browser, with the keyboard, as an operator would.

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::browser::{Browser, Key, chromium};
use super::http::{get, get_json};
use super::sentinel::GROUP;
use super::wait::wait_for;

/// Longer than the page waits for any answer.
pub const TIMEOUT: Duration = Duration::from_secs(40);

/// A browser that shows the console.
#[derive(Debug)]
pub struct Console(Browser);

impl Deref for Console {
    type Target = Browser;

    fn deref(&self) -> &Browser {
        &self.0
    }
}

impl DerefMut for Console {
    fn deref_mut(&mut self) -> &mut Browser {
        &mut self.0
    }
}

impl Console {
    /// Starts a browser at `url`.
    pub fn at(url: &str) -> Result<Self> {
        let program = chromium().context("Chromium is not installed: run tools/install-deps.sh browser")?;
        let mut browser = Browser::start(&program)?;
        browser.open(url)?;
        Ok(Self(browser))
    }

    /// Starts a browser at a port of 127.0.0.1.
    pub fn on(port: u16) -> Result<Self> {
        Self::at(&format!("http://127.0.0.1:{port}/"))
    }

    /// Waits until an element's text contains `wanted`.
    pub fn expect(&mut self, selector: &str, wanted: &str) -> Result<()> {
        self.wait_text(selector, wanted, TIMEOUT)
    }

    /// Submits a token, and opens the dialog for it if necessary.
    pub fn enter_token(&mut self, token: &str) -> Result<()> {
        if self.value("document.querySelector('dialog')?.open")? != true {
            self.activate("#access [data-do=sign-in]")?;
        }
        self.focus("#token")?;
        self.value("document.activeElement.select()")?;
        self.type_text(token)?;
        self.press(Key::Enter)
    }

    /// Signs in with a token that is known.
    pub fn sign_in(&mut self, token: &str) -> Result<()> {
        self.enter_token(token)?;
        self.expect("#access", "Signed in as")
    }

    /// Selects the radio button with this value.
    pub fn choose(&mut self, value: &str) -> Result<()> {
        self.focus(&format!("dialog input[value='{value}']"))?;
        self.press(Key::Space)
    }

    /// Presses the dialog's button once it has this text.
    pub fn confirm(&mut self, text: &str) -> Result<()> {
        self.expect("[data-do=confirm]", text)?;
        self.activate("[data-do=confirm]")
    }

    /// Waits for the result of an action, closes the dialog, and returns the whole message.
    pub fn result(&mut self, wanted: &str) -> Result<String> {
        self.expect("dialog .body", wanted)?;
        let text = self.text("dialog .body")?;
        self.activate("[data-do=close]")?;
        Ok(text)
    }

    /// Waits until `why`, the metrics and the page all have this verdict, and the page has its cause and remedy.
    pub fn expect_verdict(&mut self, admin: u16, label: &str) -> Result<()> {
        wait_for(&format!("the verdict is '{label}'"), TIMEOUT, || {
            let badge = self.text(".badge")?;
            ensure!(badge.chars().skip(1).eq(label.chars()), "the page says {badge}");
            let (why, page) = (
                get_json(admin, &format!("/v1/masters/{GROUP}/why"))?,
                self.text(".master")?,
            );
            let field = |name: &str| why["verdict"][name].as_str().context("no verdict");
            ensure!(field("label")? == label, "{why}");
            ensure!(
                page.contains(field("cause")?) && page.contains(field("remedy")?),
                "{page}\n{why}"
            );
            let sample = format!("severity=\"{}\",verdict=\"{label}\"}} 1", field("severity")?);
            ensure!(get(admin, "/metrics")?.1.contains(&sample), "no {sample}");
            ensure!(self.text("#verdict")?.contains(label), "not in the overview");
            Ok(())
        })
    }

    /// Saves the page, wide and narrow, in `target/console`. Fails if anything is wider than the screen.
    pub fn photograph(&mut self, name: &str) -> Result<()> {
        for (width, scheme) in [(390, "dark"), (390, "light"), (1280, "dark"), (1280, "light")] {
            self.screenshot(
                width,
                scheme,
                &folder()?.join(format!("{name}-{width}-{scheme}.png")),
            )?;
            let excess = self.value(&format!(
                "Math.max(document.documentElement.scrollWidth - {width}, \
                 ...[...document.querySelectorAll('dialog[open]')].map((e) => e.scrollWidth - e.clientWidth))"
            ))?;
            ensure!(
                excess == 0,
                "{name} is {excess} pixels too wide for a screen of {width}"
            );
        }
        Ok(())
    }
}

fn folder() -> Result<PathBuf> {
    let own = std::env::current_exe()?;
    let folder = own
        .ancestors()
        .nth(3)
        .context("no target folder")?
        .join("console");
    std::fs::create_dir_all(&folder)?;
    Ok(folder)
}
