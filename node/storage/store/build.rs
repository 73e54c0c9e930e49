//! Compiles RocksDB as a unity build: many source files in each run of the compiler, so that the headers are parsed
//! only a few times. All profiles share the library.
//!
//! `.cargo/config.toml` selects this with `ROCKSDB_LIB_DIR=unity`, which also keeps the crate `librocksdb-sys` from
//! compiling the files one by one. With any other value, or with `ROCKSDB_COMPILE=1`, this script does nothing.

use std::env;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::{Path, PathBuf};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    if !is_selected() {
        return Ok(());
    }
    assert!(
        variable("CARGO_CFG_TARGET_OS") == "linux",
        "the unity build of RocksDB supports only Linux; set ROCKSDB_COMPILE=1"
    );
    COMPILER_SETTINGS.iter().for_each(|name| println!("cargo::rerun-if-env-changed={name}"));
    let sources = PathBuf::from(variable("DEP_ROCKSDB_CARGO_MANIFEST_DIR"));
    let flags = flags();
    let directory = library_directory(&sources, &flags);
    fs::create_dir_all(&directory)?;
    // Builds of two profiles can run at the same time.
    let lock = File::create(directory.join("lock"))?;
    lock.lock()?;
    let library = directory.join(LIBRARY);
    if !library.exists() {
        let objects = directory.join("objects");
        fs::create_dir_all(&objects)?;
        compile(&sources, &flags, &objects)?;
        fs::rename(objects.join(LIBRARY), &library)?;
        fs::remove_dir_all(objects)?;
    }
    println!("cargo::rustc-link-search=native={}", directory.display());
    // GNU ld reads each library once, so RocksDB must come before lz4 and zstd, which it calls.
    println!("cargo::rustc-link-lib=static:-bundle,+whole-archive=rocksdb");
    Ok(())
}

fn is_selected() -> bool {
    let setting = |name: &str| {
        println!("cargo::rerun-if-env-changed={name}");
        env::var(name).unwrap_or_default().to_lowercase()
    };
    let (directory, compile) = (setting("ROCKSDB_LIB_DIR"), setting("ROCKSDB_COMPILE"));
    directory == "unity" && compile != "1" && compile != "true"
}

/// Returns the flags for the compiler, with those for the CPU features that Rust may use.
fn flags() -> Vec<&'static str> {
    let features = env::var("CARGO_CFG_TARGET_FEATURE").unwrap_or_default();
    let enabled = CPU_FLAGS.iter().filter(|(feature, _)| features.split(',').any(|name| name == *feature));
    FLAGS.iter().copied().chain(enabled.map(|(_, flag)| *flag)).collect()
}

/// Returns a directory next to those of the profiles. Its name depends on the version of RocksDB and on the flags.
fn library_directory(sources: &Path, flags: &[&str]) -> PathBuf {
    let mut hasher = DefaultHasher::new();
    (sources.file_name(), flags, COLD, CHECKSUM_UNIT, variable("TARGET")).hash(&mut hasher);
    COMPILER_SETTINGS.map(env::var_os).hash(&mut hasher);
    let out = PathBuf::from(variable("OUT_DIR"));
    let profile = out.ancestors().find(|path| path.ends_with("build")).and_then(Path::parent);
    profile.and_then(Path::parent).unwrap_or(&out).join(format!("rocksdb/{:016x}", hasher.finish()))
}

fn compile(sources: &Path, flags: &[&str], objects: &Path) -> io::Result<()> {
    let list = fs::read_to_string(sources.join("rocksdb_lib_sources.txt"))?;
    // The crate has a generated version of this file.
    let files = list.split_whitespace().filter(|file| !["util/build_version.cc", CHECKSUM].contains(file));
    let (cold, hot): (Vec<&str>, _) = files.partition(|file| COLD.iter().any(|directory| file.starts_with(directory)));
    let mut build = cc::Build::new();
    for include in ["rocksdb/include", "rocksdb", "rocksdb/third-party/gtest-1.8.1/fused-src"] {
        build.include(sources.join(include));
    }
    build.include(variable("DEP_LZ4_INCLUDE")).includes(variable("DEP_ZSTD_INCLUDE").split(';'));
    build.cpp(true).debug(false).flags(flags).warnings(false).cargo_metadata(false).out_dir(objects);
    let cold = build.clone().opt_level(0).files(write_units(objects, "cold", &cold)?).compile_intermediates();
    build.opt_level(2).file(sources.join("build_version.cc")).files(write_units(objects, "hot", &hot)?);
    fs::write(objects.join("checksum.cc"), CHECKSUM_UNIT)?;
    build.file(objects.join("checksum.cc"));
    // The linker keeps the first copy of an inline function. The added objects come last, so that copy is optimised.
    build.objects(cold).compile("rocksdb");
    Ok(())
}

/// Writes files that include `files`, and returns their paths.
fn write_units(directory: &Path, name: &str, files: &[&str]) -> io::Result<Vec<PathBuf>> {
    let write = |(number, files): (usize, &[&str])| {
        let unit = directory.join(format!("{name}-{number}.cc"));
        fs::write(&unit, files.iter().map(|file| format!("#include \"{file}\"\n")).collect::<String>()).map(|()| unit)
    };
    files.chunks(FILES_PER_UNIT).enumerate().map(write).collect()
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_else(|_| panic!("cargo did not set {name}"))
}

const LIBRARY: &str = "librocksdb.a";
const COMPILER_SETTINGS: [&str; 2] = ["CXX", "CXXFLAGS"];

const CHECKSUM: &str = "util/crc32c.cc";
/// Takes the place of [`CHECKSUM`]. On x86, RocksDB uses the instruction for CRC-32C only if the whole build may require it.
const CHECKSUM_UNIT: &str = r#"
#include "util/crc32c.h"
#if defined(__x86_64__) && !defined(__SSE4_2__)
#define Extend ExtendInSoftware
#include "util/crc32c.cc"
#undef Extend
namespace rocksdb::crc32c {
[[gnu::target("sse4.2")]] static uint32_t ExtendInHardware(uint32_t before, const char* bytes, size_t size) {
  uint64_t sum = ~before;
  for (; size >= 8; bytes += 8, size -= 8) sum = __builtin_ia32_crc32di(sum, DecodeFixed64(bytes));
  for (; size > 0; ++bytes, --size) sum = __builtin_ia32_crc32qi(sum, *bytes);
  return ~sum;
}
uint32_t Extend(uint32_t before, const char* bytes, size_t size) {
  return (__builtin_cpu_supports("sse4.2") ? ExtendInHardware : ExtendInSoftware)(before, bytes, size);
}
}
#else
#include "util/crc32c.cc"
#endif
"#;

/// Larger units save more time, but the compiler needs more memory.
const FILES_PER_UNIT: usize = 31;

/// Directories with features that the store does not use, or only while it opens. Without optimisation, they compile in
/// half the time.
const COLD: &[&str] = &[
    "db/blob/",
    "db/wide/",
    "options/",
    "table/adaptive/",
    "table/cuckoo/",
    "table/plain/",
    "test_util/",
    "tools/",
    "trace_replay/",
    "utilities/",
];

/// The flags that `librocksdb-sys` uses on Linux, with the features `lz4` and `zstd`.
const FLAGS: &[&str] = &[
    "-std=c++20",
    "-w",
    "-includecstdint",
    "-D_FILE_OFFSET_BITS=64",
    "-DHAVE_ALIGNED_NEW",
    "-DHAVE_UINT128_EXTENSION",
    "-DLZ4=1",
    "-DNDEBUG=1",
    "-DOS_LINUX",
    "-DROCKSDB_AUXV_GETAUXVAL_PRESENT",
    "-DROCKSDB_FALLOCATE_PRESENT",
    "-DROCKSDB_LIB_IO_POSIX",
    "-DROCKSDB_PLATFORM_POSIX",
    "-DROCKSDB_RANGESYNC_PRESENT",
    "-DROCKSDB_SCHED_GETCPU_PRESENT",
    "-DZSTD=1",
];

/// Features of the CPU, as Rust names them, and the flags that let RocksDB use them for its checksums.
const CPU_FLAGS: &[(&str, &str)] =
    &[("sse4.2", "-msse4.2"), ("pclmulqdq", "-mpclmul"), ("crc", "-march=armv8-a+crc+crypto")];
