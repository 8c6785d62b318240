/**
 * One bucket under one subject prefix, and what its nodes have shown that they support. An application has no cluster map,
 * so it learns from refusals. The senders report them here, and ask here whether they must fall back for older nodes.
 */
import type { Random } from '../../base/index.js';
import { maxPipelinedTransactions } from '../core/index.js';
import { BucketSessions } from './exchange/bucket-sessions.js';
import type { RequestForms } from './request-forms.js';

/** A refusal is believed for this long, because the nodes may be upgraded. */
const refusalCooldownMs = 10_000;
/** Where order is not promised, the rest of a burst is sent at once after this many round trips, or it would time out. */
export const maxBestEffortRoundTrips = 16;
/** Nodes of release 0.4 refuse a request with more transactions. */
export const maxTransactionsOfOlderNodes = 128;

export class ApiBucketTarget {
  readonly sessions: BucketSessions;
  isLeaderless = false;
  /** Before this time, values are expected to be too large for a session to remember the results of reads. */
  hasLargeValuesUntilMs = Number.NEGATIVE_INFINITY;
  /** A feature level never falls, so this does not expire. */
  private hasReportedCallOrder = false;
  private noCallOrderUntilMs = Number.NEGATIVE_INFINITY;
  private noOrderedBatchesUntilMs = Number.NEGATIVE_INFINITY;
  private noLongBatchesUntilMs = Number.NEGATIVE_INFINITY;

  constructor(
    readonly prefix: string,
    readonly bucket: string,
    readonly requestForms: RequestForms,
    random: Random,
  ) {
    this.sessions = new BucketSessions(random);
  }

  /** Whether the cluster is known to keep the order of calls. */
  get keepsCallOrder(): boolean {
    return this.hasReportedCallOrder || this.sessions.isConfirmed;
  }

  /** Whether calls on one key, or transactions, may travel as one ordered batch. Nodes up to release 0.3 refuse that. */
  takesOrderedBatches(nowMs: number): boolean {
    return nowMs >= this.noOrderedBatchesUntilMs;
  }

  /** Whether the calls on one key are sent in order only as far as time allows. */
  isBestEffort(nowMs: number): boolean {
    return this.isLeaderless || !this.takesOrderedBatches(nowMs);
  }

  /** Whether calls on single keys may join a batch of transactions. */
  takesMixedBatches(nowMs: number): boolean {
    return !this.isBestEffort(nowMs) && nowMs >= this.noCallOrderUntilMs;
  }

  maxTransactionsPerBatch(nowMs: number): number {
    return nowMs < this.noLongBatchesUntilMs ? maxTransactionsOfOlderNodes : maxPipelinedTransactions;
  }

  onCallOrderReported(isKept: boolean, nowMs: number): void {
    if (isKept) this.hasReportedCallOrder = true;
    else if (!this.hasReportedCallOrder) this.noCallOrderUntilMs = nowMs + refusalCooldownMs;
  }

  onOrderedBatchRefused(nowMs: number): void {
    this.noOrderedBatchesUntilMs = nowMs + refusalCooldownMs;
  }

  onLongBatchRefused(nowMs: number): void {
    this.noLongBatchesUntilMs = nowMs + refusalCooldownMs;
  }
}
