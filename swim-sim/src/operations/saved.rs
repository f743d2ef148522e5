//! Worlds as JSON. A saved world stays the same when the swarm learns to draw others.

use core::str::FromStr;
use core::time::Duration;

use serde::Serialize;

use super::everyday::Routine;
use super::load::Trouble;
use super::world::Act;
use super::{Script, Step, World};
use crate::plan::PlanError;
use crate::{ms, secs};

impl World {
    /// The world as JSON, with one step per line. [`str::parse`] reads it.
    pub fn to_json(&self) -> String {
        let scenes: Vec<_> = self.scenes.iter().map(|scene| format!("\n    {}", json(scene))).collect();
        let (script, setting, scenes) = (json(&self.script), json(&self.setting), scenes.join(","));
        format!("{{\n  \"script\": {script},\n  \"setting\": {setting},\n  \"scenes\": [{scenes}\n  ]\n}}")
    }

    fn check(&self) -> Result<(), String> {
        let Script { members, seeds, traffic, ref steps, .. } = self.script;
        let require = |is_met: bool, what: &str| if is_met { Ok(()) } else { Err(what.to_owned()) };
        require((3..=1000).contains(&members), "a world has 3 to 1000 members")?;
        require((1..members).contains(&seeds), "some members must be seeds, but not all")?;
        require(steps.is_empty(), "the steps of a world belong into `scenes`")?;
        require(self.setting.loss_percent <= 50, "the loss is at most 50 %")?;
        let is_bounded = traffic.is_none_or(|it| (ms(1)..=TIME_MAX).contains(&it.every) && it.count <= 1_000_000);
        require(is_bounded, "the traffic has at most a million events, between a millisecond and a week apart")?;
        for (number, (act, _)) in self.scenes.iter().enumerate() {
            let (place, time) = extent(act);
            require(place < members, &format!("step {number} names place {place}, but there are {members} from 0 on"))?;
            require(time <= TIME_MAX, &format!("step {number} takes more than a week"))?;
        }
        Ok(())
    }
}

impl FromStr for World {
    type Err = PlanError;

    fn from_str(text: &str) -> Result<Self, PlanError> {
        let text = text.trim_start_matches('\u{feff}');
        let world: Self = serde_json::from_str(text).map_err(|error| PlanError::Json(error.to_string()))?;
        world.check().map(|()| world).map_err(PlanError::Json)
    }
}

fn json(part: &impl Serialize) -> String {
    serde_json::to_string(part).expect("a world has no maps")
}

/// The highest place, and the longest time, that an act names.
fn extent(act: &Act) -> (usize, Duration) {
    match *act {
        Act::ZoneCut(time) | Act::Wait(time) | Act::LongQueue(time) | Act::Step(Step::Roll(_, time, _)) => (0, time),
        Act::UnderLoad(Trouble::Outage(time)) => (0, time),
        Act::Routine(Routine::ZoneBlip | Routine::ZoneCut) => (0, Duration::ZERO),
        Act::Routine(Routine::Pause(place) | Routine::Restart(place) | Routine::Leave(place)) => {
            (place, Duration::ZERO)
        }
        Act::UnderLoad(Trouble::SlowMember(place)) => (place, Duration::ZERO),
        Act::Spells(ref spells) => spells.iter().fold((0, Duration::ZERO), |(place, time), it| {
            (it.places.end.saturating_sub(1).max(place), time.max(it.during.start).max(it.during.end))
        }),
        Act::Bridge(place, time) | Act::Step(Step::Move(place, _, time)) => (place, time),
        Act::CutRestart(place)
        | Act::Offline(place)
        | Act::Absence(place, _)
        | Act::Transfer(place, _)
        | Act::Step(Step::Stranger(place, _) | Step::Join(place) | Step::Talk(place) | Step::Retire(place)) => {
            (place, Duration::ZERO)
        }
        Act::Step(Step::Restart(ref places, _, time, _)) => (places.end.saturating_sub(1), time),
        Act::Step(Step::RestartWithNewcomer(ref places, _, time, _, lead)) => {
            (places.end.saturating_sub(1), time.max(lead))
        }
        Act::Step(Step::Outage(place, _, time, other)) => (other.map_or(place, |other| other.0.max(place)), time),
    }
}

const TIME_MAX: Duration = secs(7 * 24 * 3600);
