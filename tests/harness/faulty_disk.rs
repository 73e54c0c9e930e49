//! A disk that fails on demand: a small library, loaded with `LD_PRELOAD`, that makes file operations fail according to
//! rules. Tests change the rules while the node runs.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::NodePlan;

/// A simulated faulty disk for the data directory of one node.
pub struct FaultyDisk {
    library: PathBuf,
    control_path: PathBuf,
    control: File,
}

impl FaultyDisk {
    /// Compiles the library into `directory`. The disk works until [`FaultyDisk::fail`] is called.
    pub fn new(directory: &Path) -> Self {
        let (source, library) = (directory.join("faulty_disk.c"), directory.join("faulty_disk.so"));
        fs::write(&source, include_str!("faulty_disk.c")).expect("the source can be written");
        let mut compiler = Command::new("cc");
        compiler.args(["-std=gnu2x", "-shared", "-fPIC", "-O1", "-o"]).arg(&library).arg(&source).arg("-ldl");
        assert!(compiler.status().expect("RocksDB's build needs cc too").success(), "faulty_disk.c compiles");
        let control_path = directory.join("faulty_disk.rules");
        fs::write(&control_path, [0; CONTROL_BYTES]).expect("the rules can be written");
        let control = File::options().write(true).open(&control_path).expect("the rules can be written");
        Self { library, control_path, control }
    }

    /// Returns `plan` with this disk for its data directory.
    pub fn beneath(&self, plan: NodePlan) -> NodePlan {
        let text = |path: &Path| path.to_str().expect("test paths are UTF-8").to_owned();
        let data = text(&plan.data);
        plan.set("LD_PRELOAD", &text(&self.library))
            .set("FAULTY_DISK_CONTROL", &text(&self.control_path))
            .set("FAULTY_DISK_ROOT", &data)
    }

    /// Replaces the rules. `faulty_disk.c` describes them.
    pub fn fail(&self, rules: &[&str]) {
        let mut page = rules.join("\n").into_bytes();
        page.resize(CONTROL_BYTES, 0);
        self.control.write_all_at(&page, 0).expect("the rules can be written");
    }

    /// Removes all rules.
    pub fn heal(&self) {
        self.fail(&[]);
    }
}

const CONTROL_BYTES: usize = 4096;
