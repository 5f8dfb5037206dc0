//! Reads a replication stream, and keeps the commands that change data. It also finds the keys of such a command.

use bytes::{Bytes, BytesMut};

use crate::resp::{Limits, ProtocolError, RequestDecoder, encode_command};

/// A replicated command can be as large as the server has accepted it. The caller limits the length of the stream.
pub const LIMITS: Limits = Limits {
    max_args: i32::MAX as usize,
    max_bulk_bytes: usize::MAX / 4,
    max_inline_bytes: 64 * 1024,
    max_depth: 1,
    max_total: usize::MAX / 2,
};

const SELECT: &[u8] = b"*2\r\n$6\r\nSELECT\r\n";
/// A value can contain the bytes of `SELECT`. Each costs a pass over what follows it, so only this many are tried.
const MAX_CANDIDATES: usize = 8;

/// The database that a stream has selected at the end of `bytes`, which may begin in the middle of a command.
#[must_use]
pub fn last_database(bytes: &[u8]) -> Option<u32> {
    let starts = memchr::memmem::rfind_iter(bytes, SELECT);
    starts.take(MAX_CANDIDATES).find_map(|start| {
        let mut rest = BytesMut::from(bytes.get(start..)?);
        let mut decoder = RequestDecoder::new(LIMITS, true);
        let database = database_of(&decoder.decode(&mut rest).ok()??)?;
        // Whole commands follow a real one.
        while let Some(first) = rest.first() {
            (*first == b'*').then(|| decoder.decode(&mut rest).ok()?)??;
        }
        Some(database)
    })
}

/// The number in a `SELECT` command.
#[must_use]
pub fn database_of(words: &[Bytes]) -> Option<u32> {
    match words {
        [name, number] if name.eq_ignore_ascii_case(b"SELECT") => str::from_utf8(number).ok()?.parse().ok(),
        _ => None,
    }
}

/// Turns a stream into commands that `redis-cli --pipe` can replay. Pings and messages are dropped.
#[derive(Debug)]
pub struct Filter {
    decoder: RequestDecoder,
    /// The stream's database, if it is known.
    database: Option<u32>,
    /// The database that the output has selected.
    selected: Option<u32>,
    /// `MULTI` has been read, and is written with the first write after it.
    awaits_write: bool,
    /// The write commands so far.
    pub writes: u64,
    /// The database of the first write is known.
    pub has_database: bool,
}

impl Filter {
    /// `database` is the one that the stream has selected before its first command, if that is known.
    #[must_use]
    pub fn new(database: Option<u32>) -> Self {
        Self {
            decoder: RequestDecoder::new(LIMITS, true),
            database,
            selected: None,
            awaits_write: false,
            writes: 0,
            has_database: false,
        }
    }

    /// Whether the input has ended between two commands.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.decoder.is_idle()
    }

    /// Moves the whole commands in `input` to `output`.
    ///
    /// # Errors
    /// The input is not a replication stream.
    pub fn push(&mut self, input: &mut BytesMut, output: &mut BytesMut) -> Result<(), ProtocolError> {
        while let Some(words) = self.decoder.decode(input)? {
            let name = words.first().map(|name| name.to_ascii_uppercase());
            match name.as_deref().unwrap_or_default() {
                b"" | b"PING" | b"PUBLISH" | b"SPUBLISH" | b"REPLCONF" => {}
                b"SELECT" => self.database = database_of(&words),
                b"MULTI" => self.awaits_write = true,
                b"EXEC" if std::mem::take(&mut self.awaits_write) => {}
                b"EXEC" => encode_command(&words, output),
                _ => self.write(&words, output),
            }
        }
        Ok(())
    }

    fn write(&mut self, words: &[Bytes], output: &mut BytesMut) {
        if let Some(database) = self.database.filter(|_| self.database != self.selected) {
            encode_command(&["SELECT", &database.to_string()], output);
            self.selected = self.database;
        }
        if std::mem::take(&mut self.awaits_write) {
            encode_command(&["MULTI"], output);
        }
        encode_command(words, output);
        self.has_database |= self.writes == 0 && self.database.is_some();
        self.writes = self.writes.saturating_add(1);
    }
}

/// The keys that a replicated command changes. For an unknown command, such as a module's, that is its first argument.
#[must_use]
pub fn written_keys(words: &[Bytes]) -> Vec<&Bytes> {
    let Some((name, arguments)) = words.split_first() else {
        return Vec::new();
    };
    let count_at = |at: usize| {
        arguments
            .get(at)
            .and_then(|count| str::from_utf8(count).ok()?.parse().ok())
            .unwrap_or(0)
    };
    let is_store =
        |word: &&Bytes| word.eq_ignore_ascii_case(b"STORE") || word.eq_ignore_ascii_case(b"STOREDIST");
    let (skip, step, count) = match name.to_ascii_uppercase().as_slice() {
        b"SELECT" | b"MULTI" | b"EXEC" | b"FLUSHALL" | b"FLUSHDB" | b"SWAPDB" | b"FUNCTION" | b"SCRIPT" => {
            (0, 1, 0)
        }
        b"DEL" | b"UNLINK" => (0, 1, usize::MAX),
        b"MSET" | b"MSETNX" => (0, 2, usize::MAX),
        b"MSETEX" => (1, 2, count_at(0)),
        b"JSON.MSET" | b"TS.MADD" => (0, 3, usize::MAX),
        b"RENAME" | b"RENAMENX" | b"SMOVE" | b"LMOVE" | b"RPOPLPUSH" => (0, 1, 2),
        b"COPY" | b"BITOP" | b"XGROUP" => (1, 1, 1),
        b"EVAL" | b"EVALSHA" => (2, 1, count_at(1)),
        b"SORT" | b"GEORADIUS" | b"GEORADIUSBYMEMBER" => {
            return arguments
                .iter()
                .skip(1)
                .skip_while(|word| !is_store(word))
                .nth(1)
                .into_iter()
                .collect();
        }
        _ => (0, 1, 1),
    };
    arguments.iter().skip(skip).step_by(step).take(count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<Bytes> {
        line.split(' ').map(|word| Bytes::from(word.to_owned())).collect()
    }

    fn stream(lines: &str) -> BytesMut {
        let mut bytes = BytesMut::new();
        for line in lines.split(", ").filter(|line| !line.is_empty()) {
            encode_command(&words(line), &mut bytes);
        }
        bytes
    }

    #[test]
    fn only_writes_are_kept_however_the_stream_is_split() {
        for (first, input, expected, writes, has_database) in [
            (
                None,
                "PING, SELECT 0, PUBLISH a b, MULTI, PUBLISH c d, EXEC",
                "",
                0,
                false,
            ),
            (
                None,
                "SET a 1, SELECT 2, DEL b",
                "SET a 1, SELECT 2, DEL b",
                2,
                false,
            ),
            (
                None,
                "PING, SELECT 0, SELECT 3, SET a 1",
                "SELECT 3, SET a 1",
                1,
                true,
            ),
            (
                Some(1),
                "MULTI, INCR a, SELECT 2, INCR b, EXEC, REPLCONF GETACK *, INCR c",
                "SELECT 1, MULTI, INCR a, SELECT 2, INCR b, EXEC, INCR c",
                3,
                true,
            ),
        ] {
            let (mut filter, mut pending, mut output) =
                (Filter::new(first), BytesMut::new(), BytesMut::new());
            for byte in stream(input) {
                pending.extend_from_slice(&[byte]);
                filter.push(&mut pending, &mut output).unwrap();
            }
            assert_eq!(output, stream(expected), "{input}");
            assert_eq!(
                (filter.writes, filter.has_database, filter.is_idle()),
                (writes, has_database, true)
            );
        }
    }

    #[test]
    fn a_select_inside_a_value_does_not_name_the_database() {
        let mut bytes = stream("SET cut off, SELECT 4, SET a 1");
        encode_command(
            &[b"SET".as_slice(), b"b", &stream("SELECT 9, SET c 1")],
            &mut bytes,
        );
        assert_eq!(last_database(&bytes[5..]), Some(4));
        assert_eq!(last_database(&stream("SET a 1")), None);
    }

    #[test]
    fn the_changed_keys_are_found() {
        for (line, keys) in [
            ("set a 1", "a"),
            ("MSET a 1 b 2", "a b"),
            ("DEL a b c", "a b c"),
            ("LMOVE a b LEFT RIGHT", "a b"),
            ("XGROUP CREATE a group $", "a"),
            ("EVAL script 2 a b c", "a b"),
            ("SORT store LIMIT 0 1 STORE a", "a"),
        ] {
            assert_eq!(
                written_keys(&words(line)),
                words(keys).iter().collect::<Vec<_>>(),
                "{line}"
            );
        }
        assert!(written_keys(&words("FLUSHALL ASYNC")).is_empty());
    }
}
