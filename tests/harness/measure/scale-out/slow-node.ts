/**
 * Preloaded into a kvd, it puts the node's `systemClock` on a `SlowClock`. At its start and on SIGUSR2, the node reads the slowdown from
 * the file `slowdown` beside its configuration.
 *
 * The log times the disk with the global `performance`, and would take other ways to write if the disk seemed faster. So
 * the globals stay.
 */
import { existsSync, readFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { dirname, join } from 'node:path';
import perfHooks from 'node:perf_hooks';
import timers from 'node:timers';
import type { Timer } from '../../../../src/base/index.js';
import { SlowClock } from './slow-clock.js';

const clock = new SlowClock();
const args = process.argv.slice(2);
/** The process in which kvd tries RocksDB inherits the preload, but has no configuration. */
const slowdownPath = join(dirname(args[args.indexOf('--config') + 1] ?? ''), 'slowdown');
const nowMs = (): number => clock.nowMs();
const slowTimers = {
  setTimeout: (action: () => void, delayMs = 0) => ({ ...clock.after(delayMs, action), unref() {} }),
  clearTimeout: (timer: Timer | undefined) => timer?.cancel(),
};

/** Only `import` sees the replacements. Node's own modules use `require`, and need the originals. */
function replaceImports(module: object, replacements: object): () => void {
  const originals = Object.keys(replacements).map((name) => [name, Reflect.get(module, name)]);
  Object.assign(module, replacements);
  return () => Object.assign(module, Object.fromEntries(originals));
}

const restores = [replaceImports(timers, slowTimers), replaceImports(perfHooks, { performance: { now: nowMs } })];
syncBuiltinESMExports();
for (const restore of restores) restore();
Date.now = () => clock.wallMs();
const readSlowdown = (): void => clock.setSlowdown(Number(readFileSync(slowdownPath, 'utf8')));
process.on('SIGUSR2', readSlowdown);
if (existsSync(slowdownPath)) readSlowdown();
