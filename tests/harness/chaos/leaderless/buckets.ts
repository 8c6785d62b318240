/**
 * The client operations on the four leaderless buckets (siblings, last write wins, counter and set), and the checks of
 * a key's final value. Each value is written by one call only, so a value identifies its write.
 */
import { type Random, randomBetween } from '../../../../src/base/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import type { MergeKind } from '../../../../src/protocol/wire/index.js';
import { chance, pick } from '../../../../src/tools/checker/index.js';
import {
  checkLastWriteWins,
  checkSiblings,
  counterBounds,
  type LeaderlessViolation,
  type LeaderlessWriteRecord,
} from '../../checker/leaderless.js';

export const leaderlessBucketNames = ['carts', 'profiles', 'likes', 'tags'] as const;
export type LeaderlessBucketName = (typeof leaderlessBucketNames)[number];

export const mergeKindByBucket: Readonly<Record<LeaderlessBucketName, MergeKind>> = {
  carts: 'siblings',
  profiles: 'newest',
  likes: 'counter',
  tags: 'set',
};

/** The values and the causal context that a response returned. */
export type KeyObservation = {
  readonly values: readonly string[];
  readonly context: string;
  /** The bucket's quorum was met by the key's own replicas, without fallback replicas. */
  readonly isQuorumMet: boolean;
};

type ResponseInfo = { readonly context?: string; readonly quorum?: 'met' | 'missed' };

const observationOf = ({ context = '', quorum }: ResponseInfo, values: readonly string[]): KeyObservation => ({
  values,
  context,
  isQuorumMet: quorum === 'met',
});

/** The effect of a write, without its timing. */
type LeaderlessEffect = Pick<LeaderlessWriteRecord, 'value' | 'seenValues' | 'mayReplace'> & {
  /** The amount of an increment, or 0 for other writes. */
  readonly by: number;
};

export type LeaderlessWrite = LeaderlessWriteRecord &
  LeaderlessEffect & { readonly client: string; readonly description: string };

export type LeaderlessAction = {
  /** A human-readable description. */
  readonly description: string;
  /** Undefined for a read. */
  readonly effect: LeaderlessEffect | undefined;
  /** Rejects with the client's error. */
  run(client: KeyClient, bucket: string, key: string, timeoutMs: number): Promise<KeyObservation>;
};

/** The apparent clock skew that is tolerated between processes on one machine. */
const skewMs = 50;

const noValues: readonly string[] = [];

/** Reads a key from one node if `isSingleNode` is set, and otherwise with the bucket's read quorum. */
export async function readKey(
  client: KeyClient,
  bucket: LeaderlessBucketName,
  key: string,
  timeoutMs: number,
  isSingleNode = false,
): Promise<KeyObservation> {
  const options = { timeoutMs, ...(isSingleNode ? { consistency: 'one' as const } : {}) };
  if (bucket === 'tags') {
    const response = await client.members(bucket, key, options);
    return observationOf(response, response.members.map(String));
  }
  const response = await client.lookUp(bucket, key, options);
  const { item } = response;
  return observationOf(response, item === undefined ? noValues : (item.siblings ?? [item.value]).map(String));
}

const readAction = (bucket: LeaderlessBucketName, isSingleNode: boolean): LeaderlessAction => ({
  description: isSingleNode ? 'get from one node' : 'get',
  effect: undefined,
  run: (client, _, key, timeoutMs) => readKey(client, bucket, key, timeoutMs, isSingleNode),
});

const describeContext = (observation: KeyObservation | undefined): string =>
  observation === undefined ? '' : ` having seen ${observation.values.join(', ') || 'nothing'}`;

const contextOptions = (observation: KeyObservation | undefined): { readonly context?: string } =>
  observation === undefined ? {} : { context: observation.context };

/** A put without a context replaces the values that its coordinator knows. */
function putAction(value: string, observation: KeyObservation | undefined): LeaderlessAction {
  const seenValues = observation?.values ?? noValues;
  return {
    description: `put ${value}${describeContext(observation)}`,
    effect: { value, seenValues, mayReplace: observation === undefined ? 'everything' : noValues, by: 0 },
    async run(client, bucket, key, timeoutMs) {
      return observationOf(await client.put(bucket, key, value, { ...contextOptions(observation), timeoutMs }), [
        ...seenValues,
        value,
      ]);
    },
  };
}

function deleteAction(observation: KeyObservation | undefined): LeaderlessAction {
  const seenValues = observation?.values ?? noValues;
  return {
    description: `del${describeContext(observation)}`,
    effect: { value: null, seenValues, mayReplace: observation === undefined ? 'everything' : noValues, by: 0 },
    async run(client, bucket, key, timeoutMs) {
      return observationOf(await client.delete(bucket, key, { ...contextOptions(observation), timeoutMs }), seenValues);
    },
  };
}

const addAction = (member: string): LeaderlessAction => ({
  description: `add ${member}`,
  effect: { value: member, seenValues: noValues, mayReplace: noValues, by: 0 },
  async run(client, bucket, key, timeoutMs) {
    return observationOf(await client.add(bucket, key, member, { timeoutMs }), [member]);
  },
});

function removeAction(member: string, observation: KeyObservation | undefined): LeaderlessAction {
  const seenValues = observation?.values.includes(member) === true ? [member] : noValues;
  return {
    description: `remove ${member}${describeContext(observation)}`,
    effect: { value: null, seenValues, mayReplace: observation === undefined ? [member] : noValues, by: 0 },
    async run(client, bucket, key, timeoutMs) {
      return observationOf(
        await client.remove(bucket, key, member, { ...contextOptions(observation), timeoutMs }),
        seenValues,
      );
    },
  };
}

const incrementAction = (by: number): LeaderlessAction => ({
  description: `incr ${by}`,
  effect: { value: null, seenValues: noValues, mayReplace: noValues, by },
  async run(client, bucket, key, timeoutMs) {
    return observationOf(await client.incr(bucket, key, by, { timeoutMs }), noValues);
  },
});

/** A write without a context. */
export function plainWrite(bucket: LeaderlessBucketName, value: string): LeaderlessAction {
  if (bucket === 'likes') return incrementAction(1);
  return bucket === 'tags' ? addAction(value) : putAction(value, undefined);
}

/**
 * Draws the next operation. `observation` is the latest response that any client received for this key. `freshValue` is a value
 * that has never been written.
 */
export function drawAction(
  random: Random,
  bucket: LeaderlessBucketName,
  observation: KeyObservation | undefined,
  freshValue: string,
): LeaderlessAction {
  if (chance(random, 40)) return readAction(bucket, chance(random, 25));
  const usedObservation = chance(random, 75) ? observation : undefined;
  switch (bucket) {
    case 'likes':
      return incrementAction(pick(random, [1, 1, 2, 5, -1]));
    case 'tags': {
      const knownValues = observation?.values ?? noValues;
      return knownValues.length > 0 && chance(random, 40)
        ? removeAction(pick(random, knownValues), usedObservation)
        : addAction(freshValue);
    }
    default:
      return randomBetween(random, 1, 10) === 1
        ? deleteAction(usedObservation)
        : putAction(freshValue, usedObservation);
  }
}

/** Checks a key's final values against its writes. `finalValues` is what all replicas hold. */
export function findViolations(
  bucket: LeaderlessBucketName,
  writes: readonly LeaderlessWrite[],
  finalValues: readonly string[],
): readonly LeaderlessViolation<LeaderlessWrite>[] {
  switch (bucket) {
    case 'likes': {
      const increments = writes.map((write) => ({ by: write.by, isAcknowledged: Number.isFinite(write.completed) }));
      const { min, max } = counterBounds(increments);
      const count = Number(finalValues[0] ?? 0);
      return count >= min && count <= max
        ? []
        : [{ kind: 'miscounted', value: `${count}, not ${min} to ${max}`, writes }];
    }
    case 'profiles':
      return checkLastWriteWins(writes, finalValues[0] ?? null, skewMs);
    default:
      return checkSiblings(writes, finalValues);
  }
}
