/** Refuses a JSON file that needs `--key` as a whole, instead of rejecting each of its rows. */
import { type BadRecord, isBadRecord, maxSourceLength, type RecordGroups } from '../record.js';

const maxBufferedRows = 1000;

/**
 * If the first row has the wrong fields, holds the rows back until a valid one shows that the file has the form of an
 * export. Throws the first row's error if none comes.
 */
export async function* requireKeyOption(groups: RecordGroups): RecordGroups {
  let bufferedRows: readonly BadRecord[] | undefined = [];
  let bufferedLength = 0;
  try {
    for await (const group of groups) {
      if (bufferedRows === undefined) yield group;
      else if (!group.every(isBadRecord) || (bufferedRows[0] ?? group[0])?.error.fields.option !== 'key') {
        const releasedRows = [...bufferedRows, ...group];
        if (releasedRows.length > 0) bufferedRows = undefined;
        yield releasedRows;
      } else {
        bufferedRows = [...bufferedRows, ...group];
        bufferedLength += group.reduce((sum, { source }) => sum + source.length, 0);
        if (bufferedRows.length >= maxBufferedRows || bufferedLength > maxSourceLength) break;
        // The empty group lets the caller notice Ctrl-C.
        yield [];
      }
    }
  } catch (error) {
    yield bufferedRows ?? [];
    throw error;
  }
  const [first, second] = bufferedRows ?? [];
  if (first === undefined) return;
  // A single row with a key may be a faulty row of an export.
  if (second !== undefined || !/"key(b64)?"\s*:/i.test(first.source)) throw first.error;
  yield [first];
}
