/**
 * Keeps transactions that compete for keys in several shards from aborting each other for ever. Each of them can lock
 * some of the keys, and then all lose. So a transaction that has lost repeatedly takes a *turn* before its next attempt:
 * it locks an internal key in the lowest shard in which it has lost. Its competitors wait for the same key, and hold no
 * other lock meanwhile.
 *
 * Invariants:
 * 1. A turn is a prepared attempt of its own that is never decided, so it stores nothing and delays no reader.
 * 2. Correctness never depends on a turn. The shard releases an old one like any abandoned lock.
 */
import { isRingraftError, type ShardId } from '../../base/index.js';
import { Branch, gatesBucketId, type KeyName, StepKind, TransactionStatus } from '../../protocol/wire/index.js';
import type { CallScope } from '../call-scope.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import {
  alwaysFalseComparison,
  decodeStepResponse,
  finishTimeoutMs,
  type SubmitOperation,
  shardOf,
  stepOperation,
} from './steps.js';

/** A turn costs two more log entries, which an occasional conflict does not justify. */
const lossesBeforeTurns = 2;
/** Bounds the search for a key in a very small shard. A key in another shard serves too. */
const maxTurnKeyCandidates = 16_384;

export type TransactionTurnsDeps = {
  readonly routes: RoutingTable;
  readonly submit: SubmitOperation;
  readonly newIdentity: () => string;
};

/** The turns of one transaction. */
export class TransactionTurns {
  private lostConflictCount = 0;
  private contendedShard: { readonly shard: ShardId; key?: KeyName } | undefined;
  private heldTurn: { readonly key: KeyName; readonly attempt: Buffer } | undefined;
  private isSupported = true;

  constructor(private readonly deps: TransactionTurnsDeps) {}

  /** Records that an attempt was aborted, and keys of the shards that refused it. */
  recordLostConflict(keys: readonly KeyName[]): void {
    this.lostConflictCount++;
    for (const key of keys) {
      const shard = shardOf(this.deps.routes, key);
      if (this.contendedShard === undefined || shard < this.contendedShard.shard) this.contendedShard = { shard };
    }
  }

  get isNeeded(): boolean {
    return this.isSupported && this.lostConflictCount >= lossesBeforeTurns && this.contendedShard !== undefined;
  }

  /** Returns false if another transaction has the turn. `release` must follow, also after an error. */
  async acquire(timeoutMs: number, scope: CallScope): Promise<boolean> {
    const { routes, submit, newIdentity } = this.deps;
    if (this.contendedShard === undefined) return true;
    this.contendedShard.key ??= turnKeyOf(routes, this.contendedShard.shard);
    const { key } = this.contendedShard;
    const attempt = Buffer.from(newIdentity(), 'latin1');
    const step = { kind: StepKind.Prepare, attempt, home: key, comparisons: [alwaysFalseComparison(key)] };
    this.heldTurn = { key, attempt };
    try {
      if (
        decodeStepResponse(await submit(stepOperation(key, step), timeoutMs, scope)).status ===
        TransactionStatus.Prepared
      )
        return true;
    } catch (error) {
      // A cluster whose configuration once gave a bucket the id of the gates has no internal keys.
      if (!isRingraftError(error, 'NOT_FOUND')) throw error;
      this.isSupported = false;
    }
    this.heldTurn = undefined;
    return !this.isSupported;
  }

  /** Releases the turn, if one is held. Never rejects: the shard releases it otherwise. */
  async release(): Promise<void> {
    if (this.heldTurn === undefined) return;
    const { key, attempt } = this.heldTurn;
    this.heldTurn = undefined;
    const step = stepOperation(key, { kind: StepKind.Finish, attempt, keys: [key], branch: Branch.None });
    await (async () => this.deps.submit(step, finishTimeoutMs))().catch(() => {});
  }
}

/** Every client finds the same key. It is longer than the gates of unique values, so it is none of them. */
function turnKeyOf(routes: RoutingTable, shard: ShardId): KeyName {
  for (let candidate = 1; ; candidate++) {
    const keyName = { bucketId: gatesBucketId, key: Buffer.from(`turn${candidate}`) };
    if (candidate === maxTurnKeyCandidates || shardOf(routes, keyName) === shard) return keyName;
  }
}
