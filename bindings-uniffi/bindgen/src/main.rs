//! Generates the Kotlin and Swift bindings of a built `quorumlite_uniffi` library:
//! `uniffi-bindgen generate LIBRARY --language kotlin --out-dir DIR`.

#![forbid(unsafe_code)]

fn main() {
    uniffi::uniffi_bindgen_main();
}
