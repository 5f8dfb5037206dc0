//! Tests how the CLI connects to an admin port, and how long it waits for a reply.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::sentinel::Program;
use integration::harness::time::{now, pause_ms};

fn run(args: &[&str]) -> Result<Output> {
    Ok(Command::new(Program::ours()?).args(args).output()?)
}

#[test]
fn drain_ends_at_its_timeout_when_the_sentinel_hangs() -> Result<()> {
    let silent = TcpListener::bind("127.0.0.1:0")?;
    let (admin, began) = (silent.local_addr()?.to_string(), now());
    let output = run(&["drain", "127.0.0.1:1", "--timeout", "1", "--admin", &admin])?;
    // A request without a timeout may take 20 s.
    ensure!(
        began.elapsed() < Duration::from_secs(15) && output.status.code() == Some(1),
        "{output:?}"
    );
    Ok(())
}

#[test]
fn the_timeout_of_drain_includes_slow_answers() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let admin = listener.local_addr()?;
    let requests = std::thread::spawn(move || {
        let body = r#"{"master":"m","server":"h:1","state":"failing-over","text":"wait","may_stop":false}"#;
        let answer = |mut stream: TcpStream| {
            stream.read(&mut [0; 4096]).ok().filter(|length| *length > 0)?;
            pause_ms(1_000);
            let _ = write!(
                stream,
                "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            Some(())
        };
        listener.incoming().flatten().map_while(answer).count()
    });
    let output = run(&["drain", "h:1", "--timeout", "5", "--admin", &admin.to_string()])?;
    TcpStream::connect(admin)?;
    let requests = requests.join().unwrap();
    ensure!(
        output.status.code() == Some(2) && requests <= 5,
        "{requests} requests: {output:?}"
    );
    Ok(())
}

#[test]
fn a_host_name_is_sent_as_sni() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("https://localhost:{}/", listener.local_addr()?.port());
    let hello = std::thread::spawn(move || {
        let mut bytes = [0; 4096];
        let length = listener.accept()?.0.read(&mut bytes)?;
        anyhow::Ok(String::from_utf8_lossy(&bytes[..length]).into_owned())
    });
    let ca = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../sentinel-node/src/tls/testdata/ca.crt"
    );
    run(&["status", "--admin", &url, "--cacert", ca])?;
    ensure!(hello.join().unwrap()?.contains("localhost"));
    Ok(())
}
