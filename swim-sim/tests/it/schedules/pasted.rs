#[test]
fn bomb_after_crash_poweroff_restart_pause_partition_cut_deafen_mute_loss_action() {
    use swim_sim::ms;
    use swim_sim::schedule::{Schedule, Step};
    let steps = [
        Step::Crash("a"),
        Step::PowerOff("b"),
        Step::Restart("a"),
        Step::Pause("c", ms(2000)),
        Step::Wait(core::time::Duration::new(0, 1500)),
        Step::Partition(vec!["a", "c"]),
        Step::Cut("a", "b"),
        Step::Deafen("b"),
        Step::Mute("c"),
        Step::Loss(30),
        Step::Heal,
        Step::Action("say \"hi\"", "a"),
    ];
    Schedule::new(0, steps).run(bomb);
}
