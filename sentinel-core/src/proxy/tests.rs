//! Tests the proxy's `Connection` against scripted replies, and against a model server that decodes and encodes whole frames.

use bytes::BytesMut;
use proptest::prelude::*;
use sentinel_proto::resp::{self, Frame, Limits, Protocol, RequestDecoder};

use super::*;
use crate::time::MonoTime;

fn request(line: &str) -> Vec<u8> {
    let mut out = BytesMut::new();
    resp::encode_command(&line.split(' ').collect::<Vec<_>>(), &mut out);
    out.to_vec()
}

/// Replies name the command and the database, in values that look like other replies.
struct Model {
    decoder: RequestDecoder,
    input: BytesMut,
    output: BytesMut,
    database: String,
    queued: Option<Vec<String>>,
    blocked: Option<String>,
    ran: Vec<String>,
}

impl Model {
    fn new() -> Self {
        Self {
            decoder: RequestDecoder::new(Limits::REPLY, true),
            input: BytesMut::new(),
            output: BytesMut::new(),
            database: "0".to_owned(),
            queued: None,
            blocked: None,
            ran: Vec::new(),
        }
    }

    fn execute(&mut self, tag: &str) -> Frame {
        self.ran.push(format!("{tag} in {}", self.database));
        let text = Frame::bulk(format!("-UNBLOCKED\r\n*2\r\n{tag} in {}", self.database));
        match tag.len() % 4 {
            0 => text,
            1 => Frame::Array(vec![Frame::Array(vec![]), Frame::NullArray, text]),
            2 => Frame::Map(vec![(
                text,
                Frame::Set(vec![Frame::Boolean(true), Frame::NullBulk]),
            )]),
            _ => Frame::Error(format!("ERR {tag}").into()),
        }
    }

    fn reply(&mut self, frame: &Frame) {
        resp::encode(frame, Protocol::Resp3, &mut self.output);
    }

    fn run(&mut self) {
        while self.blocked.is_none()
            && let Some(words) = self.decoder.decode(&mut self.input).unwrap()
        {
            let words: Vec<_> = words
                .iter()
                .map(|word| String::from_utf8_lossy(word).into_owned())
                .collect();
            let reply = match (words[0].to_uppercase().as_str(), &mut self.queued) {
                ("EXEC", queued) => {
                    let tags = queued.take().unwrap();
                    Frame::Array(tags.iter().map(|tag| self.execute(tag)).collect())
                }
                (_, Some(queued)) => {
                    queued.push(words[1].clone());
                    Frame::simple("QUEUED")
                }
                ("MULTI", queued) => queued.replace(Vec::new()).map_or(Frame::OK, |_| unreachable!()),
                ("CLIENT", _) => Frame::Integer(7),
                ("SELECT", _) => {
                    self.database = words[1].clone();
                    Frame::OK
                }
                ("BLPOP", _) => return self.blocked = Some(words[1].clone()),
                _ => self.execute(&words[1]),
            };
            self.reply(&reply);
        }
    }

    fn release(&mut self) {
        if let Some(tag) = self.blocked.take() {
            let reply = self.execute(&tag);
            self.reply(&reply);
        }
        self.run();
    }

    /// A command with a tag of even length stands for one that is paused, which Redis 7.0 runs all the same.
    fn unblock(&mut self) -> bool {
        let was_blocked = self.blocked.is_some();
        self.blocked.take_if(|tag| tag.len() % 2 == 1);
        if was_blocked {
            self.reply(&Frame::Error(
                "UNBLOCKED client unblocked via CLIENT UNBLOCK".into(),
            ));
        }
        was_blocked
    }
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Send(usize),
    Run,
    Release,
    Receive(usize),
    Hold(bool),
    /// Advances `CLIENT UNBLOCK` by one of its three stages: it is sent, it runs, and its reply arrives.
    Unblock,
    Move,
}

struct Run {
    connection: Connection,
    memory: Memory,
    server: Model,
    unsent: Vec<u8>,
    received: Vec<u8>,
    is_held: bool,
    /// `Some(None)` once `CLIENT UNBLOCK` is sent, and `Some(Some(was_blocked))` once the server has run it.
    unblock: Option<Option<bool>>,
    config_epoch: u64,
}

impl Run {
    fn new(requests: &[u8]) -> Self {
        Self {
            connection: Connection::default(),
            memory: Memory::default(),
            server: Model::new(),
            unsent: requests.to_vec(),
            received: Vec::new(),
            is_held: false,
            unblock: None,
            config_epoch: 0,
        }
    }

    fn step(&mut self, step: Step) {
        let (now, mut out) = (MonoTime(0), Vec::new());
        match step {
            Step::Send(most) => {
                let offered = most.min(self.unsent.len());
                let mut input = &self.unsent[..offered];
                self.connection
                    .client_sent(&mut input, self.is_held, now, &self.memory, &mut out);
                self.unsent.drain(..offered - input.len());
            }
            Step::Run => self.server.run(),
            Step::Release => self.server.release(),
            Step::Receive(most) => {
                let chunk = self.server.output.split_to(most.min(self.server.output.len()));
                self.connection
                    .server_sent(&chunk, now, &mut self.memory, &mut self.received)
                    .unwrap();
            }
            Step::Hold(is_held) => self.is_held = is_held,
            Step::Unblock => match self.unblock.take() {
                None if self.is_held => self.unblock = self.connection.to_unblock().map(|_| None),
                None => {}
                Some(None) => self.unblock = Some(Some(self.server.unblock())),
                Some(answer) => self.connection.unblocked(answer),
            },
            Step::Move if self.connection.obstacle(&self.memory, true).is_none() => {
                // Whatever the old server has received may still run there.
                self.server.release();
                let ran = std::mem::take(&mut self.server.ran);
                (self.server, self.unblock) = (Model { ran, ..Model::new() }, None);
                self.config_epoch += 1;
                self.connection.attach(self.config_epoch, false, &mut out);
            }
            Step::Move => {}
        }
        self.server.input.extend_from_slice(&out);
    }

    /// Lets everything finish, and compares the result with that of a direct connection.
    fn finish(mut self, requests: &[u8]) {
        let mut direct = Model::new();
        direct.input.extend_from_slice(requests);
        for _ in 0..40 {
            direct.release();
            for step in [
                Step::Hold(false),
                Step::Send(usize::MAX),
                Step::Release,
                Step::Receive(usize::MAX),
                Step::Unblock,
            ] {
                self.step(step);
            }
        }
        assert_eq!(self.server.ran, direct.ran);
        assert_eq!(
            String::from_utf8_lossy(&self.received),
            String::from_utf8_lossy(&direct.output)
        );
        assert_eq!(self.connection.obstacle(&self.memory, true), None);
    }
}

fn requests() -> impl Strategy<Value = Vec<u8>> {
    let one = (0..9u8, "[a-z]{1,4}").prop_map(|(kind, tag)| match kind {
        0 => format!("  get {tag}\r\n").into_bytes(),
        1 => b"*0\r\n\r\n*-1\r\n".to_vec(),
        2 => request(&format!("select {}", tag.len())),
        3 | 4 => request(&format!("BLPOP {tag} 5")),
        5 => ["MULTI", &format!("BLPOP {tag} 1"), "EXEC"].map(request).concat(),
        6 => request(&format!("A.COMMAND.WITH.A.LONG.NAME {tag}")),
        _ => request(&format!("SET {tag} \r\n*1\r\n$5\r\nMULTI\r\n")),
    });
    proptest::collection::vec(one, 1..8).prop_map(|requests| requests.concat())
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let size = || prop_oneof![1..4usize, 20..60usize];
    let step = prop_oneof![
        3 => size().prop_map(Step::Send),
        3 => Just(Step::Run),
        1 => Just(Step::Release),
        4 => size().prop_map(Step::Receive),
        2 => any::<bool>().prop_map(Step::Hold),
        4 => Just(Step::Unblock),
        2 => Just(Step::Move),
    ];
    proptest::collection::vec(step, 0..200)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn holds_and_moves_change_nothing_for_the_client(requests in requests(), steps in steps()) {
        let mut run = Run::new(&requests);
        steps.into_iter().for_each(|step| run.step(step));
        run.finish(&requests);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn both_streams_may_be_split_at_any_byte(requests in requests()) {
        for at in 0..400 {
            // Cut once, with a move at the cut if that is allowed, and into pieces of every size.
            let once = [Step::Send(at), Step::Release, Step::Receive(usize::MAX), Step::Move];
            let replies = [Step::Send(usize::MAX), Step::Release, Step::Receive(at), Step::Move];
            let pieces = [Step::Send(at), Step::Release, Step::Receive(at), Step::Move].repeat(400 / at.max(1));
            for steps in [&once[..], &replies, &pieces] {
                let mut run = Run::new(&requests);
                steps.iter().for_each(|step| run.step(*step));
                run.finish(&requests);
            }
        }
    }
}

/// A connection with scripted replies.
#[derive(Default)]
struct Scripted {
    connection: Connection,
    memory: Memory,
    now: u64,
}

impl Scripted {
    /// Returns what is forwarded.
    fn send(&mut self, mut bytes: &[u8]) -> String {
        let mut out = Vec::new();
        self.connection
            .client_sent(&mut bytes, false, MonoTime(self.now), &self.memory, &mut out);
        words(&out)
    }

    fn receive(&mut self, reply: &str) -> Result<(String, bool), Reason> {
        let mut out = Vec::new();
        let needs_barrier =
            self.connection
                .server_sent(reply.as_bytes(), MonoTime(self.now), &mut self.memory, &mut out)?;
        Ok((String::from_utf8(out).unwrap(), needs_barrier))
    }

    /// Each line is a request, `=>` and a one-line reply.
    fn after(dialogue: &str) -> Self {
        let mut scripted = Self::default();
        for (line, reply) in dialogue
            .split(", ")
            .map(|line| line.split_once(" => ").unwrap_or((line, "+OK")))
        {
            scripted.send(&request(line));
            scripted.receive(&format!("{reply}\r\n")).unwrap();
        }
        scripted
    }

    /// For a server that has only the scripts which the proxy loads.
    fn obstacle(&self) -> Option<Reason> {
        let has_scripts = self.connection.unloadable_scripts(&self.memory).is_empty();
        self.connection.obstacle(&self.memory, has_scripts)
    }

    fn moved(&mut self) -> String {
        let mut out = Vec::new();
        self.connection.attach(1, false, &mut out);
        words(&out)
    }
}

fn words(requests: &[u8]) -> String {
    let text = String::from_utf8_lossy(requests);
    text.lines()
        .filter(|line| !line.starts_with(['*', '$']))
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn stateful_commands_keep_a_connection_from_moving() {
    use Reason::*;
    for (dialogue, obstacle) in [
        ("MULTI", Some(Transaction)),
        ("WATCH k, EXEC => -ERR EXEC without MULTI", Some(Transaction)),
        ("WATCH k, MULTI, EXEC => -EXECABORT", None),
        ("WATCH k, UNWATCH", None),
        ("MULTI, DISCARD => -NOPERM", Some(Transaction)),
        ("MULTI, RESET", None),
        ("HELLO 2 AUTH a x SETNAME n => -ERR", Some(Unsupported)),
        ("HELLO 2 AUTH a x BOGUS => -ERR", Some(Unsupported)),
        ("HELLO 3 => -NOAUTH, AUTH a x => -WRONGPASS", None),
        ("GET k => -ERR a\n-b", None),
        ("MULTI, SELECT 1 => +QUEUED, EXEC", Some(Unsupported)),
        ("SUBSCRIBE news", Some(Subscriber)),
        ("CLIENT TRACKING ON", Some(Tracking)),
        ("CLIENT TRACKING ON => -ERR", None),
        ("CLIENT MAINT_NOTIFICATIONS ON", Some(Unsupported)),
        ("CLIENT MAINT_NOTIFICATIONS ON => -ERR unknown subcommand", None),
        ("CLIENT REPLY ON", Some(Unsupported)),
        ("SCRIPT DEBUG YES", Some(Unsupported)),
        ("MONITOR", Some(Unsupported)),
        ("WAIT 1 0", Some(Wait)),
        ("SCAN 0, HSCAN k 0 COUNT 5", None),
        ("ZSCAN k 17", None),
        ("HIMPORT PREPARE fields a b", Some(Unsupported)),
        ("HIMPORT PREPARE fields a b => -ERR unknown command", None),
        ("JSON.GET k, GEORADIUSBYMEMBER_RO k m 1 km", None),
        ("PING => >1\r\n+invalidate\r\n+PONG", Some(Tracking)),
        ("PING => |1\r\n+key\r\n+value\r\n+PONG", None),
    ] {
        assert_eq!(Scripted::after(dialogue).obstacle(), obstacle, "{dialogue}");
    }
}

#[test]
fn the_target_of_a_redirect_does_not_move() {
    let memory = Scripted::after("CLIENT TRACKING ON REDIRECT 5").memory;
    for (dialogue, is_target) in [
        ("CLIENT ID => :5", true),
        ("HELLO 3 => %1\r\n$2\r\nid\r\n:5", true),
        ("CLIENT ID => :6", false),
    ] {
        assert_eq!(
            Scripted::after(dialogue)
                .connection
                .obstacle(&memory, true)
                .is_some(),
            is_target
        );
    }
}

#[test]
fn only_successful_settings_are_restored_and_the_login_comes_first() {
    let mut scripted = Scripted::after(
        "HELLO 2 AUTH a x SETNAME n, SELECT 3, SELECT 99 => -ERR, HELLO 3, AUTH b y, AUTH c z => -WRONGPASS",
    );
    assert_eq!(scripted.moved(), "AUTH b y HELLO 2 SETNAME n HELLO 3 SELECT 3");
    assert_eq!(scripted.send(&request("PING")), "");
    assert_eq!(
        scripted.receive("+OK\r\n*0\r\n%0\r\n"),
        Ok((String::new(), false))
    );
    assert_eq!(scripted.receive("-NOPERM\r\n"), Err(Reason::Restore));
    assert_eq!(Scripted::after("SELECT 3, RESET").moved(), "");
}

#[test]
fn a_login_after_reset_is_restored_once_the_reset_is_answered() {
    let mut scripted = Scripted::after("CLIENT NO-EVICT on, RESET, SELECT 1, AUTH a x");
    assert_eq!(scripted.moved(), "CLIENT NO-EVICT on RESET");
    for (replies, sent) in [
        ("+OK\r\n", ""),
        ("+RESET\r\n", "AUTH a x SELECT 1"),
        ("+OK\r\n+OK\r\n", "PING"),
    ] {
        assert_eq!(scripted.receive(replies), Ok((String::new(), false)));
        assert_eq!(scripted.send(&request("PING")), sent);
    }
}

#[test]
fn wait_closes_a_connection_that_has_moved() {
    let mut scripted = Scripted::after("SET k v");
    scripted.moved();
    assert_eq!(
        scripted.send(&[request("WAIT 1 0"), request("INCR n")].concat()),
        "WAIT 1 0"
    );
    assert_eq!(scripted.receive(":1\r\n"), Err(Reason::Wait));
}

#[test]
fn a_hold_does_not_wait_for_an_unfamiliar_command() {
    for (line, is_awaited) in [("GET k", true), ("BWAIT k 0", false)] {
        let mut scripted = Scripted::default();
        scripted.send(&request(line));
        assert_eq!(scripted.connection.is_draining(), is_awaited, "{line}");
    }
}

#[test]
fn an_interrupted_command_gets_the_rest_of_its_timeout() {
    for (line, after_ms, again) in [
        ("BLPOP a b 4", 1_500, "BLPOP a b 2.5005"),
        ("BLMPOP 0.5 1 a LEFT", 900, "BLMPOP 0.0015 1 a LEFT"),
        ("BRPOP a 0", 900, "BRPOP a 0"),
        (
            "BLMOVEM a b LEFT LEFT 4 COUNT 2",
            900,
            "BLMOVEM a b LEFT LEFT 4 COUNT 2",
        ),
        (
            "XREADGROUP GROUP block streams BLOCK 1000 STREAMS s >",
            400,
            "XREADGROUP GROUP block streams BLOCK 600 STREAMS s >",
        ),
    ] {
        let mut scripted = Scripted::default();
        assert_eq!(scripted.send(&request(line)), format!("CLIENT ID {line}"));
        assert_eq!(scripted.receive(":9\r\n"), Ok((String::new(), false)));
        assert_eq!(scripted.connection.to_unblock(), Some(9));
        scripted.connection.unblocked(Some(true));
        assert_eq!(scripted.receive("-UNBLOCKED\r\n"), Ok((String::new(), false)));
        assert_eq!(scripted.obstacle(), Some(Reason::Blocked));
        assert_eq!(scripted.send(b""), "CLIENT ID");
        assert_eq!(scripted.receive(":9\r\n"), Ok((String::new(), false)));
        assert_eq!(scripted.obstacle(), None);
        scripted.now = after_ms;
        scripted.moved();
        assert_eq!(scripted.send(b""), format!("CLIENT ID {again}"));
    }
}

#[test]
fn some_blocked_commands_are_not_interrupted() {
    for lines in [
        &["XREAD BLOCK 0 STREAMS s $"][..],
        &["BLPOP a 0", "PING"],
        &["WATCH k", "BLPOP a 0"],
    ] {
        let mut scripted = Scripted::default();
        scripted.send(&lines.iter().flat_map(|line| request(line)).collect::<Vec<_>>());
        scripted
            .receive(if lines[0] == "WATCH k" {
                "+OK\r\n:9\r\n"
            } else {
                ":9\r\n"
            })
            .unwrap();
        assert!(
            scripted.connection.to_unblock().is_none() && scripted.obstacle().is_some(),
            "{lines:?}"
        );
    }
    // The error from another client's CLIENT UNBLOCK is forwarded.
    let mut scripted = Scripted::default();
    scripted.send(&request("BLPOP a 0"));
    assert_eq!(
        scripted.receive(":9\r\n-UNBLOCKED\r\n").unwrap().0,
        "-UNBLOCKED\r\n"
    );
}

#[test]
fn accepted_scripts_are_remembered_up_to_a_limit() {
    let scripted = Scripted::after("EVAL a 0, SCRIPT FLUSH, EVAL b 1 k, SCRIPT LOAD c, EVAL d 0 => -NOAUTH");
    assert!(scripted.memory.scripts().eq([b"b", b"c"]));
    assert_eq!(
        scripted.connection.obstacle(&scripted.memory, false),
        Some(Reason::Scripts)
    );
    let many: Vec<_> = (0..1_001).map(|number| format!("EVAL {number} 0")).collect();
    for (dialogue, count) in [
        (many.join(", "), 1_000),
        (format!("EVAL {} 0", "x".repeat(2 << 20)), 0),
    ] {
        let scripted = Scripted::after(&dialogue);
        assert_eq!(
            (scripted.memory.scripts().count(), scripted.obstacle()),
            (count, Some(Reason::Scripts))
        );
    }
}

#[test]
fn only_logins_and_a_busy_server_need_no_barrier() {
    for (line, reply, needs_barrier) in [
        ("AUTH secret", "+OK", false),
        ("GET k", "-BUSY Redis is busy running a script.", false),
        ("RESTORE k 0 v", "-BUSYKEY Target key name already exists.", true),
        ("GET k", "_", true),
    ] {
        let mut scripted = Scripted::default();
        scripted.send(&request(line));
        assert_eq!(
            scripted.receive(&format!("{reply}\r\n")).unwrap().1,
            needs_barrier,
            "{line}"
        );
    }
}

#[test]
fn input_that_cannot_be_tracked_is_copied() {
    let endless = [request("MULTI"), request("EXEC")].concat().repeat(50_000);
    for bytes in [
        &b"SET k \"a b\"\r\n"[..],
        b"*1\r\n:1\r\n",
        b"*01\r\n",
        b"*1\r\n$-1\r\n",
        &[b'x'; 70_000],
        &endless,
    ] {
        let (mut connection, mut out) = (Connection::default(), Vec::new());
        for mut chunk in bytes.chunks(7) {
            connection.client_sent(&mut chunk, false, MonoTime(0), &Memory::default(), &mut out);
        }
        assert!(out == bytes && !connection.is_counting());
    }
}

/// What the client receives if the replies arrive in pieces of this size.
fn scanned(requests: &str, replies: &str, size: usize) -> String {
    let mut scripted = Scripted::default();
    requests
        .split(", ")
        .for_each(|line| drop(scripted.send(&request(line))));
    let pieces = replies
        .as_bytes()
        .chunks(size)
        .map(|piece| std::str::from_utf8(piece).unwrap());
    pieces.map(|piece| scripted.receive(piece).unwrap().0).collect()
}

#[test]
fn cursors_are_tagged_in_pipelines_and_transactions() {
    let page = |cursor: &str| {
        format!(
            "*2\r\n${}\r\n{cursor}\r\n*1\r\n$20\r\n*2\r\n$2\r\n17\r\n12345678\r\n",
            cursor.len()
        )
    };
    let queued = "+OK\r\n-ERR nested\r\n+QUEUED\r\n+QUEUED\r\n";
    for (requests, replies) in [
        ("SCAN 0, SSCAN k 0, GET k, SCAN 0", "TAGGED TAGGED PLAIN LAST"),
        ("SCAN 0, SCAN 0", "-ERR\r\n >1\r\n+push\r\n TAGGED"),
        (
            "MULTI, MULTI, GET k, HSCAN k 0, EXEC, GET k",
            "QUEUED *2\r\n PLAIN TAGGED PLAIN",
        ),
        ("MULTI, MULTI, GET k, HSCAN k 0, EXEC", "QUEUED *-1\r\n"),
    ] {
        let with = |cursor: &str| -> String {
            let reply = |word: &str| match word {
                "TAGGED" => page(cursor),
                "PLAIN" => page("17"),
                "LAST" => page("0"),
                "QUEUED" => queued.to_owned(),
                other => other.to_owned(),
            };
            replies.split(' ').map(reply).collect()
        };
        for size in [1, 7, 1_000] {
            assert_eq!(
                scanned(requests, &with("17"), size),
                with("8589934609"),
                "{requests}"
            );
        }
    }
}

#[test]
fn only_this_servers_cursor_continues_a_scan() {
    for (cursor, sent) in [
        ("8589934609", "17"),
        ("17179869201", "0"),
        ("17", "0"),
        ("0", "0"),
        ("x", "x"),
    ] {
        let line = format!("HSCAN key {cursor} COUNT 5");
        for bytes in [request(&line), format!("{line}\r\n").into_bytes()] {
            let (mut connection, mut out) = (Connection::default(), Vec::new());
            for mut chunk in bytes.chunks(3) {
                connection.client_sent(&mut chunk, false, MonoTime(0), &Memory::default(), &mut out);
            }
            assert_eq!(out, request(&format!("HSCAN key {sent} COUNT 5")));
        }
    }
}

#[test]
fn a_login_is_not_pipelined_behind_a_hidden_request() {
    let mut scripted = Scripted::after("EVAL a 0 => -ERR");
    let sent = scripted.send(&request("AUTH user wrong"));
    assert!(sent.starts_with("SCRIPT EXISTS") && !sent.contains("AUTH"));
}

#[test]
fn the_server_is_asked_whether_it_has_cached_a_failed_script() {
    for (answer, count, obstacle) in [
        ("*1\r\n:1\r\n", 1, None),
        ("*1\r\n:0\r\n", 0, None),
        ("-NOPERM\r\n", 0, Some(Reason::Scripts)),
    ] {
        let mut scripted = Scripted::after("EVAL a 0 => -ERR");
        assert_eq!(
            scripted.send(b""),
            "SCRIPT EXISTS 86f7e437faa5a7fce15d1ddcb9eaeaea377667b8"
        );
        assert_eq!(scripted.receive(answer), Ok((String::new(), false)));
        assert_eq!(
            (scripted.memory.scripts().count(), scripted.obstacle()),
            (count, obstacle)
        );
    }
}
