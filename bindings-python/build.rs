//! Link options of a Python extension module, for builds that do not go through maturin.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // The interpreter provides Python's symbols when it loads the module.
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "macos") {
        println!("cargo:rustc-cdylib-link-arg=-undefined");
        println!("cargo:rustc-cdylib-link-arg=dynamic_lookup");
    }
}
