/**
 * Runs the checks of unique indexes that the map lists as due, on the manager. They run beside its other steps, because
 * one may take minutes. The next manager begins them again.
 *
 * Invariants:
 * 1. A verdict changes the map only while its own check is due. Any withdrawal of the constraint ends that check.
 * 2. The keys of duplicates stay out of the map. A client that misses them declares the index again.
 */
import { Backoff, isRingraftError, pauseUnlessAborted, type Runtime } from '../../base/index.js';
import { type DuplicateIndexValues, findIndexById, type UniqueCheckState } from '../../protocol/wire/index.js';
import { abridgeDuplicates, type IndexClient, isAllUnique, UniqueCheck } from '../../router/admin-tasks/index.js';
import { type CheckId, draftCheckStep } from './commands/index-commands.js';
import type { MapKeeper } from './map/map-keeper.js';

/** Each comparison needs a few megabytes. */
const maxRunningChecks = 8;
const backoff = new Backoff(10, 250);
/** How long the duplicates of a failed check are kept for the clients that wait for it. */
const failureRetentionMs = 60_000;
/** Bounds the memory of one failure, and the response that has it. */
const maxFailureBytes = 1024 * 1024;

export type UniqueReconcilerDeps = Pick<Runtime, 'clock'> & {
  readonly connectClient: () => Promise<IndexClient>;
  readonly onFatal: (error: unknown) => void;
};

type RunningCheck = CheckId & { readonly check: UniqueCheck; readonly controller: AbortController };
type Failure = NonNullable<UniqueCheckState['failure']>;

function withinFailureBytes(duplicates: DuplicateIndexValues): DuplicateIndexValues {
  let abridged = duplicates;
  for (let maxListed = 64; Buffer.byteLength(JSON.stringify(abridged)) > maxFailureBytes; maxListed /= 2)
    abridged = abridgeDuplicates(duplicates, maxListed);
  return abridged;
}

export class UniqueReconciler {
  /** By index id, like the failures. */
  private readonly runningChecks = new Map<number, RunningCheck>();
  private readonly failures = new Map<number, Failure & { readonly atMs: number }>();
  private isStopped = false;

  constructor(
    private readonly deps: UniqueReconcilerDeps,
    private readonly mapKeeper: MapKeeper,
  ) {}

  /** Ends the checks that are no longer due, and starts those that are. Called after each change of the map. */
  reconcile(): void {
    const dueEpochs = new Map<number, number>();
    for (const { indexes = [], isRemoved } of this.isStopped ? [] : this.mapKeeper.current.buckets)
      for (const { id, check } of indexes) if (check !== undefined && !isRemoved) dueEpochs.set(id, check.epoch);
    for (const { indexId, epoch, controller } of this.runningChecks.values()) {
      if (dueEpochs.get(indexId) === epoch) continue;
      controller.abort();
      this.runningChecks.delete(indexId);
    }
    for (const [indexId, epoch] of [...dueEpochs].sort(([, a], [, b]) => a - b))
      if (!this.runningChecks.has(indexId) && this.runningChecks.size < maxRunningChecks)
        this.start({ indexId, epoch });
    for (const [indexId, { atMs }] of this.failures)
      if (this.deps.clock.nowMs() - atMs > failureRetentionMs) this.failures.delete(indexId);
  }

  stop(): void {
    this.isStopped = true;
    this.reconcile();
  }

  stateOf(indexId: number): UniqueCheckState {
    const { epoch, buckets } = this.mapKeeper.current;
    const found = findIndexById(buckets, indexId);
    if (found === undefined) return { epoch };
    const failure = this.failures.get(indexId);
    const steps = [...this.runningChecks.values()].reduce((sum, { check }) => sum + check.progress.steps, 0);
    const queued = { phase: 'waiting for the checks of other indexes', fraction: 0, steps };
    return {
      epoch,
      bucket: found.bucket,
      ...(found.index.check && { progress: this.runningChecks.get(indexId)?.check.progress ?? queued }),
      ...(failure && { failure: { checkEpoch: failure.checkEpoch, duplicates: failure.duplicates } }),
    };
  }

  private start(id: CheckId): void {
    const { mapKeeper } = this;
    const enforce = () => mapKeeper.change((map) => draftCheckStep(map, id, 'built'));
    const controller = new AbortController();
    const deps = { clock: this.deps.clock, signal: controller.signal, readMap: () => mapKeeper.current, enforce };
    const running = { ...id, check: new UniqueCheck(deps, id.indexId), controller };
    this.runningChecks.set(id.indexId, running);
    this.run(running).catch(this.deps.onFatal);
  }

  /** Runs until `reconcile` ends the check, which the commit of its verdict causes too. */
  private async run(running: RunningCheck): Promise<void> {
    const { clock, connectClient } = this.deps;
    const {
      check,
      controller: { signal },
    } = running;
    for (let round = 0; ; round++) {
      await pauseUnlessAborted(clock, backoff.delayMs(round), signal);
      if (signal.aborted) return;
      try {
        const duplicates = await check.advance(await connectClient());
        if (duplicates !== undefined) await this.commitVerdict(running, duplicates);
      } catch (error) {
        if (signal.aborted) return;
        if (!isRingraftError(error)) throw error;
        check.reportBlocked(error.message);
      }
    }
  }

  private async commitVerdict(id: CheckId, duplicates: DuplicateIndexValues): Promise<void> {
    const isUnique = isAllUnique(duplicates);
    await this.mapKeeper.change((map) => draftCheckStep(map, id, isUnique ? 'allUnique' : 'hasDuplicates'));
    if (isUnique) return;
    const failure = { checkEpoch: id.epoch, duplicates: withinFailureBytes(duplicates) };
    this.failures.set(id.indexId, { ...failure, atMs: this.deps.clock.nowMs() });
  }
}
