/** Adds uniqueness checks to the plan of a transaction, when a shard has demanded them or is likely to. */
import { type BucketId, type Clock, isRingraftError } from '../../base/index.js';
import type { ResolvedTransaction } from '../../protocol/calls/index.js';
import { OperationKind, type TransactionOperation } from '../../protocol/wire/index.js';
import type { MapSource } from '../cluster-map/map-source.js';
import type { RefusableTransaction } from '../transactions/recorded-refusals.js';
import { type CheckedTransaction, setsValue, type UniqueCheckOptions, type UniqueChecks } from './checks.js';

/**
 * The share of its timeout that a write may spend on a speculative check. A check needs every shard, while a write that
 * keeps its values needs only its own.
 */
export const speculativeCheckFraction = 1 / 4;
/** The limit for the speculative check of a transaction, for which the rest of its batch waits. */
const maxBatchCheckMs = 1000;

export type UniquePlannerDeps = {
  readonly clock: Clock;
  readonly maps: MapSource;
  readonly uniqueChecks: UniqueChecks;
  /** Throws once the client learns that the cluster was rolled back or bootstrapped again. */
  readonly checkHistory: () => void;
};

export class UniquePlanner {
  /** The buckets in which the last speculative check of a transaction was wasted. */
  private readonly bucketsWithoutNewValues = new Set<BucketId>();

  constructor(private readonly deps: UniquePlannerDeps) {}

  /** Called when a shard has refused the transaction for lack of a check. The cached map may not have the index yet. */
  async onCheckDemanded(transaction: ResolvedTransaction, timeoutMs: number): Promise<void> {
    const { thenDo, elseDo } = transaction;
    const knowsIndex = [...thenDo, ...elseDo].some((write) => this.deps.uniqueChecks.rulesOf(write) !== undefined);
    if (!knowsIndex) await this.fetchMap(timeoutMs);
    for (const { bucketId } of this.indexedWrites(transaction)) this.bucketsWithoutNewValues.delete(bucketId);
  }

  async fetchMap(timeoutMs: number): Promise<void> {
    await this.deps.maps.fetch(timeoutMs);
  }

  /** Returns undefined if an index or a bucket of the cached map no longer exists. */
  async check(transaction: RefusableTransaction, options: UniqueCheckOptions): Promise<CheckedTransaction | undefined> {
    this.deps.checkHistory();
    transaction.execution.scope.throwIfCancelled();
    try {
      return await this.deps.uniqueChecks.withUniquenessChecks(transaction, options);
    } catch (error) {
      if (isRingraftError(error, 'NOT_FOUND')) return undefined;
      throw error;
    }
  }

  /**
   * Checks a transaction of a batch before its first attempt, because a refusal for lack of the check would stop all
   * that follow it. Returns undefined if the transaction should run without a check.
   */
  async checkSpeculatively(
    transaction: RefusableTransaction,
    deadlineMs: number,
  ): Promise<CheckedTransaction | undefined> {
    const { clock, uniqueChecks } = this.deps;
    const writes = this.indexedWrites(transaction);
    // The check of an increment or append depends on its key's value, which earlier transactions are about to change.
    if (writes.some(({ kind }) => kind !== OperationKind.Put)) return undefined;
    if (writes.every(({ bucketId }) => this.bucketsWithoutNewValues.has(bucketId))) return undefined;
    const timeoutMs = Math.min(maxBatchCheckMs, speculativeCheckFraction * (deadlineMs - clock.nowMs()));
    const checkedTransaction = await uniqueChecks
      .withUniquenessChecks(transaction, { timeoutMs, mayBeStale: false })
      .catch(() => undefined);
    // An earlier transaction may yet free a value that is taken now.
    if (checkedTransaction?.thenRefusals?.length || checkedTransaction?.elseRefusals?.length) return undefined;
    if (checkedTransaction?.hasNewValues !== true) {
      for (const { bucketId } of writes) this.bucketsWithoutNewValues.add(bucketId);
      return undefined;
    }
    for (const { bucketId } of writes) this.bucketsWithoutNewValues.delete(bucketId);
    return checkedTransaction;
  }

  private indexedWrites({ thenDo, elseDo }: ResolvedTransaction): readonly TransactionOperation[] {
    return [...thenDo, ...elseDo].filter(
      (write) => setsValue(write) && this.deps.uniqueChecks.rulesOf(write) !== undefined,
    );
  }
}
