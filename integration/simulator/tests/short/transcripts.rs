//! Plays the scenarios in `integration/scripts`. Their transcripts serve as documentation, so they are compared in full.
//!
//! `UPDATE_TRANSCRIPTS=1 cargo test --workspace --test short transcripts` regenerates them. Review the diff afterwards.

use std::path::PathBuf;

use simulator::data::Scenario;

#[test]
fn scenarios_match_their_transcripts() {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../scripts");
    let update = std::env::var_os("UPDATE_TRANSCRIPTS").is_some();
    let mut files: Vec<PathBuf> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|ext| ext == "txt"))
        .collect();
    files.sort();
    let mut wrong = Vec::new();
    for file in &files {
        let name = file.file_name().unwrap().to_string_lossy().into_owned();
        let scenario = Scenario::parse(&std::fs::read_to_string(file).unwrap()).expect(&name);
        let (transcript, broken) = scenario.run();
        wrong.extend(
            broken
                .into_iter()
                .map(|failure| format!("{name}: {}", failure.message)),
        );
        if transcript == scenario.expected() {
            continue;
        }
        if update {
            std::fs::write(file, scenario.with_transcript(&transcript)).unwrap();
            continue;
        }
        let mut lines = transcript.lines().zip(scenario.expected().lines());
        let first = lines.find(|(now, then)| now != then);
        wrong.push(format!("{name}: (now, as written) {first:?}"));
    }
    assert!(files.len() >= 25, "{} scenarios", files.len());
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// A mutation counts as detected in any variation of its scenario, which could hide that the scenario fails without it too.
#[test]
fn scenarios_of_mutations_pass_without_them() {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../scripts/rules");
    let files = Vec::from_iter(
        std::fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().path()),
    );
    assert!(!files.is_empty());
    for file in files {
        let scenario = Scenario::parse(&std::fs::read_to_string(&file).unwrap()).unwrap();
        let broken = Vec::from_iter(scenario.run().1.into_iter().map(|failure| failure.message));
        assert!(broken.is_empty(), "{}: {broken:?}", file.display());
    }
}
