//! Starts a lab for manual use and keeps it until the input ends: `lab [BROKERS SERVERS]`.

use anyhow::Context as _;
use tests::binaries;
use tests::lab::{Lab, Plan, System};

fn main() -> anyhow::Result<()> {
    let mut numbers = std::env::args()
        .skip(1)
        .map(|argument| argument.parse::<u8>());
    let mut number = |or: u8| {
        numbers
            .next()
            .unwrap_or(Ok(or))
            .context("usage: lab [BROKERS SERVERS]")
    };
    let plan = Plan {
        brokers: number(2)?,
        servers: number(3)?,
        system: System::Debian12,
    };
    let lab = Lab::up(plan, &binaries::own_folder()?)?;
    for host in lab.hosts() {
        println!("{host}: {}", lab.shell_command(host)?);
    }
    println!(
        "logs: {}",
        lab.shared().parent().unwrap_or(&lab.shared()).display()
    );
    println!(
        "The lab started in {:?}. Press Ctrl-D to stop it.",
        lab.took()
    );
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).context("reading the input")?;
    Ok(())
}
