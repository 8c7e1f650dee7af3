//! The command `quorlock`.

fn main() -> std::process::ExitCode {
    quorlock_cli::main(std::env::args_os().skip(1).collect()).into()
}
