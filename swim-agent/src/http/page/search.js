// Decides what the search box finds, and what a search that finds nothing may have meant.
"use strict";

/** More suggestions than this would not fit into the notice. */
const HINTS_MAX = 3;

/** The columns of a member, or of a member's change, that are not empty. */
function columnsOf({ name, addr, shown, zone }) {
  return Object.entries({ name, address: addr, status: shown, zone }).filter(([, value]) => value);
}

const joined = (pairs) => pairs.map((pair) => pair.join("="));
const isPair = (word) => /.=./.test(word);

/** Each `key=value` that finds a member. An address may lack its port. */
function pairsOf(member) {
  const hosts = member.addr ? [["address", member.addr.replace(/^\[|\]?:\d+$/g, "")]] : [];
  return joined([...Object.entries(member.tags ?? {}), ...columnsOf(member), ...hosts]);
}

/** A value may contain spaces, so the matching pairs must be taken out of a search before it is split into words. */
function without(pairs, query) {
  return pairs.reduce((text, pair) => text.replaceAll(` ${pair} `, " "), ` ${query} `).toLowerCase();
}

/**
 * Whether a member, or a member's change, contains every word of the search. Case is ignored, except that a `key=value`
 * must equal a whole tag or column.
 */
function isSought(member, query) {
  const columns = columnsOf(member);
  const tags = joined(Object.entries(member.tags ?? {}));
  const text = [...columns.map(([, value]) => value), ...tags].join("\n").toLowerCase();
  const isFound = (word) => text.includes(word) || columns.some(([key]) => word === `${key}=`);
  return without(pairsOf(member), query).split(/\s+/).every((word) => !isPair(word) && isFound(word));
}

/** The members' pairs that an unknown `key=value` of the search equals except for case, or else is a part of. */
function nearMisses(members, query) {
  const pairs = [...new Set(members.flatMap(pairsOf))];
  const rest = without(pairs, query);
  const words = rest.split(/\s+/).filter(isPair);
  const equal = pairs.filter((pair) => rest.includes(` ${pair.toLowerCase()} `));
  const near = equal.length > 0 ? equal : pairs.filter((pair) => words.some((it) => pair.toLowerCase().includes(it)));
  return near.sort(names.compare).slice(0, HINTS_MAX);
}
