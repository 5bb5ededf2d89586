// The rule that every search box follows: each word must occur somewhere, in any order and in any case.

/** Double quotes around a word, or around the value in `key=value`, let it contain spaces. Phones type curly ones. */
const WORD = /([^\s=]+=)?("[^"]*"|[“„][^“”]*[“”])(?!\S)|\S+/g;

/** Split a search into its words. */
export function wordsOf(search) {
  return [...search.matchAll(WORD)].map(([word, key = "", quoted]) => (quoted ? key + quoted.slice(1, -1) : word));
}

/** Return whether a word occurs in one of the texts. Absent texts are skipped. */
export function hasWord(texts, word) {
  return texts.join(" ").toLowerCase().includes(word.toLowerCase());
}

/** Return whether every word of a search occurs in one of the texts. */
export function matchesWords(search, texts) {
  return wordsOf(search).every((word) => hasWord(texts, word));
}
