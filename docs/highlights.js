// Highlights the words of a search, in its results and on the page to which a result leads. mdBook highlights every
// occurrence of their letters, so the `a` of a pasted message would mark most of the page.
"use strict";

{
  const LETTER = String.raw`[\p{L}\p{N}_]`;
  /** Names, flags, addresses and times count as one word, such as `web-1` and `10.0.0.8:7946`. */
  const WORD = new RegExp(`${LETTER}+(?:['./:-]${LETTER}+)*`, "gu");
  const content = document.getElementById("mdbook-content");
  const results = document.getElementById("mdbook-searchresults");
  const marker = new Mark(content);

  const wordsOf = (text) => text.toLowerCase().match(WORD) ?? [];
  const isCommon = (word) => word.length === 1 || Object.hasOwn(elasticlunr.defaultStopWords, word);

  /** Matches the words of `query` in the forms that `text` uses. The last word may be unfinished. */
  function patternOf(query, text) {
    const words = wordsOf(query);
    const vocabulary = [...new Set(wordsOf(text))];
    const byStem = Map.groupBy(vocabulary, elasticlunr.stemmer);
    const formsOf = (word) => {
      const completions = word === words.at(-1) ? vocabulary.filter((it) => it.startsWith(word)) : [];
      return [word, ...(byStem.get(elasticlunr.stemmer(word)) ?? completions)];
    };
    // A common word counts only next to its neighbour in the query, as in `swim why`, or if there is no other word.
    const rare = words.filter((word) => !isCommon(word));
    const pairs = words.slice(1).map((word, index) => [words[index], word]);
    const phrases = pairs.filter(([one, other]) => isCommon(one) !== isCommon(other)).map((pair) => pair.join(" "));
    const choices = rare.length > 0 ? [...phrases, ...rare.flatMap(formsOf)] : words;
    const longestFirst = choices.toSorted((one, other) => other.length - one.length);
    const source = longestFirst.join("|").replaceAll(".", "\\.").replaceAll(" ", "\\s+") || "(?!)";
    return new RegExp(`(?<!${LETTER})(?:${source})(?!${LETTER})`, "giu");
  }

  /** Replaces mdBook's marks, which it has set by now. As with mdBook's marks, a click removes them. */
  function markPage() {
    const query = new URLSearchParams(location.search).get("highlight");
    if (query === null) {
      return;
    }
    marker.unmark();
    marker.markRegExp(patternOf(query, content.innerText), {
      // The text of an SVG image would vanish inside a mark.
      exclude: ["text"],
      each: (mark) => mark.addEventListener("click", () => marker.unmark()),
    });
  }

  /** mdBook emphasises each word of a teaser that begins like a word of the query. */
  function trimEmphasis() {
    const emphasised = [...results.querySelectorAll("em")];
    const text = emphasised.map((word) => word.textContent).join(" ");
    const pattern = patternOf(document.getElementById("mdbook-searchbar").value, text);
    for (const word of emphasised.filter((word) => word.textContent.search(pattern) === -1)) {
      word.replaceWith(word.textContent);
    }
  }

  markPage();
  addEventListener("popstate", markPage);
  new MutationObserver(trimEmphasis).observe(results, { childList: true });
}
