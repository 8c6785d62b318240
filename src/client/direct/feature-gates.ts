/**
 * What only newer nodes know. While an older one may be there, no bucket keeps versions: to purge a key is to remove it then, and nobody can
 * be asked for its history. And there are no leases and no edits.
 */
import { type Clock, type Feature, levelFor, pause, RingraftError, supports } from '../../base/index.js';
import { type ClusterMap, levelOf, type Operation, OperationKind } from '../../protocol/wire/index.js';
import type { MapSource } from './map-source.js';
import type { Method } from './methods.js';
import { noOptions } from './options-taken.js';
import type { RoutingTable } from './routing-table.js';
import type { Submit } from './transactions/steps.js';
import type { ReadOptions, WriteOptions } from './types.js';

/** A new cluster has its level a moment after it can be written to. One that is being updated may take for ever: nobody waits for that twice. */
const maxWaitMs = 3000;
const lookEveryMs = 100;

export type LevelParts = { readonly clock: Clock; readonly maps: MapSource; readonly routes: RoutingTable };

type Asked = (ReadOptions & WriteOptions) | null;

const isAboutVersions = (kind: OperationKind, options: Asked): boolean =>
  kind === OperationKind.History || options?.revision !== undefined || options?.purge === true;

const isAboutLeases = (kind: OperationKind, options: Asked): boolean =>
  kind >= OperationKind.GrantLease || options?.lease !== undefined;

/** The feature that the operation needs, if any. Nobody has checked the options yet: they may be anything. */
function neededFeature(kind: OperationKind, options: Asked): Feature | undefined {
  if (kind === OperationKind.Edit) return 'edits';
  if (isAboutLeases(kind, options)) return 'leases';
  return isAboutVersions(kind, options) ? 'history' : undefined;
}

/** Whether the map does not say that all nodes know what is asked for. A newer one may. */
export function wantsNewerMap(map: ClusterMap, kind: OperationKind, options: Asked): boolean {
  const level = levelOf(map);
  if (supports(level, 'edits')) return false;
  const needed = neededFeature(kind, options);
  return needed !== undefined && !supports(level, needed);
}

/** `what`: for what, as words behind "is needed". */
export function lacksLevel(what: string, needed: Feature, level: number): RingraftError {
  const message = `feature level ${levelFor(needed)} is needed ${what}; the cluster has ${level} until all its nodes are updated`;
  return new RingraftError('CONFIG', message);
}

export class LevelWait {
  private wasInVain = false;

  constructor(private readonly parts: LevelParts) {}

  /** For a caller that knows that all nodes have the feature, which the cached map may not say yet. */
  onceKnown(wanted: Feature, submit: Submit): Submit {
    return async (operation, timeoutMs) => {
      if (!supports(levelOf(this.parts.routes.map), wanted)) await this.until(wanted, timeoutMs);
      return submit(operation, timeoutMs);
    };
  }

  /** The map may be from before all nodes knew what is asked for. */
  async untilAllKnow(
    asked: Iterable<{ readonly method: Pick<Method<unknown>, 'kind'>; readonly options?: Asked | undefined }>,
    timeoutMs: number,
  ): Promise<void> {
    if (supports(levelOf(this.parts.routes.map), 'edits')) return;
    let needed: Feature | undefined;
    for (const { method, options = noOptions } of asked) {
      const feature = neededFeature(method.kind, options);
      if (feature !== undefined && (needed === undefined || !supports(levelFor(needed), feature))) needed = feature;
    }
    if (needed !== undefined) await this.until(needed, timeoutMs);
  }

  /** Resolves once all nodes are known to have the feature, or that is not to be expected soon. */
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

/** Throws CONFIG for a question that an older node would take for another one. */
export function prepareForLevel(operation: Operation, map: ClusterMap): void {
  const level = levelOf(map);
  if (operation.kind === OperationKind.Edit && !supports(level, 'edits')) {
    throw lacksLevel('to change several members or fields in one write', 'edits', level);
  }
  if (supports(level, 'leases')) return;
  if (operation.kind >= OperationKind.GrantLease || operation.lease !== undefined)
    throw lacksLevel('for leases', 'leases', level);
  if (supports(level, 'history')) return;
  if (operation.kind === OperationKind.Purge) operation.kind = OperationKind.Delete;
  if (operation.kind === OperationKind.History) throw lacksLevel('to read versions of a value', 'history', level);
}
