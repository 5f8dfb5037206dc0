//! `sentinelctl set-aside` lists, shows, exports and deletes the writes that were copied before their server was overwritten.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _, Write as _};
use std::process::ExitCode;

use bytes::{Bytes, BytesMut};
use sentinel_proto::MasterName;
use sentinel_proto::resp::{RequestDecoder, encode_command};
use sentinel_proto::tail::{LIMITS, database_of, written_keys};

use super::events::local_time;
use super::http::{Client, url_encode};
use super::output::{failed, json, print, print_message, protect};
use super::render::bytes;
use crate::admin::set_aside::SetAside;
use crate::config::os_text;

/// Each request must end in time on a slow link too.
const REQUEST_BYTES: u64 = 4 * 1024 * 1024;

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct SetAsideArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: MasterName,
    /// What to do with one copy; this needs an admin token. Without it, the copies are listed
    #[arg(requires = "number")]
    action: Option<Action>,
    /// Number of the copy
    number: Option<u64>,
    /// Database of a tail's first writes, if the list says that it is unknown
    #[arg(long, value_name = "NUMBER", requires = "number")]
    db: Option<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Action {
    /// Print a tail's commands
    Show,
    /// Print the database and name of each key that a tail changes
    Keys,
    /// Write the copy to standard output: a tail for redis-cli --pipe, or a snapshot for redis-server
    Get,
    /// Delete the copy
    Delete,
}

/// Exits with 1 if a request fails.
pub(super) fn set_aside(client: &Client, args: &SetAsideArgs) -> ExitCode {
    let path = format!("/v1/masters/{}/set-aside", url_encode(args.master.as_str()));
    let done = match args.action.zip(args.number) {
        Some((Action::Delete, number)) => {
            let answer = client.post::<serde_json::Value>(&format!("{path}/{number}/delete"));
            return print_message(
                client,
                answer.map(|_| format!("Deleted copy {number} of {}.\n", args.master)),
            );
        }
        Some((action, number)) => Download::of(client, &path, number, args).and_then(|copy| copy.run(action)),
        None => client.get::<Vec<SetAside>>(&path).map(|all| {
            print(&if client.json {
                json(&all)
            } else {
                page(&args.master, &all)
            });
        }),
    };
    done.map_or_else(|text| failed(&text), |()| ExitCode::SUCCESS)
}

fn page(master: &MasterName, all: &[SetAside]) -> String {
    if all.is_empty() {
        return format!("No writes of {master} have been set aside.\n");
    }
    let entry = |copy: &SetAside| {
        let mut text = format!(
            "{} {}: {} {}\n",
            copy.number,
            local_time(copy.at),
            copy.server,
            copy.summary
        );
        if let ("saved", Some(kind), Some(size), Some(file)) =
            (copy.state.as_str(), &copy.kind, copy.bytes, &copy.file)
        {
            let holder = copy.sentinel_address.as_deref().unwrap_or("a former member");
            text.push_str(&format!(
                "    {kind} of {}, in set-aside/{file} on {holder}\n",
                bytes(size)
            ));
            if copy.has_database == Some(false) {
                text.push_str("    the database of its first writes is unknown: name it with --db\n");
            }
        }
        text
    };
    all.iter().map(entry).collect()
}

/// A saved copy, which is read in pieces.
struct Download<'a> {
    client: &'a Client,
    path: String,
    copy: SetAside,
    /// The database that the operator has named for a tail that names none.
    database: Option<u32>,
}

impl<'a> Download<'a> {
    fn of(client: &'a Client, path: &str, number: u64, args: &SetAsideArgs) -> Result<Self, String> {
        let (all, path) = (client.get::<Vec<SetAside>>(path)?, format!("{path}/{number}"));
        // The sentinel explains a missing token or copy.
        client.get_bytes(&format!("{path}?limit=1"))?;
        let copy = all.into_iter().find(|copy| copy.number == number);
        let copy = copy.ok_or_else(|| format!("copy {number} has just been made: try again"))?;
        if args.db.is_some() && copy.has_database != Some(false) {
            return Err(format!(
                "copy {number} names its databases itself: leave out --db"
            ));
        }
        Ok(Self {
            client,
            path,
            copy,
            database: args.db,
        })
    }

    fn run(&self, action: Action) -> Result<(), String> {
        let number = self.copy.number;
        protect()?;
        match action {
            Action::Get if io::stdout().is_terminal() => {
                Err("a copy is binary: redirect the output to a file, or use 'show'".to_owned())
            }
            Action::Get if self.copy.has_database == Some(false) && self.database.is_none() => Err(format!(
                "the database of the first writes in copy {number} is unknown: look at them with 'show', and name it with --db"
            )),
            Action::Get => self.each_piece(write_out),
            _ if self.copy.writes.is_none() => Err(format!(
                "copy {number} is a snapshot, which has no commands: save it with 'get', and start a redis-server on that file"
            )),
            Action::Keys => self.print_keys(),
            _ => self.print_commands(),
        }
    }

    fn each_piece(&self, mut take: impl FnMut(&[u8]) -> Result<(), String>) -> Result<(), String> {
        if let Some(database) = self.database {
            let mut select = BytesMut::new();
            encode_command(&["SELECT", &database.to_string()], &mut select);
            take(&select)?;
        }
        let mut offset = 0;
        while Some(offset) < self.copy.bytes {
            let piece = self
                .client
                .get_bytes(&format!("{}?offset={offset}&limit={REQUEST_BYTES}", self.path));
            take(&piece.map_err(|why| format!("the output is incomplete: {why}"))?)?;
            offset = offset.saturating_add(REQUEST_BYTES);
        }
        Ok(())
    }

    /// Passes on the whole commands of each piece.
    fn each_batch(&self, mut take: impl FnMut(Vec<Vec<Bytes>>) -> Result<(), String>) -> Result<(), String> {
        let (mut decoder, mut input) = (RequestDecoder::new(LIMITS, true), BytesMut::new());
        self.each_piece(|piece| {
            input.extend_from_slice(piece);
            let commands: Result<_, _> =
                std::iter::from_fn(|| decoder.decode(&mut input).transpose()).collect();
            take(commands.map_err(|error| format!("the copy is damaged: {error}"))?)
        })
    }

    /// With `--json`, each line is an array.
    fn print_commands(&self) -> Result<(), String> {
        let line = |words: &Vec<Bytes>| match self.client.json {
            true => {
                serde_json::json!(Vec::from_iter(words.iter().map(|word| escaped(word)))).to_string() + "\n"
            }
            false => Vec::from_iter(words.iter().map(|word| quoted(word))).join(" ") + "\n",
        };
        self.each_batch(|commands| write_out(commands.iter().map(line).collect::<String>().as_bytes()))
    }

    fn print_keys(&self) -> Result<(), String> {
        let (mut database, mut keys) = (None, BTreeSet::new());
        self.each_batch(|commands| {
            for words in &commands {
                database = database_of(words).or(database);
                keys.extend(
                    written_keys(words)
                        .into_iter()
                        .map(|key| (database, key.to_vec())),
                );
            }
            Ok(())
        })?;
        let line = |(database, key): &(Option<u32>, Vec<u8>)| match (self.client.json, database) {
            (true, _) => serde_json::json!({"db": database, "key": escaped(key)}).to_string() + "\n",
            (false, Some(database)) => format!("{database} {}\n", quoted(key)),
            (false, None) => format!("? {}\n", quoted(key)),
        };
        write_out(keys.iter().map(line).collect::<String>().as_bytes())
    }
}

fn write_out(bytes: &[u8]) -> Result<(), String> {
    let mut out = io::stdout().lock();
    let written = out.write_all(bytes).and_then(|()| out.flush());
    written.map_err(|error| format!("the output is incomplete: {}", os_text(&error)))
}

/// Printable ASCII, with the escapes that `redis-cli` reads between double quotes.
fn escaped(word: &[u8]) -> String {
    word.escape_ascii().to_string()
}

fn quoted(word: &[u8]) -> String {
    match escaped(word) {
        text if text.len() == word.len() && !text.is_empty() && !text.contains(' ') => text,
        text => format!("\"{text}\""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_inert_in_a_terminal_and_reads_back_the_same() {
        assert_eq!(quoted(b"job:1"), "job:1");
        for word in [
            b"".as_slice(),
            b"a b",
            b"\x1b[2J\xff\r\n",
            b"\"'\\",
            "\u{202e}\u{9b}".as_bytes(),
        ] {
            let text = quoted(word);
            assert!(text.bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{text}");
            assert_eq!(
                sentinel_proto::resp::split_words(text.as_bytes()).unwrap(),
                [word]
            );
        }
    }
}
