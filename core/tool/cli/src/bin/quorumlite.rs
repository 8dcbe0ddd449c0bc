//! The program `quorumlite`.

fn main() {
    // Exit explicitly, so as not to wait for a thread that is blocked on standard input.
    std::process::exit(quorumlite_cli::main(std::env::args_os().skip(1)));
}
