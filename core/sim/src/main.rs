//! The simulator binary, run by `make sim` and `make sim-bugs`.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn main() -> std::process::ExitCode {
    quorumlite_sim::main()
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn main() {
    println!("== NOT TESTED: the simulation needs Linux with glibc");
}
