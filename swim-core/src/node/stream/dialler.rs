//! Classifies a node that has dialled us and sent its full state. Every such node gets an answer. Its class decides
//! whether we merge its state, and whether its cluster and ours become one.

/// Who has sent a full state on an accepted stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialler {
    /// It lists no members, and only asks which cluster we are in. Its state is merged, but has nothing to add.
    Checking,
    /// It is alone and has our name, at another address. Its state is not merged.
    DuplicateName,
    /// It belongs to another cluster, and its application has not asked for the exchange. Its state is not merged.
    Foreign,
    /// We have dialled ourselves. The state is merged, but our cluster's identity stays as it is.
    Ourselves,
    /// It is in our cluster, or joins it. Its state is merged, and so are the identities of the two clusters.
    Peer,
}

/// What a state on an accepted stream shows about its sender.
#[derive(Clone, Copy)]
pub(super) struct DiallerFacts<'a> {
    pub(super) lists_members: bool,
    /// Whether it lists only one member, which is live and has our name, but another address.
    pub(super) has_our_name: bool,
    /// Whether it lists only one member, which has our name and our address.
    pub(super) is_own_state: bool,
    /// Whether the sender has started the exchange on its own, and not for a join that may merge two clusters.
    pub(super) is_automatic: bool,
    /// Whether the sender is in our cluster. This may go through the whole state, so it is computed only if needed.
    pub(super) is_ours: &'a dyn Fn() -> bool,
}

impl Dialler {
    pub(super) fn of(facts: DiallerFacts<'_>) -> Self {
        if !facts.lists_members {
            Self::Checking
        } else if facts.has_our_name {
            Self::DuplicateName
        } else if facts.is_automatic && !(facts.is_ours)() {
            Self::Foreign
        } else if facts.is_own_state {
            Self::Ourselves
        } else {
            Self::Peer
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Dialler::{Checking, DuplicateName, Foreign, Ourselves, Peer};
    use super::*;

    #[test]
    fn who_has_dialled() {
        #[rustfmt::skip]
        let table = [
            // lists members, our name, own state   a join         automatic, ours  automatic, not ours
            (false,           false,    false,      [Checking,      Checking,       Checking]),
            (true,            true,     false,      [DuplicateName, DuplicateName,  DuplicateName]),
            (true,            false,    true,       [Ourselves,     Ourselves,      Foreign]),
            (true,            false,    false,      [Peer,          Peer,           Foreign]),
        ];
        for (lists_members, has_our_name, is_own_state, expected) in table {
            let found = [(false, false), (true, true), (true, false)].map(|(is_automatic, is_ours)| {
                let is_ours = &|| is_ours;
                Dialler::of(DiallerFacts { lists_members, has_our_name, is_own_state, is_automatic, is_ours })
            });
            assert_eq!(found, expected);
        }
    }
}
