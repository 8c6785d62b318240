/** How the NATS API carries the order of a client's calls (docs/client-authors.md). */
import { RingraftError } from '../../../base/index.js';

export const callOrderHeader = 'Ringraft-Order';

/** Marks a batch of operations on one key. */
export const keyBatchHeader = 'Kv-Key-Batch';

/** Marks a transaction that may have been executed before. The node looks for its outcome before it locks any key. */
export const resentHeader = 'Ringraft-Resent';

export type OrderedCall = { readonly writer: number; readonly sequence: number; readonly needsFence: boolean };

/** The writer, and the sequence of each call as the difference to the one before. `!` asks for a fence. */
export function formatCallOrder(calls: readonly OrderedCall[]): string {
  let text = String(calls[0]?.writer);
  let previousSequence = 0;
  for (const { sequence, needsFence } of calls) {
    text += needsFence ? ` ${sequence - previousSequence}!` : ` ${sequence - previousSequence}`;
    previousSequence = sequence;
  }
  return text;
}

const orderPattern = /^\d{1,15}(?: -?\d{1,15}!?)+$/;
const isInRange = (value: number): boolean => value > 0 && value < 2 ** 48;

/** Throws BAD_REQUEST unless the text describes `count` calls. */
export function parseCallOrder(text: string, count: number): OrderedCall[] {
  const tokens = orderPattern.test(text) ? text.split(' ') : [];
  const writer = Number(tokens.shift());
  let sequence = 0;
  const calls = tokens.map((token) => {
    const needsFence = token.endsWith('!');
    sequence += Number(needsFence ? token.slice(0, -1) : token);
    return { writer, sequence, needsFence };
  });
  if (isInRange(writer) && calls.length === count && calls.every((call) => isInRange(call.sequence))) return calls;
  const expectedFormat = 'a writer and one sequence for each operation, all from 1 to 2^48 - 1';
  throw new RingraftError('BAD_REQUEST', `header ${callOrderHeader} must be ${expectedFormat}`);
}

const transactionOperations: ReadonlySet<string> = new Set(['get', 'exists', 'put', 'del', 'incr', 'append', 'touch']);

/** Whether a transaction could do the same, so that a key's batch on a `txn` subject may contain the operation. */
export const isAllowedInTransaction = (
  name: string,
  { lease, purge, revision }: { readonly lease?: unknown; readonly purge?: unknown; readonly revision?: unknown },
): boolean => transactionOperations.has(name) && lease === undefined && purge !== true && revision === undefined;
