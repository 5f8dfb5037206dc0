//! Reads and writes the `aclfile`. The IO is blocking.

use std::path::Path;

use sentinel_core::clients::acl::{Policy, Users, load};

use crate::config::atomic_replace::{self, Step};
use crate::config::os_text;

/// A new file is private, because it holds password hashes. An existing file keeps its owner's and its group's access.
const MODE: u32 = 0o600;

/// Loads all users from the file.
///
/// # Errors
/// Returns the read error, or every error in the file, in Redis's wording.
pub(super) fn read(path: &Path, policy: &Policy) -> Result<Users, String> {
    let shown = path.display().to_string();
    let text = crate::config::read_file(path, crate::config::MAX_FILE_BYTES)
        .map_err(|error| format!("Error loading ACLs, opening file '{shown}': {error}"))?;
    load(
        &shown,
        text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text),
        policy,
    )
}

/// Replaces the file atomically.
///
/// # Errors
/// Returns a message for the log, in Redis's wording.
pub(super) fn write(path: &Path, lines: &[Vec<u8>]) -> Result<(), String> {
    let mut text = lines.join(&b'\n');
    text.push(b'\n');
    let has_hashes = text.windows(2).any(|pair| pair == b" #");
    atomic_replace::replace(path, &text, (MODE, has_hashes), || Ok(())).map_err(|(step, error)| {
        let doing = match step {
            Step::Open => "Opening temp",
            Step::Write => "Writing",
            Step::Rename => "Renaming",
            Step::SyncDir => "Syncing the directory of the",
        };
        format!("{doing} ACL file for ACL SAVE: {}", os_text(&error))
    })
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::config::policy;

    #[test]
    fn acl_file_round_trips_and_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("users.acl");
        let mut users = Users::default();
        let rules = ["on", ">p", "+@all", "-sentinel", "(&a +publish)"];
        users.set(b"a", &rules, &policy(false)).unwrap();
        write(&path, &users.lines()).unwrap();
        assert_eq!(
            std::fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            MODE
        );
        std::fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        write(&path, &users.lines()).unwrap();
        assert_eq!(
            std::fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            0o640
        );
        assert_eq!(read(&path, &policy(false)).unwrap().lines(), users.lines());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
        let error = write(&dir.path().join("none/users.acl"), &[]).unwrap_err();
        assert_eq!(
            error,
            "Opening temp ACL file for ACL SAVE: No such file or directory"
        );
        let missing = dir.path().join("none");
        let error = read(&missing, &policy(false)).unwrap_err();
        let shown = missing.display();
        assert_eq!(
            error,
            format!("Error loading ACLs, opening file '{shown}': No such file or directory")
        );
    }
}
