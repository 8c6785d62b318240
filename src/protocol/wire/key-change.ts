import { KeyChange } from '../proto/index.js';

export { KeyChange };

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
