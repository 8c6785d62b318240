/** What can become of a key. Numbers are on the wire and on disk: never change them. */
export const KeyChange = { Put: 1, Delete: 2, Expire: 3 } as const;
export type KeyChange = (typeof KeyChange)[keyof typeof KeyChange];

/** As users are told. */
export const changeWords = {
  [KeyChange.Put]: 'put',
  [KeyChange.Delete]: 'del',
  [KeyChange.Expire]: 'expire',
} as const satisfies Readonly<Record<KeyChange, string>>;
export type ChangeWord = (typeof changeWords)[KeyChange];

/** undefined: it is none of the words. */
export const changeOfWord = (word: unknown): KeyChange | undefined =>
  Object.values(KeyChange).find((change) => changeWords[change] === word);
