/**
 * Routes a read by its consistency level, to the leader or to replicas. With `available`, it falls back to the
 * strongest level that can be served.
 *
 * Invariant: a result reports the level at which it was actually served. Without `available`, that is never weaker than
 * requested.
 */

import { type Clock, isRingraftError, RingraftError } from '../../base/index.js';
import { ConsistencyLevel, type Operation, type OperationResult } from '../../protocol/wire/index.js';
import type { ReadOptions } from '../core/index.js';
import { checkReadNumbers } from '../core/index.js';
import type { CallScope } from './call-scope.js';
import { prepareForLevel } from './feature-gates.js';
import { errorOfLostHistory } from './operation-errors.js';
import type { ReplicaReads } from './replica-reads.js';
import type { RoutingTable } from './routing-table.js';
import type { Submit } from './transactions/steps.js';

/** The share of the remaining time that a level gets before the next weaker level is tried. */
const strongerShare = 0.4;
const maxForStrongerMs = 1000;
/** Interval between checks of whether a shard can be read at a stronger level again. */
const probeEveryMs = 500;
const weakerLevels = [ConsistencyLevel.Quorum, ConsistencyLevel.One] as const;

export type ReadsParts = {
  readonly clock: Clock;
  readonly routes: RoutingTable;
  readonly replicas: ReplicaReads;
  /** Sends a read to the shard's leader. */
  readonly lead: Submit;
};

/** Whether the read goes only to the leader, with no replica options and no fallback. */
export function isPlain(options: ReadOptions): boolean {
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

export class Reads {
  /** The time of the next probe, for each pair of shard and level that is unavailable. */
  private readonly degraded = new Map<string, number>();

  constructor(private readonly parts: ReadsParts) {}

  async read(
    operation: Operation,
    ringPosition: number,
    options: ReadOptions,
    timeoutMs: number,
    scope: CallScope,
  ): Promise<OperationResult> {
    prepareForLevel(operation, this.parts.routes.map);
    if (options.available !== true) return this.at(operation.level, operation, ringPosition, options, timeoutMs, scope);
    const { clock, routes } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const { generation } = routes;
    const shard = routes.routeAt(ringPosition).id;
    const levels = [operation.level, ...weakerLevels.filter((level) => level > operation.level)];
    for (const level of levels) {
      if (routes.generation !== generation) throw errorOfLostHistory('no');
      const ask = (forMs: number): Promise<OperationResult> =>
        this.at(level, operation, ringPosition, options, forMs, scope);
      const leftMs = Math.max(1, deadlineMs - clock.nowMs());
      if (level === levels.at(-1)) return ask(leftMs);
      const name = `${shard} ${level}`;
      if (this.degraded.has(name)) {
        this.probe(name, ask);
        continue;
      }
      try {
        return await ask(Math.min(strongerShare * leftMs, maxForStrongerMs));
      } catch (error) {
        if (!isUnavailable(error)) throw error;
        this.degraded.set(name, clock.nowMs() + probeEveryMs);
      }
    }
    throw new RingraftError('TIMEOUT', `no response within ${timeoutMs} ms`);
  }

  /** Checks in the background whether an unavailable level works again. Reads do not wait for the check. */
  private probe(name: string, ask: (forMs: number) => Promise<OperationResult>): void {
    const nowMs = this.parts.clock.nowMs();
    if (nowMs < (this.degraded.get(name) ?? nowMs)) return;
    this.degraded.set(name, nowMs + probeEveryMs);
    ask(maxForStrongerMs).then(
      () => this.degraded.delete(name),
      () => {},
    );
  }

  private at(
    level: ConsistencyLevel,
    operation: Operation,
    ringPosition: number,
    { readQuorum, maxStalenessMs }: ReadOptions,
    timeoutMs: number,
    scope: CallScope,
  ): Promise<OperationResult> {
    const asked = { ...operation, level, maxStalenessMs: level === ConsistencyLevel.One ? (maxStalenessMs ?? 0) : 0 };
    if (level <= ConsistencyLevel.Lease) return this.parts.lead(asked, timeoutMs, scope);
    return this.parts.replicas.read({ operation: asked, ringPosition, timeoutMs, readQuorum, scope });
  }
}

export function checkReplicaOptions({ level }: Operation, options: ReadOptions): void {
  checkReadNumbers(options);
  if (options.available === true) return;
  if (options.readQuorum !== undefined && level !== ConsistencyLevel.Quorum) {
    throw new RingraftError('BAD_REQUEST', 'a read quorum requires consistency quorum');
  }
  if (options.maxStalenessMs !== undefined && level !== ConsistencyLevel.One) {
    throw new RingraftError('BAD_REQUEST', 'a maximum staleness requires consistency one');
  }
}
