//! Runs of hosts that give up damaged stores. The settings of the other runs count here too.

use simulation::last_copy::run;

use super::{SEEDS, setting};

#[test]
fn no_store_is_given_up_wrongly() {
    let count = setting("ATOLL_SIM_SEEDS").unwrap_or(0).max(SEEDS);
    let base = setting("ATOLL_SIM_BASE").unwrap_or(0);
    for seed in setting("ATOLL_SIM_SEED").map_or(base..base + count, |seed| seed..seed + 1) {
        let replay =
            format!("ATOLL_SIM_SEED={seed} cargo test --workspace --test simulation last_copy");
        assert_eq!(run(seed, None).err(), None, "{replay}");
    }
}
