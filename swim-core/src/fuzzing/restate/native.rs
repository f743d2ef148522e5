//! Re-encoding of what exists only in the native format.

use alloc::vec::Vec;

use crate::wire::codec::Codec;
use crate::wire::message::anti_entropy::{self, Compare, Digest, Fingerprints, Step};
use crate::wire::message::tree::{self, TreePacket};
use crate::wire::message::{FromCluster, ProbeDigest, PushPullHeader, StreamMessage};
use crate::wire::reader::Reader;
use crate::wire::serf::event_log::{Found, Header, Request};
use crate::wire::serf::{Confirmation, ValuesUpdate, Wanted, encode_tags};
use crate::wire::tunnel::{Greeting, Record};
use crate::wire::zone;

/// Decodes the bytes and appends the encoded result. `None` if they cannot be decoded.
pub(in crate::fuzzing) type Restate = fn(&[u8], &mut Vec<u8>) -> Option<()>;

/// Whole messages begin with their kind byte, which need not be right.
pub(in crate::fuzzing) const FORMS: [(&str, Restate); 14] = [
    ("news", news),
    ("compare", compare),
    ("push/pull", push_pull),
    ("greeting", |bytes, out| Greeting::read(bytes).map(|greeting| greeting.write(out))),
    ("records", records),
    ("digest", |bytes, out| Digest::read(bytes).map(|digest| digest.write(out))),
    ("digest of a probe", |bytes, out| ProbeDigest::read(bytes).map(|digest| digest.write(out))),
    ("values", values),
    ("values wanted", |bytes, out| Wanted::read_all(bytes).ok().map(|all| all.iter().for_each(|one| one.write(out)))),
    ("header of an event", |bytes, out| Header::read_optional(&mut Reader::new(bytes)).map(|header| header.write(out))),
    ("events wanted", |bytes, out| {
        Request::read(bytes).map(|(request, wanted)| request.write(&Vec::from_iter(wanted), out))
    }),
    ("events found", events_found),
    ("confirmation", |bytes, out| Confirmation::decode(bytes.get(1..)?).ok().map(|it| out.extend(it.encode()))),
    ("zone", zone),
];

fn news(bytes: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let packet = TreePacket::read(bytes.get(1..)?).ok()?;
    let (acks, items): (Vec<_>, Vec<_>) = (packet.acks().collect(), packet.items().flatten().collect());
    tree::write(packet.id, packet.cluster, &acks, items.into_iter(), out);
    Some(())
}

fn compare(bytes: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let Compare { sender, cluster, set, step } = Compare::read(bytes.get(1..)?).ok()?;
    anti_entropy::begin(sender, cluster, set, out);
    let all = |prints: Fingerprints<'_>| prints.iter().collect::<Vec<_>>();
    match step {
        Step::Sums(sums) => anti_entropy::sums(&all(sums), out),
        Step::List(list) => anti_entropy::list(list.ranges, &all(list.present), &all(list.gone), out),
        Step::Wanted(wanted) => anti_entropy::wanted(&all(wanted), out),
        Step::Items(items) => {
            anti_entropy::items(out);
            items.for_each(|item| anti_entropy::item(item, out));
        }
        Step::Fetch(request) => anti_entropy::fetch(request, out),
        Step::Found(answer) => anti_entropy::found(answer, out),
    }
    Some(())
}

/// With the identities, the seeding and the generations.
fn push_pull(bytes: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let codec = Codec::Native;
    let from = FromCluster::read(codec, bytes);
    let StreamMessage::PushPull(state) = codec.decode_stream(bytes).ok()? else { return None };
    let generations = codec.push_pull_generations(bytes);
    assert_eq!(generations.len(), state.entries.len(), "one generation for each entry of {bytes:02x?}");
    let entries = state.entries.len() as u32;
    let user_state_len = state.user_state.len() as u32;
    codec.begin_push_pull_from(&PushPullHeader { join: state.join, entries, user_state_len }, &from, out);
    state.entries.iter().zip(generations).for_each(|(entry, of)| codec.push_pull_entry_of(entry, of, out));
    out.extend_from_slice(state.user_state);
    Some(())
}

fn records(bytes: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let mut rest = &mut bytes.to_vec()[..];
    while let Some((record, packet)) = Record::read(&mut rest).ok()? {
        record.write(packet, out);
    }
    assert_eq!([&out[..], rest].concat(), bytes, "the records and the incomplete rest are all that has arrived");
    Some(())
}

fn values(bytes: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let ValuesUpdate { owner, generation, since, version, entries } = ValuesUpdate::read(bytes.get(1..)?).ok()?;
    ValuesUpdate::write((owner, generation), (since, version), Vec::from_iter(entries).into_iter(), out);
    Some(())
}

fn events_found(bytes: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let reader = &mut Reader::new(bytes);
    core::iter::from_fn(|| Found::read(reader)).map(|part| part.write(out)).last()
}

fn zone(meta: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let name = zone::read(meta)?;
    encode_tags(core::iter::empty::<(&[u8], &[u8])>(), out);
    zone::write(Some(name), out);
    Some(())
}
