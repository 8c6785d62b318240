/**
 * Validates the writes of a coordinator that does not list the unique indexes it has checked, such as a client of
 * release 0.2.
 */
import { bytesToMapKey, emptyBytes } from '../../../base/index.js';
import {
  type BucketIndex,
  enforcesUniqueness,
  gatesBucketId,
  type MapBucket,
  OperationKind,
  StepKind,
  type TransactionOperation,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import { gatesOfValue, validateUniqueLists } from '../../../storage/state-machine/index.js';
import type { HostContext } from '../../multiraft/context.js';

/**
 * Returns an error if a put has more list elements than a unique index holds, because a client of release 0.2 does
 * not check the further ones for uniqueness. A key may keep a list that it already has. The key's current value is in
 * the cache, because the shard has just read it to refuse the client's first attempt.
 */
export function validateLegacyUniqueCheck(
  operation: TransactionOperation,
  { indexes = [] }: MapBucket,
  store: HostContext['store'],
): string | undefined {
  const { kind, bucketId, key, value, isUnique, checkedIndexes = emptyBytes } = operation;
  if (isUnique !== true || checkedIndexes.length > 0 || kind !== OperationKind.Put) return undefined;
  return validateUniqueLists(indexes.filter(enforcesUniqueness), key, value, () => {
    const cachedEntry = store.getCached(bucketId, key, 0);
    return typeof cachedEntry === 'object' ? cachedEntry.value?.value : undefined;
  });
}

/**
 * Whether the coordinator skipped one of these unique indexes. Below feature level 15 the shard cannot detect this. The
 * checked indexes are inferred from the step's gates (the internal keys on which writes of the same unique value
 * conflict), except in a Prepare step, which does not name all gates.
 */
export function lacksGateOfAny(
  indexes: readonly BucketIndex[],
  { kind, key, value }: TransactionOperation,
  step: TransactionStep,
): boolean {
  if (kind !== OperationKind.Put || step.kind === StepKind.Prepare) return false;
  const gates = [...step.keys, ...step.thenDo, ...step.elseDo].filter(({ bucketId }) => bucketId === gatesBucketId);
  const lockedGates = new Set(gates.map((gate) => bytesToMapKey(gate.key)));
  return gatesOfValue(indexes, key, value).some((gate) => !lockedGates.has(bytesToMapKey(gate)));
}
