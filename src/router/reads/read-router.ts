/**
 * Routes a read by its consistency level, to the leader or to replicas. With `available`, it falls back to the
 * strongest level that can be served.
 *
 * Invariant: a result reports the level at which it was actually served. Without `available`, that is never weaker than
 * requested.
 */

import { type Clock, isRingraftError, RingraftError } from '../../base/index.js';
import type { ReadOptions } from '../../protocol/calls/index.js';
import { checkQuorumAndStaleness } from '../../protocol/calls/index.js';
import { ConsistencyLevel, type Operation, type OperationResult } from '../../protocol/wire/index.js';
import type { CallScope } from '../call-scope.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import { lostHistoryError } from '../pipeline/operation-errors.js';
import type { SubmitOperation } from '../transactions/steps.js';
import type { ReplicaReads } from './replica-reads.js';

/** The share of the remaining time that a level gets before the next weaker level is tried. */
const strongerLevelTimeFraction = 0.4;
const maxStrongerLevelMs = 1000;
/** Interval between checks of whether a shard can be read at a stronger level again. */
const probeIntervalMs = 500;
const weakerLevels = [ConsistencyLevel.Quorum, ConsistencyLevel.One] as const;

export type ReadRouterDeps = {
  readonly clock: Clock;
  readonly routes: RoutingTable;
  readonly replicaReads: ReplicaReads;
  /** Sends a read to the shard's leader. */
  readonly submitToLeader: SubmitOperation;
};

/** Whether the read goes only to the leader, with no replica options and no fallback. */
export function isLeaderOnlyRead(options: ReadOptions): boolean {
  const { consistency } = options;
  if (consistency === 'quorum' || consistency === 'one' || options.available === true) return false;
  return options.readQuorum === undefined && options.maxStalenessMs === undefined;
}

/** Whether the level is currently unavailable, so that a weaker one is worth trying. */
const isUnavailable = (error: unknown): boolean =>
  isRingraftError(error, 'NO_LEADER') ||
  isRingraftError(error, 'NO_QUORUM') ||
  isRingraftError(error, 'TIMEOUT') ||
  isRingraftError(error, 'BUSY') ||
  isRingraftError(error, 'UNREACHABLE');

export class ReadRouter {
  /** The time of the next probe, for each pair of shard and level that is unavailable. */
  private readonly nextProbeMsByLevel = new Map<string, number>();

  constructor(private readonly deps: ReadRouterDeps) {}

  async read(
    operation: Operation,
    ringPosition: number,
    options: ReadOptions,
    timeoutMs: number,
    scope: CallScope,
  ): Promise<OperationResult> {
    if (options.available !== true)
      return this.readAtLevel(operation.level, operation, ringPosition, options, timeoutMs, scope);
    const { clock, routes } = this.deps;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const { generation } = routes;
    const shard = routes.routeAt(ringPosition).id;
    const levels = [operation.level, ...weakerLevels.filter((level) => level > operation.level)];
    for (const level of levels) {
      if (routes.generation !== generation) throw lostHistoryError('no');
      const tryRead = (attemptTimeoutMs: number): Promise<OperationResult> =>
        this.readAtLevel(level, operation, ringPosition, options, attemptTimeoutMs, scope);
      const remainingMs = Math.max(1, deadlineMs - clock.nowMs());
      if (level === levels.at(-1)) return tryRead(remainingMs);
      const shardLevelKey = `${shard} ${level}`;
      if (this.nextProbeMsByLevel.has(shardLevelKey)) {
        this.probeUnavailableLevel(shardLevelKey, tryRead);
        continue;
      }
      try {
        return await tryRead(Math.min(strongerLevelTimeFraction * remainingMs, maxStrongerLevelMs));
      } catch (error) {
        if (!isUnavailable(error)) throw error;
        this.nextProbeMsByLevel.set(shardLevelKey, clock.nowMs() + probeIntervalMs);
      }
    }
    throw new RingraftError('TIMEOUT', `no response within ${timeoutMs} ms`);
  }

  /** Checks in the background whether an unavailable level works again. Reads do not wait for the check. */
  private probeUnavailableLevel(
    shardLevelKey: string,
    tryRead: (attemptTimeoutMs: number) => Promise<OperationResult>,
  ): void {
    const nowMs = this.deps.clock.nowMs();
    if (nowMs < (this.nextProbeMsByLevel.get(shardLevelKey) ?? nowMs)) return;
    this.nextProbeMsByLevel.set(shardLevelKey, nowMs + probeIntervalMs);
    tryRead(maxStrongerLevelMs).then(
      () => this.nextProbeMsByLevel.delete(shardLevelKey),
      () => {},
    );
  }

  private readAtLevel(
    level: ConsistencyLevel,
    operation: Operation,
    ringPosition: number,
    { readQuorum, maxStalenessMs }: ReadOptions,
    timeoutMs: number,
    scope: CallScope,
  ): Promise<OperationResult> {
    const request = { ...operation, level, maxStalenessMs: level === ConsistencyLevel.One ? (maxStalenessMs ?? 0) : 0 };
    if (level <= ConsistencyLevel.Lease) return this.deps.submitToLeader(request, timeoutMs, scope);
    return this.deps.replicaReads.read({ operation: request, ringPosition, timeoutMs, readQuorum, scope });
  }
}

export function checkReplicaOptions({ level }: Operation, options: ReadOptions): void {
  checkQuorumAndStaleness(options);
  if (options.available === true) return;
  if (options.readQuorum !== undefined && level !== ConsistencyLevel.Quorum) {
    throw new RingraftError('BAD_REQUEST', 'a read quorum requires consistency quorum');
  }
  if (options.maxStalenessMs !== undefined && level !== ConsistencyLevel.One) {
    throw new RingraftError('BAD_REQUEST', 'a maximum staleness requires consistency one');
  }
}
