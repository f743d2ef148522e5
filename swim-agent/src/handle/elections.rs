//! The elections in which the agent takes part, for `swim leader`.

use std::collections::BTreeMap;

use swim_tokio::swim_core::Codec;
use swim_tokio::{Cluster, Leader};

use crate::handle::Agent;
use crate::printable::printable;

/// Each with its size, by name.
#[derive(Debug, Default)]
pub(crate) struct Elections(BTreeMap<String, (usize, Leader)>);

/// Who leads an election, as far as this agent knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Lead {
    /// With its fencing token.
    Local(u64),
    Other(String),
    /// With the reason.
    Nobody(String),
}

/// Reads settings such as `cron:3`, and returns the sizes by name.
pub(crate) fn parse(texts: &[String], warn: impl Fn(&str)) -> Result<BTreeMap<String, usize>, String> {
    let mut sizes = BTreeMap::new();
    for text in texts {
        let invalid = |why: &str| format!("Invalid election '{}': {why}", printable(text));
        let (name, size) = text.rsplit_once(':').ok_or_else(|| invalid("write NAME:SIZE, such as cron:3"))?;
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if !(1..=NAME_LEN_MAX).contains(&name.len()) || !name.chars().all(is_plain) {
            return Err(invalid("a name has 1 to 128 letters, digits, dashes, underscores or dots"));
        }
        let size = size.parse::<u16>().ok().filter(|size| *size > 0);
        let size = size.ok_or_else(|| invalid("the size is the number of members that take part, from 1 to 65535"))?;
        if sizes.insert(name.to_owned(), usize::from(size)).is_some_and(|other| other != usize::from(size)) {
            return Err(invalid("it is also given with another size"));
        }
        if size == 2 {
            warn(&format!(
                "Warning: the election '{name}' has the size 2, so nobody leads while either member is down"
            ));
        }
    }
    Ok(sizes)
}

impl Elections {
    pub(crate) fn enter(cluster: &Cluster, sizes: BTreeMap<String, usize>) -> Self {
        let enter = |(name, size): (String, usize)| {
            let leader = cluster.elect(&name, size);
            (name, (size, leader))
        };
        Self(sizes.into_iter().map(enter).collect())
    }
}

impl Agent {
    /// Fails if the agent does not take part in this election.
    pub(crate) fn lead(&self, election: &str) -> Result<Lead, String> {
        let Some((size, leader)) = self.elections.0.get(election) else {
            return Err(format!("this agent takes no part in '{}'; start it with -election", printable(election)));
        };
        if let Some(token) = leader.token() {
            return Ok(Lead::Local(token));
        }
        if self.cluster.config().wire.codec == Codec::Serf {
            return Ok(Lead::Nobody("Serf's wire format has no elections; see 'swim wire'".into()));
        }
        let (alive, majority) = (self.cluster.participants(election), size / 2 + 1);
        if alive < majority {
            return Ok(Lead::Nobody(format!(
                "too few participants: {alive} of {size} are there, and it takes {majority}"
            )));
        }
        let own = self.cluster.local().name;
        Ok(match (leader.name(), leader.problem()) {
            (Some(name), _) if name != own => Lead::Other(name.to_string()),
            (_, Some(problem)) => Lead::Nobody(problem.to_string()),
            (_, None) => Lead::Nobody("an election is under way".into()),
        })
    }

    /// Who leads each election.
    pub(crate) fn leads(&self) -> impl Iterator<Item = (&str, Lead)> {
        self.elections.0.keys().filter_map(|name| Some((name.as_str(), self.lead(name).ok()?)))
    }
}

const NAME_LEN_MAX: usize = 128;

#[cfg(test)]
mod tests {
    use core::cell::Cell;

    use super::*;

    #[test]
    fn settings() {
        #[rustfmt::skip]
        let table: [(&[&str], Result<usize, &str>, bool); 8] = [
            // the settings; the size, or a part of the error; whether there is a warning
            (&["cron:3"],           Ok(3),               false),
            (&["cron:3", "cron:3"], Ok(3),               false),
            (&["cron:2"],           Ok(2),               true),
            (&["cron"],             Err("NAME:SIZE"),    false),
            (&["cron:0"],           Err("from 1"),       false),
            (&[":3"],               Err("a name has"),   false),
            (&["a/b:3"],            Err("a name has"),   false),
            (&["cron:3", "cron:5"], Err("another size"), false),
        ];
        for (texts, expected, warns) in table {
            let has_warned = Cell::new(false);
            let sizes = parse(&Vec::from_iter(texts.iter().map(|it| (*it).to_owned())), |_| has_warned.set(true));
            match expected {
                Ok(size) => assert_eq!(sizes, Ok([("cron".to_owned(), size)].into())),
                Err(part) => assert!(sizes.unwrap_err().contains(part), "{texts:?}"),
            }
            assert_eq!(has_warned.get(), warns, "{texts:?}");
        }
    }
}
