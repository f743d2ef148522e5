use AliveAction::{Accept, Ignore, Notify, Probe, Reaccuse};
use ClaimedAddress::{BeforeMove, Other, Same};
use Reporter::{Gossip, InformedTable, OwnPacket, OwnState, Table};
use State::{Alive, Dead, Left, Suspect};

use super::*;

/// The generation in the record, and those that claims have.
const KNOWN: Generation = Generation::new(1, 7);
const RAISED: Generation = Generation::new(2, 7);
const LATER: Generation = Generation::new(2, 8);
const NOT_LATER: Generation = Generation::new(1, 8);
const NONE: Generation = Generation::NONE;

const OUTDATED: AliveAction = AliveAction::Outdated { notify: false };
const NOTICE: AliveAction = AliveAction::Outdated { notify: true };

const REPORTERS: [Reporter; 5] = [OwnPacket, OwnState, Gossip, Table, InformedTable];

/// Gossip repeats the announcement in our record, which has incarnation 5.
fn repeated(state: State) -> AliveFacts {
    let known = KnownMember {
        state,
        incarnation: Incarnation(5),
        generation: KNOWN,
        trust: Trust::Firm,
        time_in_state: Duration::ZERO,
        has_generations: true,
    };
    let claim = AliveClaim { incarnation: Incarnation(5), generation: KNOWN, address: Same, reporter: Gossip };
    AliveFacts { known, claim, is_native: true, ignores_stale: false }
}

fn by_reporter(facts: AliveFacts) -> [AliveAction; 5] {
    REPORTERS.map(|reporter| judge_alive(&AliveFacts { claim: AliveClaim { reporter, ..facts.claim }, ..facts }))
}

#[test]
fn generations_and_addresses_decide_before_incarnations() {
    #[rustfmt::skip]
    let table = [
        // The claim has                The record says
        // generation  address      incarnation  alive   suspect  dead      left
        (LATER,        Same,        1,           [Accept, Accept, Accept,   Accept]),
        (LATER,        BeforeMove,  1,           [Accept, Accept, Accept,   Accept]),
        (LATER,        Other,       1,           [Accept, Accept, Accept,   Accept]),
        (NOT_LATER,    Same,        9,           [NOTICE, NOTICE, Notify,   Notify]),
        (NOT_LATER,    BeforeMove,  1,           [Accept, Accept, Notify,   Notify]),
        (NOT_LATER,    Other,       1,           [Accept, Accept, Notify,   Notify]),
        (NONE,         BeforeMove,  1,           [Ignore, Ignore, Accept,   Accept]),
        (NONE,         Other,       1,           [Accept, Accept, Accept,   Accept]),
        (NONE,         Same,        5,           [Ignore, Ignore, OUTDATED, OUTDATED]),
        (NONE,         Same,        6,           [Accept, Accept, Accept,   Accept]),
        (KNOWN,        Same,        4,           [Ignore, Ignore, OUTDATED, OUTDATED]),
        (KNOWN,        Same,        5,           [Ignore, Ignore, OUTDATED, OUTDATED]),
        (KNOWN,        Same,        6,           [Accept, Accept, Accept,   Accept]),
        (KNOWN,        BeforeMove,  4,           [Ignore, Ignore, OUTDATED, OUTDATED]),
        (KNOWN,        Other,       5,           [Ignore, Ignore, OUTDATED, OUTDATED]),
        (KNOWN,        Other,       6,           [Accept, Accept, Accept,   Accept]),
        (RAISED,       Same,        5,           [Ignore, Ignore, OUTDATED, OUTDATED]),
    ];
    for (generation, address, incarnation, expected) in table {
        let claim = AliveClaim { incarnation: Incarnation(incarnation), generation, address, reporter: Gossip };
        let actions = [Alive, Suspect, Dead, Left].map(|state| judge_alive(&AliveFacts { claim, ..repeated(state) }));
        assert_eq!(actions, expected, "{claim:?}");
    }
}

#[test]
fn a_table_does_not_replace_a_process_that_we_have_just_met() {
    let probed = [Accept, Accept, Accept, Probe, Probe];
    #[rustfmt::skip]
    let table = [
        // state  known count  ms in this state  address
        (Alive,   1,           59_999,           Same,   probed),
        (Suspect, 1,           0,                Same,   probed),
        (Alive,   1,           60_000,           Same,   [Accept; 5]),
        (Alive,   2,           0,                Same,   [Accept; 5]),
        (Alive,   1,           0,                Other,  [Accept; 5]),
        (Dead,    1,           0,                Same,   [Accept; 5]),
    ];
    for (state, count, millis, address, expected) in table {
        let mut facts = repeated(state);
        facts.known.generation = Generation::new(count, 7);
        facts.known.time_in_state = Duration::from_millis(millis);
        facts.claim.generation = Generation::new(3, 8);
        facts.claim.address = address;
        assert_eq!(by_reporter(facts), expected, "{facts:?}");
    }
}

#[test]
fn the_answer_to_a_claim_that_refutes_nothing_depends_on_its_reporter() {
    use Trust::{Doubted, Firm, Presumed};
    #[rustfmt::skip]
    let table = [
        //                 claimed      native  ignores  own        own
        // state  trust    incarnation          stale    packet     state   gossip    table   informed
        (Alive,   Firm,     5,          true,   false,   [Ignore;   5]),
        (Suspect, Firm,     5,          true,   false,   [Reaccuse, Ignore, Ignore,   Ignore, Ignore]),
        (Suspect, Doubted,  4,          true,   false,   [Reaccuse, Ignore, Ignore,   Ignore, Ignore]),
        (Dead,    Firm,     5,          false,  false,   [Reaccuse, Ignore, Ignore,   Ignore, Ignore]),
        (Left,    Firm,     5,          false,  false,   [Reaccuse, Ignore, Ignore,   Ignore, Ignore]),
        (Dead,    Firm,     5,          true,   false,   [NOTICE,   NOTICE, OUTDATED, NOTICE, NOTICE]),
        (Left,    Firm,     4,          true,   false,   [NOTICE,   NOTICE, OUTDATED, NOTICE, NOTICE]),
        (Dead,    Firm,     5,          true,   true,    [OUTDATED; 5]),
        (Dead,    Presumed, 4,          true,   false,   [Ignore;   5]),
        (Dead,    Presumed, 5,          true,   false,   [Ignore,   Accept, Ignore,   Ignore, Accept]),
        (Dead,    Presumed, 6,          true,   false,   [Accept;   5]),
    ];
    for (state, trust, incarnation, is_native, ignores_stale, expected) in table {
        let mut facts = AliveFacts { is_native, ignores_stale, ..repeated(state) };
        facts.known.trust = trust;
        facts.claim.incarnation = Incarnation(incarnation);
        assert_eq!(by_reporter(facts), expected, "{facts:?}");
    }
}

#[test]
fn only_the_known_announcement_completes_a_generation() {
    #[rustfmt::skip]
    let table = [
        // known  claimed     address  incarnation  has generations
        (NONE,    KNOWN,      Same,    5,           true,   true),
        (KNOWN,   RAISED,     Other,   5,           true,   true),
        (NONE,    KNOWN,      Other,   5,           true,   false),
        (NONE,    KNOWN,      Same,    4,           true,   false),
        (NONE,    KNOWN,      Same,    6,           true,   false), // accepted, and stored with the rest
        (NONE,    KNOWN,      Same,    5,           false,  false),
        (KNOWN,   KNOWN,      Same,    5,           true,   false),
        (KNOWN,   NONE,       Same,    5,           true,   false),
        (KNOWN,   LATER,      Same,    5,           true,   false),
        (KNOWN,   NOT_LATER,  Same,    5,           true,   false),
    ];
    for (known, generation, address, incarnation, has_generations, expected) in table {
        let mut facts = repeated(Alive);
        facts.known.generation = known;
        facts.known.has_generations = has_generations;
        facts.claim = AliveClaim { incarnation: Incarnation(incarnation), generation, address, reporter: Gossip };
        assert_eq!(completes_generation(&facts), expected, "{facts:?}");
    }
}

#[test]
fn a_node_that_has_missed_our_refutation_is_not_informed() {
    #[rustfmt::skip]
    let table = [
        (None,                true),
        (Some((Alive, 4)),    false),
        (Some((Alive, 5)),    true),
        (Some((Alive, 6)),    true),
        (Some((Suspect, 4)),  true),
        (Some((Dead, 4)),     true),
    ];
    for (listed, expected) in table {
        let listed = listed.map(|(state, incarnation)| (state, Incarnation(incarnation)));
        assert_eq!(is_informed(listed, Incarnation(5)), expected, "{listed:?}");
    }
}

#[test]
fn a_name_goes_to_another_address_if_it_is_free_or_its_process_has_moved() {
    use AddressAction::{Conflict, Hold, Move, TakeOver};
    #[rustfmt::skip]
    let table = [
        // same   native  reclaim  seconds in
        // process        time     this state  alive      suspect   dead      left
        (true,    true,   0,       0,          [Move,     Move,     Move,     Move]),
        (false,   true,   0,       0,          [Hold,     Hold,     TakeOver, TakeOver]),
        (false,   false,  0,       61,         [Conflict, Conflict, Conflict, TakeOver]), // zero means never
        (false,   false,  60,      60,         [Conflict, Conflict, Conflict, TakeOver]),
        (false,   false,  60,      61,         [Conflict, Conflict, TakeOver, TakeOver]),
    ];
    for (is_same_process, is_native, reclaim, seconds, expected) in table {
        let reclaim_time = Duration::from_secs(reclaim);
        let time_in_state = Duration::from_secs(seconds);
        let actions = [Alive, Suspect, Dead, Left].map(|state| {
            address_claim(AddressFacts { state, time_in_state, is_same_process, is_native, reclaim_time })
        });
        assert_eq!(actions, expected, "{is_same_process} {is_native} {reclaim} {seconds}");
    }
}
