/**
 * Complete chaos runs on an in-memory store and a virtual clock. A simulated minute takes a second, and a seed replays
 * a run.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { seededRandom } from '../../../src/base/index.js';
import { type ChaosOptions, ChaosRun } from '../../harness/chaos/index.js';
import { VirtualClock } from '../virtual-clock.js';
import { changesOf } from './chaos-changes.js';
import { MemoryLocks } from './chaos-locks.js';
import { ChaosStore, type StoreBug } from './chaos-store.js';

const hosts = ['n1', 'n2', 'n3'] as const;

export type ChaosFixtureOptions = {
  readonly seed: number;
  readonly bug?: StoreBug;
  readonly bugPercent?: number;
  readonly durationMs?: number;
  /** Called at the beginning, with everything running. */
  readonly duringRun?: (run: ChaosRun, store: ChaosStore, clock: VirtualClock) => Promise<void>;
  readonly options?: Partial<ChaosOptions>;
  /** Options that need the store. */
  readonly optionsFor?: (store: ChaosStore) => Partial<ChaosOptions>;
};

/** Advances the clock until the promise settles. Real file I/O may be pending while no timer is. */
async function advanceUntilSettled<T>(clock: VirtualClock, promise: Promise<T>): Promise<T> {
  let isSettled = false;
  const markSettled = (): void => {
    isSettled = true;
  };
  promise.then(markSettled, markSettled);
  const endMs = clock.nowMs() + 1_000_000;
  while (!isSettled) {
    if (clock.nowMs() > endMs) throw new Error('still pending after 1,000 virtual seconds');
    if (clock.pendingTimers > 0) await clock.advance(50);
    // No timer is pending, so the run is waiting for file I/O.
    else await new Promise((resolve) => setTimeout(resolve, 1));
  }
  return promise;
}

export async function runChaos(fixture: ChaosFixtureOptions) {
  const { seed, bug, bugPercent, durationMs = 25_000, duringRun } = fixture;
  const clock = new VirtualClock();
  const random = seededRandom(seed);
  const bugOptions = { ...(bug === undefined ? {} : { bug }), ...(bugPercent === undefined ? {} : { bugPercent }) };
  const store = new ChaosStore({ clock, random: seededRandom(seed + 1), ...bugOptions });
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-chaos-'));
  const connect = async (host: string) => store.client(host);
  const watched = { name: 'watched', connect: async (host: string) => changesOf(store, host) };
  const { contend: startContender } = new MemoryLocks(store);
  const options = { ...fixture.options, ...fixture.optionsFor?.(store) };
  const run = new ChaosRun({ clock, random, seed, directory, hosts, connect, watched, startContender, ...options });
  await advanceUntilSettled(clock, run.start());
  if (duringRun === undefined) await clock.advance(durationMs);
  else await duringRun(run, store, clock);
  await advanceUntilSettled(clock, run.stop());
  const result = await advanceUntilSettled(clock, run.finish());
  const remove = (): void => rmSync(directory, { recursive: true, force: true });
  return { result, store, directory, remove };
}
