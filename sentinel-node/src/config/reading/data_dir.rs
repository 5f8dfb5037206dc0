//! Chooses the location of the data directory.
//! Redis Sentinel needs only its file to be writable, so a migrated sentinel's working directory may be read-only.

use std::io::ErrorKind;
use std::path::Path;

use rustix::fs::{Access, access};

use super::load::os_text;
use crate::config::values::types::Config;

/// Prefers existing data, first in `dir` and then beside the configuration file. New data goes in `dir`, or beside the file
/// if `dir` is just the inherited working directory and is not writable. Creates nothing.
pub(super) fn choose(config: &mut Config) -> Result<(), String> {
    // Redis Sentinel writes its working directory into the file. Any other `dir` is the operator's choice.
    let is_inherited = std::env::current_dir().is_ok_and(|own| own == config.dir);
    let in_dir = config.data_dir();
    match std::fs::symlink_metadata(&in_dir) {
        // A `dir` that cannot be searched may hold data. An inherited working directory, such as root's home, was never chosen for it.
        Err(error) if error.kind() == ErrorKind::NotFound || is_inherited => {}
        _ => return Ok(()),
    }
    let folder = config.path.parent().unwrap_or(Path::new("/"));
    let beside = folder.join(in_dir.file_name().unwrap_or_default());
    let write = |folder: &Path| {
        access(folder, Access::WRITE_OK | Access::EXEC_OK).map_err(|error| os_text(&error.into()))
    };
    let why = match write(&config.dir) {
        _ if std::fs::symlink_metadata(&beside).is_ok() => "it exists there already".to_owned(),
        Ok(()) => return Ok(()),
        Err(error) if is_inherited && write(folder).is_ok() => {
            format!("{} cannot be written: {error}", config.dir.display())
        }
        Err(error) => {
            return Err(format!(
                "the data directory {} cannot be created: {error}. Set 'dir' to a directory that this user can write",
                in_dir.display()
            ));
        }
    };
    config.warnings.push(format!(
        "the data directory is {}, beside the configuration file, because {why}",
        beside.display()
    ));
    config.data_beside_file = Some(beside);
    Ok(())
}
