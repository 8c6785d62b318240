/** The kinds of change to a key. The numbers are on the wire and on disk: never change them. */
export const KeyChange = { Put: 1, Delete: 2, Expire: 3 } as const;
export type KeyChange = (typeof KeyChange)[keyof typeof KeyChange];

/** The names of the changes in the public API. */
export const changeNames = {
  [KeyChange.Put]: 'put',
  [KeyChange.Delete]: 'del',
  [KeyChange.Expire]: 'expire',
} as const satisfies Readonly<Record<KeyChange, string>>;
export type ChangeName = (typeof changeNames)[KeyChange];

/** Returns undefined if `name` is not the name of a change. */
export const changeOfName = (name: unknown): KeyChange | undefined =>
  Object.values(KeyChange).find((change) => changeNames[change] === name);
