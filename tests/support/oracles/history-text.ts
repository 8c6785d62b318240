/** The text form of a history, in which a failed test saves it. */
import { messageOf, RingraftError } from '../../../src/base/index.js';
import {
  type HistoryRecord,
  isObject,
  isTransaction,
  type OperationHistory,
  validateRecord,
} from '../../../src/tools/linearizability/index.js';

/** Encodes one JSON object per line. JSON has no `Infinity`, so it is written as null. */
export const encodeHistory = (history: OperationHistory<HistoryRecord>): string =>
  history
    .map((record) => {
      const { client, invoked, completed, input, output } = record;
      const completedOrNull = completed === Number.POSITIVE_INFINITY ? null : completed;
      const key = isTransaction(record) ? undefined : record.key;
      return `${JSON.stringify({ client, invoked, completed: completedOrNull, key, input, output })}\n`;
    })
    .join('');

/** Decodes a history, skipping empty lines. Throws BAD_REQUEST with the line number for an invalid line. */
export function decodeHistory(text: string): HistoryRecord[] {
  const records: HistoryRecord[] = [];
  for (const [index, line] of text.split('\n').entries()) {
    if (line.trim() === '') continue;
    const lineError = (description: string, cause?: unknown) =>
      new RingraftError('BAD_REQUEST', `history line ${index + 1}: ${description}`, {
        cause,
        fields: { line: index + 1 },
      });
    let parsed: unknown;
    try {
      parsed = JSON.parse(line);
    } catch (error) {
      throw lineError(`not JSON: ${messageOf(error)}`, error);
    }
    if (!isObject(parsed)) throw lineError('not an object');
    const record = parsed.completed === null ? { ...parsed, completed: Number.POSITIVE_INFINITY } : parsed;
    const problem = validateRecord(record);
    if (problem !== undefined) throw lineError(problem);
    records.push(record as HistoryRecord);
  }
  return records;
}
