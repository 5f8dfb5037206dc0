//! Drives headless Chromium with the DevTools protocol over two pipes, which needs no driver, library or port.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::process::find_program;
use super::wait::wait_for;

/// The executable's name varies by distribution.
const PROGRAMS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];
/// The first start reads 300 MB from the disk.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Chromium reads requests from descriptor 3 and replies on descriptor 4.
const WITH_PIPES: &str = r#"exec "$0" "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1"#;

/// A browser with one page. Dropping it kills the process.
#[derive(Debug)]
pub struct Browser {
    child: Child,
    requests: ChildStdin,
    messages: Receiver<Value>,
    last_id: u64,
    session: Option<String>,
    page_errors: Vec<String>,
    _profile: TempDir,
}

/// The path of Chromium, if it is installed.
#[must_use]
pub fn chromium() -> Option<PathBuf> {
    PROGRAMS.into_iter().find_map(find_program)
}

impl Browser {
    /// Starts `program`, with an empty page.
    pub fn start(program: &Path) -> Result<Self> {
        let profile = tempfile::Builder::new()
            .prefix("sentinel-browser-")
            .tempdir()
            .context("profile")?;
        let mut child = Command::new("sh")
            .args(["-c", WITH_PIPES])
            .arg(program)
            // The sandbox needs privileges that a container may lack, and only the page under test is opened.
            .args([
                "--headless",
                "--no-sandbox",
                "--disable-gpu",
                "--disable-dev-shm-usage",
            ])
            .args([
                "--no-first-run",
                "--remote-debugging-pipe",
                "--disable-background-networking",
                // Its certificate is signed by the test's own authority.
                "--ignore-certificate-errors",
            ])
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start the browser")?;
        let requests = child.stdin.take().context("no pipe")?;
        let answers = BufReader::new(child.stdout.take().context("no pipe")?);
        let (sender, messages) = channel();
        std::thread::spawn(move || {
            let texts = answers.split(0).map_while(Result::ok);
            let mut values = texts.filter_map(|text| serde_json::from_slice(&text).ok());
            values.try_for_each(|value| sender.send(value))
        });
        let mut browser = Self {
            child,
            requests,
            messages,
            last_id: 0,
            session: None,
            page_errors: Vec::new(),
            _profile: profile,
        };
        let page = browser.ask("Target.createTarget", json!({"url": "about:blank"}))?;
        let attach = json!({"targetId": page["targetId"], "flatten": true});
        let attached = browser.ask("Target.attachToTarget", attach)?;
        browser.session = attached["sessionId"].as_str().map(str::to_owned);
        for domain in ["Page.enable", "Runtime.enable", "Log.enable"] {
            browser.ask(domain, json!({}))?;
        }
        Ok(browser)
    }

    /// Sends a DevTools command and waits for its result.
    fn ask(&mut self, method: &str, params: Value) -> Result<Value> {
        self.last_id += 1;
        let mut request = json!({"id": self.last_id, "method": method, "params": params});
        if let Some(session) = &self.session {
            request["sessionId"] = json!(session);
        }
        write!(self.requests, "{request}\0").context("the browser has ended")?;
        self.requests.flush().context("the browser has ended")?;
        loop {
            let mut message = self
                .message(TIMEOUT)?
                .with_context(|| format!("{method}: no answer"))?;
            if message["id"] == self.last_id {
                ensure!(message["error"].is_null(), "{method}: {}", message["error"]);
                return Ok(message["result"].take());
            }
        }
    }

    /// Returns the next message, or `None` on timeout. Records any error that the page reports.
    fn message(&mut self, timeout: Duration) -> Result<Option<Value>> {
        let message = match self.messages.recv_timeout(timeout) {
            Ok(message) => message,
            Err(RecvTimeoutError::Timeout) => return Ok(None),
            Err(RecvTimeoutError::Disconnected) => bail!("the browser has ended"),
        };
        let params = &message["params"];
        let is_error = match message["method"].as_str() {
            Some("Runtime.exceptionThrown") => true,
            Some("Log.entryAdded") => params["entry"]["level"] == "error",
            Some("Runtime.consoleAPICalled") => params["type"] == "error",
            _ => false,
        };
        if is_error {
            self.page_errors.push(params.to_string());
        }
        Ok(Some(message))
    }

    /// The page's console errors and uncaught exceptions.
    pub fn page_errors(&mut self) -> Result<&[String]> {
        while self.message(Duration::ZERO)?.is_some() {}
        Ok(&self.page_errors)
    }

    /// Navigates to `url`.
    pub fn open(&mut self, url: &str) -> Result<()> {
        let opened = self.ask("Page.navigate", json!({"url": url}))?;
        ensure!(opened["errorText"].is_null(), "{url}: {opened}");
        Ok(())
    }

    /// Opens another tab in front of the page.
    pub fn hide(&mut self) -> Result<()> {
        self.ask("Target.createTarget", json!({"url": "about:blank"}))?;
        self.wait_until("document.hidden", TIMEOUT)
    }

    /// Waits until a JavaScript expression is true.
    pub fn wait_until(&mut self, expression: &str, deadline: Duration) -> Result<()> {
        wait_for(expression, deadline, || {
            ensure!(
                self.value(expression)? == true,
                "the page says: {}",
                self.text("body")?
            );
            Ok(())
        })
    }

    /// The value of a JavaScript expression.
    pub fn value(&mut self, expression: &str) -> Result<Value> {
        let params = json!({"expression": expression, "awaitPromise": true, "returnByValue": true});
        let mut answer = self.ask("Runtime.evaluate", params)?;
        ensure!(answer["exceptionDetails"].is_null(), "{expression}: {answer}");
        Ok(answer["result"]["value"].take())
    }

    /// The text of the first element that a selector finds.
    pub fn text(&mut self, selector: &str) -> Result<String> {
        let text = self.value(&format!("document.querySelector({})?.innerText", json!(selector)))?;
        let text = text.as_str().with_context(|| format!("there is no {selector}"))?;
        Ok(text.to_owned())
    }

    /// Waits until an element's text contains `wanted`.
    pub fn wait_text(&mut self, selector: &str, wanted: &str, deadline: Duration) -> Result<()> {
        wait_for(&format!("{selector} says '{wanted}'"), deadline, || {
            let text = self.text(selector)?;
            ensure!(text.contains(wanted), "it says '{text}'");
            Ok(())
        })
    }

    /// Puts the focus on an element, as Tab would.
    pub fn focus(&mut self, selector: &str) -> Result<()> {
        wait_for(&format!("{selector} takes the focus"), TIMEOUT, || {
            let script = "const it = document.querySelector(SELECTOR); it?.focus(); it !== null && document.activeElement === it";
            let is_there = self.value(&format!(
                "{{ {} }}",
                script.replace("SELECTOR", &json!(selector).to_string())
            ))?;
            ensure!(is_there == true, "it does not");
            Ok(())
        })
    }

    /// Types into the focused element.
    pub fn type_text(&mut self, text: &str) -> Result<()> {
        self.ask("Input.insertText", json!({"text": text})).map(drop)
    }

    /// Presses a key on the focused element.
    pub fn press(&mut self, key: Key) -> Result<()> {
        let (name, code, number, text) = match key {
            Key::Enter => ("Enter", "Enter", 13, "\r"),
            Key::Space => (" ", "Space", 32, " "),
        };
        for kind in ["keyDown", "keyUp"] {
            let mut event = json!({"type": kind, "key": name, "code": code, "windowsVirtualKeyCode": number});
            if kind == "keyDown" {
                event["text"] = json!(text);
            }
            self.ask("Input.dispatchKeyEvent", event)?;
        }
        Ok(())
    }

    /// Presses a button with the keyboard, once it is there and enabled.
    pub fn activate(&mut self, selector: &str) -> Result<()> {
        self.focus(selector)?;
        self.press(Key::Enter)
    }

    /// Saves a full-page screenshot, `width` pixels wide, in the `light` or `dark` color scheme.
    pub fn screenshot(&mut self, width: u32, scheme: &str, file: &Path) -> Result<()> {
        let features = json!([{"name": "prefers-color-scheme", "value": scheme}]);
        self.ask("Emulation.setEmulatedMedia", json!({"features": features}))?;
        let size = |height: u64| json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600});
        self.ask("Emulation.setDeviceMetricsOverride", size(800))?;
        let height = self.value("document.documentElement.scrollHeight")?;
        let height = height.as_u64().context("no height")?;
        self.ask("Emulation.setDeviceMetricsOverride", size(height))?;
        let taken = self.ask("Page.captureScreenshot", json!({}))?;
        let bytes = from_base64(taken["data"].as_str().context("no picture")?);
        std::fs::write(file, bytes).with_context(|| file.display().to_string())
    }
}

/// A key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Key {
    /// Presses a button.
    Enter,
    /// Chooses a radio button.
    Space,
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Skips characters outside the Base64 alphabet.
fn from_base64(text: &str) -> Vec<u8> {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let digits = text
        .bytes()
        .filter_map(|byte| DIGITS.iter().position(|digit| *digit == byte));
    let (mut bytes, mut bits, mut count) = (Vec::new(), 0_usize, 0);
    for digit in digits {
        (bits, count) = ((bits << 6 | digit) & 0xFFFF, count + 6);
        if count >= 8 {
            count -= 8;
            bytes.extend(u8::try_from(bits >> count & 0xFF));
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_is_read() {
        for (text, bytes) in [
            ("", ""),
            ("TQ==", "M"),
            ("TWE=", "Ma"),
            ("TWFu", "Man"),
            ("TWFueQ==", "Many"),
        ] {
            assert_eq!(from_base64(text), bytes.as_bytes());
        }
        assert_eq!(from_base64("/+8A"), [0xFF, 0xEF, 0]);
    }
}
