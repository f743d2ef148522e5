//! Prints scenarios, and reads them in today's form and in those of released versions.

use core::str::FromStr;

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{Invalid, Scenario, Setting};
use crate::rules::Broken;

impl Scenario {
    /// The scenario as JSON, with one step or scene per line, and without defaults. [`str::parse`] reads it.
    pub fn to_json(&self) -> String {
        let (usual, mut setting) = (json!(Setting::default()), json!(self.setting));
        setting.as_object_mut().expect("it is a struct").retain(|key, value| *value != usual[key]);
        let fields = [
            Some(format!("\"seed\": {}, \"nodes\": {}", self.seed, self.nodes)),
            (setting != json!({})).then(|| format!("\"setting\": {setting}")),
            (self.seconds > 0).then(|| format!("\"seconds\": {}", self.seconds)),
            list("steps", &self.steps),
            list("scenes", &self.scenes),
        ];
        format!("{{ {} }}", Vec::from_iter(fields.into_iter().flatten()).join(", "))
    }

    /// A test for `tests/it/regressions.rs`, which fails as long as bare nodes break any rule in this scenario.
    pub fn to_test(&self, broken: &Broken) -> String {
        let name = format!("{}_seed_{}", broken.rule.replace('-', "_"), self.seed);
        let json = self.to_json().replace('\n', "\n    ");
        format!("/// {broken}\n#[test]\nfn {name}() {{\n    let json = r#\"{json}\"#;\n    holds(json);\n}}\n")
    }
}

fn list(name: &str, items: &[impl Serialize]) -> Option<String> {
    let lines = Vec::from_iter(items.iter().map(|item| serde_json::to_string(item).expect("it has no maps")));
    (!lines.is_empty()).then(|| format!("\"{name}\": [\n    {}\n]", lines.join(",\n    ")))
}

impl FromStr for Scenario {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let text = text.trim_start_matches('\u{feff}');
        let migrated = serde_json::from_str(text).ok().and_then(migrate);
        // Errors in the text itself have line numbers.
        let read: Result<Self, _> = migrated.map_or_else(|| serde_json::from_str(text), serde_json::from_value);
        let scenario = read.map_err(|error| Invalid(format!("this is not the JSON of a scenario: {error}")))?;
        scenario.check().map(|()| scenario)
    }
}

/// Converts the forms `{plan, network}` and `{script, setting, scenes}`. Unknown fields stay, so that they are refused.
fn migrate(mut file: Map<String, Value>) -> Option<Value> {
    if let Some(Value::Object(plan)) = file.remove("plan") {
        let mut network: Vec<Value> = serde_json::from_value(file.remove("network")?).ok()?;
        for what in network.iter_mut().filter_map(|step| step.get_mut("what")?.as_object_mut()) {
            rename(what, "Mtu", "PathMtu");
        }
        file.extend(plan);
        file.get_mut("steps")?.as_array_mut()?.extend(network);
        return Some(file.into());
    }

    let Value::Object(mut setting) = file.remove("script")? else { return None };
    file.insert("seed".into(), setting.remove("seed")?);
    file.insert("nodes".into(), setting.remove("members")?);
    setting.retain(|key, value| key != "steps" || *value != json!([]));
    rename(&mut setting, "seeds", "seed_count");
    setting.append(file.get_mut("setting")?.as_object_mut()?);
    rename(&mut setting, "has_key", "sealed");
    if let Some(is_wan) = setting.remove("is_wan") {
        setting.insert("preset".into(), if is_wan.as_bool()? { "Wan" } else { "Lan" }.into());
    }
    file.insert("setting".into(), setting.into());
    for scene in file.get_mut("scenes")?.as_array_mut()?.iter_mut().filter_map(|pair| pair.get_mut(0)) {
        if let Some(step) = scene.get_mut("Step") {
            *scene = step.take();
        }
    }
    Some(file.into())
}

fn rename(object: &mut Map<String, Value>, old: &str, new: &str) {
    if let Some(value) = object.remove(old) {
        object.insert(new.into(), value);
    }
}
