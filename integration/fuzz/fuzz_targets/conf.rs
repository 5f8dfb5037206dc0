//! Fuzzes the `sentinel.conf` parser, including the `include` directive.
#![no_main]

use libfuzzer_sys::fuzz_target;
use sentinel_fuzz::within;
use sentinel_node::config::{Includes, NoIncludes, parse};

/// The input, split at NUL bytes: the first part is the main file, `include 1` reads the second, and so on. Reads are capped
/// at 100, because `include` limits only the depth, and real files come from a trusted administrator.
struct Texts<'d> {
    texts: Vec<&'d str>,
    left: usize,
}

impl Includes for Texts<'_> {
    fn read(&mut self, pattern: &str) -> Result<Vec<(String, String)>, String> {
        self.left = self.left.checked_sub(1).ok_or("enough")?;
        let text = pattern
            .parse()
            .ok()
            .and_then(|index: usize| self.texts.get(index));
        let text = text.ok_or("no such file")?;
        Ok(vec![(pattern.to_owned(), (*text).to_owned())])
    }
}

fuzz_target!(|data: &[u8]| {
    let Ok(text) = std::str::from_utf8(data) else {
        return;
    };
    let mut texts = Texts {
        texts: text.split('\0').collect(),
        left: 100,
    };
    let main = texts.texts.first().copied().unwrap_or_default();
    let parsed = within(20_000 * data.len() + 8_192, || parse("main", main, &mut texts));
    match parsed {
        Ok(config) => {
            drop(format!(
                "{config:?}{:?}{}",
                config.admin_port(),
                config.data_dir().display()
            ));
            // The lines that a node stores must parse back to the same masters.
            let lines = sentinel_node::config::seed::to_lines(&config.masters);
            let again = parse("seed", &lines, &mut NoIncludes).expect("own lines can be read");
            assert_eq!(sentinel_node::config::seed::to_lines(&again.masters), lines);
            assert_eq!(again.masters.len(), config.masters.len());
            for (again, master) in again.masters.iter().zip(&config.masters) {
                assert_eq!((&again.name, &again.address), (&master.name, &master.address));
                // `Debug` hides passwords, equality does not.
                assert!(
                    again.options == master.options && again.explicit_options == master.explicit_options,
                    "{lines}"
                );
                assert_eq!(again.learned.replicas, master.learned.replicas);
                assert_eq!(again.learned.sentinels, master.learned.sentinels);
                assert_eq!(again.learned.config_epoch, master.learned.config_epoch);
            }
        }
        Err(error) => {
            assert!(error.line >= 1 && !error.reason.is_empty());
            drop(error.to_string());
        }
    }
});
