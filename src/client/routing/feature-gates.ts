/**
 * Feature gates of the direct client for a rolling upgrade. While the feature level is too low for history, no bucket
 * keeps versions, so a purge becomes a delete and a history read is refused. Leases, edits and `keepTtl` are also
 * refused below their levels.
 */
import { type Clock, type Feature, levelFor, pause, RingraftError, supports } from '../../base/index.js';
import {
  type ClusterMap,
  levelOf,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../protocol/wire/index.js';
import type { Method, ReadOptions, WriteOptions } from '../core/index.js';
import type { MapSource } from './map-source.js';
import type { RoutingTable } from './routing-table.js';

/**
 * Maximum wait for the feature level to rise. A new cluster reaches its level shortly after it accepts writes. A
 * rolling upgrade may take indefinitely long, so a client does not wait again after one wait has failed.
 */
const maxWaitMs = 3000;
const lookEveryMs = 100;

export type LevelParts = { readonly clock: Clock; readonly maps: MapSource; readonly routes: RoutingTable };

export type GivenOptions = (ReadOptions & WriteOptions) | null;

const isAboutVersions = (kind: OperationKind, options: GivenOptions): boolean =>
  kind === OperationKind.History || options?.revision !== undefined || options?.purge === true;

const isAboutLeases = (kind: OperationKind, options: GivenOptions): boolean =>
  kind >= OperationKind.GrantLease || options?.lease !== undefined;

/** The feature that the operation needs, if any. */
function neededFeature({ kind, tellsOldValue }: Method<unknown>, options: GivenOptions): Feature | undefined {
  if (kind === OperationKind.Edit) return 'edits';
  if (options?.keepTtl === true) return 'keptTtls';
  if (isAboutLeases(kind, options)) return 'leases';
  if (isAboutVersions(kind, options)) return 'history';
  return tellsOldValue ? 'oldValues' : undefined;
}

/** The feature that the operation needs and this map lacks, if any. A newer map may have it. */
export function missingFeature(map: ClusterMap, method: Method<unknown>, options: GivenOptions): Feature | undefined {
  const level = levelOf(map);
  if (supports(level, 'edits')) return undefined;
  const needed = neededFeature(method, options);
  return needed === undefined || supports(level, needed) ? undefined : needed;
}

/** `what` completes the phrase "is needed ...", for example "for leases". */
export function lacksLevel(what: string, needed: Feature, level: number): RingraftError {
  const message = `feature level ${levelFor(needed)} is needed ${what}, but the cluster has level ${level}; upgrade all its nodes`;
  return new RingraftError('CONFIG', message);
}

export class LevelWait {
  /** @deprecated Only declared, because release 0.3 exported the type of this internal class. */
  declare untilAllKnow: (
    calls: Iterable<{ readonly method: Pick<Method<unknown>, 'kind'>; readonly options?: GivenOptions | undefined }>,
    timeoutMs: number,
  ) => Promise<void>;
  private wasInVain = false;

  constructor(private readonly parts: LevelParts) {}

  /**
   * Wraps `submit` for a caller that knows that all nodes have the feature, although the cached map may not
   * show it yet.
   */
  onceKnown<Rest extends unknown[] = []>(
    wanted: Feature,
    submit: (operation: Operation, timeoutMs: number, ...rest: Rest) => Promise<OperationResult>,
  ): typeof submit {
    return async (operation, timeoutMs, ...rest) => {
      if (!supports(levelOf(this.parts.routes.map), wanted)) await this.until(wanted, timeoutMs);
      return submit(operation, timeoutMs, ...rest);
    };
  }

  /** Resolves once the cluster supports the feature, or the wait has timed out. The caller must check which. */
  async until(wanted: Feature, timeoutMs: number): Promise<void> {
    const { clock, maps, routes } = this.parts;
    const deadlineMs = clock.nowMs() + (this.wasInVain ? 0 : Math.min(timeoutMs / 2, maxWaitMs));
    while (!supports(levelOf(routes.map), wanted)) {
      await maps.fetch(timeoutMs);
      if (supports(levelOf(routes.map), wanted)) return;
      if (clock.nowMs() >= deadlineMs) {
        this.wasInVain = true;
        return;
      }
      await pause(clock, lookEveryMs);
    }
  }
}

/**
 * Downgrades a purge to a delete if necessary. Throws CONFIG for an operation that an older node would misinterpret.
 */
export function prepareForLevel(operation: Operation, map: ClusterMap): void {
  const level = levelOf(map);
  if (operation.kind === OperationKind.Edit && !supports(level, 'edits')) {
    throw lacksLevel('to change several members or fields in one write', 'edits', level);
  }
  if (operation.keepsTtl === true && !supports(level, 'keptTtls')) throw lacksLevel('for keepTtl', 'keptTtls', level);
  if (supports(level, 'leases')) return;
  if (operation.kind >= OperationKind.GrantLease || operation.lease !== undefined)
    throw lacksLevel('for leases', 'leases', level);
  if (supports(level, 'history')) return;
  if (operation.kind === OperationKind.Purge) operation.kind = OperationKind.Delete;
  if (operation.kind === OperationKind.History) throw lacksLevel('to read versions of a value', 'history', level);
}
