use super::*;

fn of(words: &str) -> Invocation {
    parse(
        "sentinel-node",
        &words.split_whitespace().map(str::to_owned).collect::<Vec<_>>(),
    )
}

#[test]
fn options_become_lines_of_the_file() {
    let Invocation::Daemon {
        file,
        extra,
        stdin: true,
    } = of("/a.conf --port 2 --sentinel --sentinel monitor m 127.0.0.1 1 2 -")
    else {
        panic!("not a daemon that reads stdin");
    };
    assert_eq!(file.unwrap(), "/a.conf");
    assert_eq!(
        extra,
        "port \"2\" \nsentinel \nsentinel \"monitor\" \"m\" \"127.0.0.1\" \"1\" \"2\" "
    );
    assert!(matches!(of("--port 2"), Invocation::Daemon { file: None, .. }));
    assert!(matches!(of(""), Invocation::Daemon { file: None, .. }));
}

#[test]
fn word_after_an_option_is_its_value() {
    for (words, expected) in [
        (
            &["--requirepass", "--x", "--port", "1"][..],
            "requirepass \"--x\" \nport \"1\" ",
        ),
        (
            &["--port 1", "--loglevel", "debug"],
            "port 1 \nloglevel \"debug\" ",
        ),
        (&["--save", "--port", "1"], "save \"\"\nport \"1\" "),
        (&["--port", "1", "--SAVE"], "port \"1\" \nSAVE \"\""),
        (&["--sentinel", "--port", "1"], "sentinel \nport \"1\" "),
        (&["--save", ""], "save \"\" "),
        (&["--bind", "a", "b"], "bind \"a\" \"b\" "),
        (&["bad"], "\"bad\" "),
    ] {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        assert_eq!(lines(&words), expected, "{words:?}");
    }
}

#[test]
fn version_flags_and_usage_errors_are_recognised() {
    assert!(matches!(of("-v"), Invocation::Version));
    assert!(matches!(of("--version --port 1"), Invocation::Version));
    assert!(version(Some("/usr/bin/redis-sentinel")).starts_with("Redis server v=7."));
    assert!(version(Some("/opt/sentinel-node")).starts_with("Sentinel on Raft v="));
    assert!(matches!(
        parse("/usr/bin/sentinelctl", &["a.conf".into()]),
        Invocation::Message(_, true)
    ));
    for words in [
        "status --nonsense",
        "--admin h:1",
        "remove",
        "remove abc",
        "resume",
        "found x",
        "members x",
    ] {
        assert!(matches!(of(words), Invocation::Message(_, true)), "{words}");
    }
}

#[test]
fn every_command_has_a_description_and_an_example_that_takes_global_options() {
    definition().debug_assert();
    let Invocation::Message(help, false) = of("--help") else {
        panic!("no help")
    };
    for command in definition().get_subcommands() {
        assert!(help.contains(&command.get_about().unwrap().to_string()), "{help}");
        let example = command
            .get_after_help()
            .unwrap()
            .to_string()
            .replace("Example: sentinelctl ", "");
        let example = example.split(['>', '|']).next().unwrap();
        assert!(example.starts_with(command.get_name()));
        let global = "--admin=h:1 --token t --json";
        for words in [format!("{global} {example}"), format!("{example} {global}")] {
            let Invocation::Command(cli) = of(&words) else {
                panic!("{words}")
            };
            assert_eq!(
                (
                    cli.client.admin[0].as_str(),
                    cli.client.token.as_deref(),
                    cli.client.json
                ),
                ("h:1", Some("t"), true)
            );
        }
    }
}

#[test]
fn the_admin_address_may_be_a_url() {
    for (words, ca) in [
        ("--admin http://h:1/", None),
        ("--admin https://h:1#/ca", Some("/ca")),
        ("--admin h:1 --cacert /ca", Some("/ca")),
    ] {
        let Invocation::Command(cli) = of(&format!("status {words}")) else {
            panic!("{words}")
        };
        let (target, file) = cli.client.target(&cli.client.admin[0]).unwrap();
        assert_eq!((target.address.as_str(), file), ("h:1", ca.map(Into::into)));
    }
}
