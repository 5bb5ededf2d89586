// The rule that every search box follows: each word must occur somewhere, in any order and in any case.

/** Split a search into its words. */
export const wordsOf = (search) => search.split(/\s+/).filter(Boolean);

/** Return whether every word of a search occurs in one of the texts. Absent texts are skipped. */
export function matchesWords(search, texts) {
  const text = texts.join(" ").toLowerCase();
  return wordsOf(search.toLowerCase()).every((word) => text.includes(word));
}
