/** Refuses a JSON file that needs `--key` as a whole, instead of rejecting each of its rows. */
import { type BadRecord, type Groups, isBad, maxSourceLength } from './record.js';

const maxHeldRows = 1000;

/**
 * If the first row has the wrong fields, holds the rows back until a valid one shows that the file has the form of an
 * export. Throws the first row's error if none comes.
 */
export async function* refusingWithoutKey(groups: Groups): Groups {
  let held: readonly BadRecord[] | undefined = [];
  let length = 0;
  try {
    for await (const group of groups) {
      if (held === undefined) yield group;
      else if (!group.every(isBad) || (held[0] ?? group[0])?.error.fields.option !== 'key') {
        const all = [...held, ...group];
        if (all.length > 0) held = undefined;
        yield all;
      } else {
        held = [...held, ...group];
        length += group.reduce((sum, { source }) => sum + source.length, 0);
        if (held.length >= maxHeldRows || length > maxSourceLength) break;
        // The empty group lets the caller notice Ctrl-C.
        yield [];
      }
    }
  } catch (error) {
    yield held ?? [];
    throw error;
  }
  const [first, second] = held ?? [];
  if (first === undefined) return;
  // A single row with a key may be a faulty row of an export.
  if (second !== undefined || !/"key(b64)?"\s*:/i.test(first.source)) throw first.error;
  yield [first];
}
