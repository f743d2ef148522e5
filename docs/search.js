// Ranks the results of the site's search. mdBook's own ranking ignores hyphens, stop words and the order of words, so
// it cannot find a flag, a command such as `why`, or a pasted message.
//
// This is Okapi BM25 over three kinds of terms: words, pairs of adjacent words, and flags.
"use strict";

{
  const WORD = /[\p{L}\p{N}]+/gu;
  const FLAG = /(?<![\w-])--?([a-z][\w-]*)/g;
  /** How much a match counts in each part of a section. The breadcrumbs include the title of its page. */
  const WEIGHTS = { title: 2, breadcrumbs: 0.5, body: 1 };
  /** A pair counts less than a word, because both its words count too. */
  const PAIR_WEIGHT = 0.5;
  /** BM25's usual parameters: how soon repetitions stop counting, and how much a long text is discounted. */
  const SATURATION = 1.2;
  const LENGTH_DISCOUNT = 0.75;
  /** The addresses and times in a pasted message would only match the manual's examples. */
  const FIGURES = /\d+(?:[.:/]\d+){2,}/g;
  /** A query with one of these words is probably a message, for which the page with that title counts double. */
  const SIGNS_OF_MESSAGES = {
    Troubleshooting: /\b(?:err|error|warn|warning|failed|cannot)\b/i,
    "Log events": /\b(?:TRACE|DEBUG|INFO|WARN|ERR|ERROR)\b/,
  };

  const stems = new Map();
  function stem(word) {
    if (!stems.has(word)) {
      stems.set(word, elasticlunr.stemmer(word));
    }
    return stems.get(word);
  }

  function termsOf(text) {
    const lower = text.toLowerCase();
    const words = (lower.match(WORD) ?? []).map(stem);
    const pairs = words.slice(1).map((word, index) => `${words[index]} ${word}`);
    const flags = Array.from(lower.matchAll(FLAG), ([, name]) => `-${name}`);
    return [...words, ...pairs, ...flags];
  }

  /** Maps each term to the sections that contain it, and each of those to its score. */
  function scoresByTerm(sections) {
    const scores = new Map();
    for (const [part, weight] of Object.entries(WEIGHTS)) {
      const texts = sections.map((section) => termsOf(section[part]));
      const meanLength = texts.reduce((sum, terms) => sum + terms.length, 0) / texts.length;
      for (const [index, terms] of texts.entries()) {
        const damping = SATURATION * (1 - LENGTH_DISCOUNT + (LENGTH_DISCOUNT * terms.length) / meanLength);
        for (const [term, { length: count }] of Map.groupBy(terms, (term) => term)) {
          if (!scores.has(term)) {
            scores.set(term, new Map());
          }
          add(scores.get(term), sections[index], (weight * count) / (count + damping));
        }
      }
    }
    return scores;
  }

  function add(scores, section, score) {
    scores.set(section, (scores.get(section) ?? 0) + score);
  }

  /** The last word of a query may be unfinished. If the manual lacks it, this returns the terms that complete it. */
  function completions(query, index) {
    const last = query.toLowerCase().match(WORD)?.at(-1);
    if (last === undefined || index.has(stem(last))) {
      return [];
    }
    return [...stems].filter(([word]) => word.startsWith(last)).map(([, term]) => term);
  }

  /**
   * BM25 gives a common word such as `members` hardly any weight, even in a title. So the command of that name comes
   * first, then the sections with exactly that title, and then the rest.
   */
  function precedence(section, query) {
    const title = section.title.toLowerCase();
    const name = query.toLowerCase().replace(/\s+/g, " ");
    return [name, `swim ${name}`].indexOf(title) + 1;
  }

  let index;
  elasticlunr.Index.prototype.search = function (query) {
    const sections = Object.values(this.documentStore.docs);
    index ??= scoresByTerm(sections);

    const favoured = Object.keys(SIGNS_OF_MESSAGES).filter((page) => SIGNS_OF_MESSAGES[page].test(query));
    const text = favoured.length > 0 ? query.replace(FIGURES, " ") : query;
    const totals = new Map();
    for (const term of new Set([...termsOf(text), ...completions(text, index)])) {
      const scores = index.get(term) ?? new Map();
      const rarity = Math.log(1 + (sections.length - scores.size + 0.5) / (scores.size + 0.5));
      const weight = term.includes(" ") ? PAIR_WEIGHT : 1;
      for (const [section, score] of scores) {
        const boost = favoured.some((page) => section.breadcrumbs.startsWith(page)) ? 2 : 1;
        add(totals, section, rarity * weight * boost * score);
      }
    }
    const results = Array.from(totals, ([doc, score]) => ({ ref: doc.id, doc, score, rank: precedence(doc, query) }));
    return results.sort((one, other) => other.rank - one.rank || other.score - one.score);
  };

  // mdBook searches only after a key, so it would ignore text that is pasted from a menu.
  const field = document.getElementById("mdbook-searchbar");
  field.addEventListener("input", () => field.dispatchEvent(new KeyboardEvent("keyup")));
}
