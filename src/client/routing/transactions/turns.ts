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
import { isRingraftError, type ShardId, supports } from '../../../base/index.js';
import {
  Branch,
  gatesBucketId,
  type KeyName,
  levelOf,
  StepKind,
  TransactionStatus,
} from '../../../protocol/wire/index.js';
import type { CallScope } from '../call-scope.js';
import type { RoutingTable } from '../routing-table.js';
import { answerIn, finishTimeoutMs, neverHolds, type Submit, shardOf, stepOperation } from './steps.js';

/** A turn costs two more log entries, which an occasional conflict does not justify. */
const lossesBeforeTurns = 2;
/** Bounds the search for a key in a very small shard. A key in another shard serves too. */
const maxCandidates = 16_384;

export type TurnsParts = { readonly routes: RoutingTable; readonly submit: Submit; readonly newIdentity: () => string };

/** The turns of one transaction. */
export class Turns {
  private losses = 0;
  private contended: { readonly shard: ShardId; key?: KeyName } | undefined;
  private held: { readonly key: KeyName; readonly attempt: Buffer } | undefined;
  private isSupported = true;

  constructor(private readonly parts: TurnsParts) {}

  /** Records that an attempt was aborted, and keys of the shards that refused it. */
  noteLoss(keys: readonly KeyName[]): undefined {
    this.losses++;
    for (const key of keys) {
      const shard = shardOf(this.parts.routes, key);
      if (this.contended === undefined || shard < this.contended.shard) this.contended = { shard };
    }
  }

  get isNeeded(): boolean {
    if (this.losses < lossesBeforeTurns || this.contended === undefined) return false;
    return this.isSupported && supports(levelOf(this.parts.routes.map), 'uniqueIndexes');
  }

  /** Returns false if another transaction has the turn. `release` must follow, also after an error. */
  async take(timeoutMs: number, scope: CallScope): Promise<boolean> {
    const { routes, submit, newIdentity } = this.parts;
    if (this.contended === undefined) return true;
    this.contended.key ??= turnKeyOf(routes, this.contended.shard);
    const { key } = this.contended;
    const attempt = Buffer.from(newIdentity(), 'latin1');
    const step = { kind: StepKind.Prepare, attempt, home: key, comparisons: [neverHolds(key)] };
    this.held = { key, attempt };
    try {
      if (answerIn(await submit(stepOperation(key, step), timeoutMs, scope)).status === TransactionStatus.Prepared)
        return true;
    } catch (error) {
      // A cluster whose configuration once gave a bucket the id of the gates has no internal keys.
      if (!isRingraftError(error, 'NOT_FOUND')) throw error;
      this.isSupported = false;
    }
    this.held = undefined;
    return !this.isSupported;
  }

  /** Releases the turn, if one is held. Never rejects: the shard releases it otherwise. */
  async release(): Promise<void> {
    if (this.held === undefined) return;
    const { key, attempt } = this.held;
    this.held = undefined;
    const step = stepOperation(key, { kind: StepKind.Finish, attempt, keys: [key], branch: Branch.None });
    await (async () => this.parts.submit(step, finishTimeoutMs))().catch(() => {});
  }
}

/** Every client finds the same key. It is longer than the gates of unique values, so it is none of them. */
function turnKeyOf(routes: RoutingTable, shard: ShardId): KeyName {
  for (let candidate = 1; ; candidate++) {
    const name = { bucketId: gatesBucketId, key: Buffer.from(`turn${candidate}`) };
    if (candidate === maxCandidates || shardOf(routes, name) === shard) return name;
  }
}
