/**
 * A read between the writes of a key's batch. Its outcome is remembered, because a resent batch would otherwise read
 * what its own later writes have stored.
 */
import { CommandKind, digestOfValue, type LogCommand, OrderRefusal, okCode } from '../../../../protocol/wire/index.js';
import { type StoredValue, valueIn } from '../../records/stored-values.js';
import type { Outcome } from '../../sessions/outcome.js';
import { notFoundOutcome, refusedOutcome } from '../effect.js';

/** The outcome's `number` is the key's expiry time. */
export function loggedRead(
  { kind, maxValueBytes, expectedValue }: LogCommand,
  current: StoredValue | undefined,
): Outcome {
  if (current === undefined) return notFoundOutcome;
  const baseOutcome = { code: okCode, revision: current.revision, found: true, number: current.expiresAtMs };
  if (kind === CommandKind.Exists) return baseOutcome;
  const value = valueIn(current);
  if (expectedValue.length > 0) {
    return digestOfValue(value).equals(expectedValue)
      ? baseOutcome
      : refusedOutcome(OrderRefusal.ReadTooLarge, current);
  }
  if (maxValueBytes > 0 && value.length > maxValueBytes) return refusedOutcome(OrderRefusal.ReadTooLarge, current);
  // Copied, because a later write may reuse the memory.
  return { ...baseOutcome, oldValue: Buffer.from(value) };
}
