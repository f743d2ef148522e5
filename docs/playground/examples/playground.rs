//! Answers one request on each line, as the module does in a browser, so that a test can compare the two.

fn main() -> std::io::Result<()> {
    let mut playground = swim_playground::Playground::default();
    for line in std::io::stdin().lines() {
        println!("{}", playground.answer(line?.as_bytes()));
    }
    Ok(())
}
