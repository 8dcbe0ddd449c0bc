//! The program `quorumlite`.

fn main() {
    // Not by returning: a thread that still waits for standard input would be waited for.
    std::process::exit(quorumlite_cli::main(std::env::args_os().skip(1)));
}
