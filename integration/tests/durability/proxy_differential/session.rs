//! Draws a client's session from a seed. Its keys and scripts are its own, so its replies do not depend on other sessions.
//! All chances are out of 10,000.

use std::time::Duration;

use integration::harness::resp::encode;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use simulator::rng::Rng;

/// Requests that are sent together, after which all their replies are read.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) requests: Vec<Vec<u8>>,
    /// The pause before the batch, and where its bytes are cut in two.
    pub(super) pause: Duration,
    pub(super) cut: usize,
    /// A list that gets two jobs from another client while the batch waits.
    pub(super) feed_list: Option<String>,
}

#[derive(Debug)]
pub(super) struct Session {
    pub(super) seed: u64,
    pub(super) batches: Vec<Batch>,
    /// A script that is loaded without the proxy.
    pub(super) preloaded_script: Option<String>,
}

// In these tables, `; ` separates requests, `@` is the session's key prefix, and `_` a space within a word.
#[rustfmt::skip]
const DATA: &[&str] = &[
    "INCR @n", "INCRBY @n 7", "GET @n", "APPEND @s x", "GET @s", "RPUSH @l a b", "LRANGE @l 0 -1", "ZADD @z 1.5 m", "ZSCORE @z m",
    "HINCRBY @h f 2", "HGETALL @h", "XADD @x 1-1 f v", "PING", "HSCAN @h 0", "ACL WHOAMI", "CLIENT INFO", "CLIENT GETNAME",
    "RPUSH @l 1 2 3 4 5 6 7 8 9 10 11", "INCRBY @n x", "HGET @l f", "GET", "NOSUCH x", "FCALL add 1 @n", "FCALL fail 1 @n", "FCALL none 0",
];
#[rustfmt::skip]
const SETTINGS: &[&str] = &[
    "AUTH app secret", "AUTH app wrong", "AUTH default x", "AUTH x", "AUTH", "HELLO", "HELLO 2", "HELLO 3", "HELLO 3", "HELLO 4",
    "HELLO 3 AUTH app secret", "HELLO 2 AUTH app secret SETNAME one", "HELLO 3 SETNAME two", "SELECT 1", "SELECT 0", "SELECT 99", "SELECT x",
    "CLIENT SETNAME three", "CLIENT SETNAME a_b", "CLIENT SETINFO LIB-NAME lib", "CLIENT SETINFO LIB-VER 1", "CLIENT SETINFO LIB-VER a_b",
    "CLIENT NO-EVICT on", "CLIENT NO-EVICT off", "CLIENT NO-EVICT x", "CLIENT NO-TOUCH on", "CLIENT CAPA redirect", "CLIENT NOSUCH on",
    "READONLY", "READWRITE", "RESET", "RESET", "DISCARD; CLIENT ID", "EXEC", "UNWATCH",
];
#[rustfmt::skip]
const SCRIPTS: &[&str] = &[
    "EVAL BODY 1 @n", "EVAL BODY 1 @n", "EVAL BODY 1 @n fail", "EVAL BODY 1 @n fail", "EVAL BODY x", "EVAL BODY", "EVALSHA SHA 1 @n",
    "EVALSHA SHA 1 @n", "EVALSHA SHA 1 @n fail", "EVALSHA short 0", "SCRIPT LOAD BODY", "SCRIPT LOAD BODY x", "SCRIPT EXISTS SHA",
    "EVAL return_( 0", "EVAL #!lua_flags=nosuch\nreturn_1 0", "EVAL error('a\\n-b') 0",
];
#[rustfmt::skip]
const BLOCKING: &[&str] = &[
    "BLPOP @l 0.4", "BRPOP @none @l 0.4", "BLMOVE @l @m LEFT RIGHT 0.4", "BZPOPMIN @z 0.4", "BLMPOP 0.4 1 @l LEFT", "BLPOP @l -1", "BLPOP @l x",
    "BLPOP @h 0.2", "XREAD BLOCK 300 STREAMS @x 0", "XREAD BLOCK 100 STREAMS @x $", "XREADGROUP GROUP g c BLOCK 100 STREAMS @x >",
];
/// Most of these keep a connection from moving, so they are drawn less often.
#[rustfmt::skip]
const RARE: &[&str] = &[
    "HELLO 2 AUTH app secret SETNAME my_app", "HELLO 3 SETNAME four AUTH app wrong", "HELLO 3 AUTH app secret NOSUCH", "AUTH limited secret",
    "AUTH limited secret", "MULTI; SELECT 1; EXEC", "MULTI; HELLO 3; DISCARD", "MULTI; DISCARD x", "MULTI x", "RESET x", "WATCH", "HSCAN @h 5",
    "DISCARD; WAIT 0 1", "DISCARD; CLIENT TRACKING on OPTIN", "DISCARD; SUBSCRIBE @c; RESET", "MULTI; SCRIPT FLUSH; DISCARD",
];
/// Requests after which Redis closes the connection: protocol errors and `QUIT`.
const ENDINGS: &[&[u8]] = &[
    b"*3000000000\r\n",
    b"*1\r\n:1\r\n",
    b"*2\r\n$3\r\nGET\r\n$-5\r\n",
    b"GET \"a\r\n",
    b"QUIT\r\n",
];

pub(super) fn sha1(body: &str) -> String {
    digest(&SHA1_FOR_LEGACY_USE_ONLY, body.as_bytes())
        .as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// A Lua script that is unique to `seed` and `number`. Given an argument, the script fails after its write.
fn script(seed: u64, number: u64) -> String {
    format!(
        "local n = redis.call('INCR', KEYS[1]) if ARGV[1] then error('failed') end return n -- {seed} {number}"
    )
}

impl Session {
    pub(super) fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let mut session = Self {
            seed,
            batches: Vec::new(),
            preloaded_script: rng.chance(1_000).then(|| script(seed, 0)),
        };
        for _ in 0..rng.range(10, 30) {
            if rng.chance(1_000) {
                session.add(&mut rng, "BLPOP @jobs 0", true);
                continue;
            }
            for line in step(&mut rng) {
                session.add(&mut rng, line, false);
            }
        }
        session.add(&mut rng, "DISCARD; CLIENT INFO; ACL WHOAMI", false);
        if rng.chance(1_000) {
            let ending = rng.pick(ENDINGS).to_vec();
            session.push(&mut rng, ending, false);
            // Redis 8 itself does not answer a malformed request that arrives in pieces.
            session.batches.last_mut().unwrap().cut = 0;
        }
        session
    }

    /// Valkey 9.1 itself does not answer a request that arrives in pieces behind a blocked one.
    pub(super) fn cut_only_first_requests(&mut self) {
        for batch in self.batches.iter_mut().filter(|batch| batch.requests.len() > 1) {
            if batch.cut > batch.requests[0].len() {
                batch.cut = 0;
            }
        }
    }

    /// Appends the requests of a table entry. With `is_fed`, each gets its own batch with a `feed_list`, which unblocks it.
    fn add(&mut self, rng: &mut Rng, lines: &str, is_fed: bool) {
        let body = script(self.seed, u64::from(rng.chance(2_000)));
        for line in lines.split("; ") {
            let word = |word: &str| match word {
                "BODY" => body.clone(),
                "SHA" => sha1(&body),
                _ => word.replace('_', " ").replace('@', &format!("{}:", self.seed)),
            };
            let words: Vec<String> = line.split(' ').map(word).collect();
            let is_inline = rng.chance(500) && !words.concat().contains([' ', '\'']);
            let request = match is_inline {
                true => format!("{}\r\n", words.join(" ")).into_bytes(),
                false => encode(&words.iter().map(String::as_str).collect::<Vec<_>>()),
            };
            self.push(rng, request, is_fed);
        }
    }

    fn push(&mut self, rng: &mut Rng, request: Vec<u8>, is_fed: bool) {
        // Redis 8 itself does not answer a failed login that is pipelined behind another request.
        let may_follow = !is_fed && !String::from_utf8_lossy(&request).contains("wrong");
        match self.batches.last_mut() {
            Some(last) if may_follow && last.feed_list.is_none() && rng.chance(4_000) => {
                last.requests.push(request)
            }
            _ => self.batches.push(Batch {
                cut: if rng.chance(2_000) {
                    rng.range(1, 40) as usize
                } else {
                    0
                },
                requests: vec![request],
                pause: Duration::from_millis(rng.range(0, 400)),
                feed_list: is_fed.then(|| format!("{}:jobs", self.seed)),
            }),
        }
    }
}

fn step(rng: &mut Rng) -> Vec<&'static str> {
    let command = |rng: &mut Rng| {
        let table = rng.pick(&[DATA, DATA, SCRIPTS, SCRIPTS, BLOCKING]);
        rng.pick(table)
    };
    match rng.range(0, 100) {
        0..2 => vec![rng.pick(RARE)],
        2..30 => vec![rng.pick(SETTINGS)],
        30..42 => {
            let begin = rng.pick(&[
                "MULTI",
                "MULTI",
                "WATCH @n; MULTI",
                "WATCH @n; INCR @n; MULTI",
                "MULTI; MULTI",
            ]);
            let end = rng.pick(&["EXEC", "EXEC", "EXEC", "EXEC", "DISCARD", "RESET", "EXEC x"]);
            vec![begin, command(rng), command(rng), end]
        }
        _ => vec![command(rng)],
    }
}
