//! Links the allocator's settings into the program. Unlike `.cargo/config.toml`, this also works for
//! `cargo install --git`.

fn main() {
    println!("cargo::rerun-if-changed={SETTINGS}");
    // The linker would skip a library, because jemalloc has a weak definition of the same symbol.
    for object in cc::Build::new().file(SETTINGS).compile_intermediates() {
        println!("cargo::rustc-link-arg-bins={}", object.display());
    }
}

const SETTINGS: &str = "cli/allocator.c";
