/**
 * Goal: an unfinished backup is resumed once its process has exited or died, and never while that process is still
 * running.
 */
import test from '#ava';
import type { Clock } from '../../../../../src/base/index.js';
import { ProgressFile } from '../../../../../src/tools/backup/create/progress-file.js';
import type { Storage } from '../../../../../src/tools/backup-targets/index.js';

/** A clock whose time advances as soon as a caller waits for it. */
function fastClock(): Clock {
  let nowMs = 0;
  const after = (delayMs: number, action: () => void) => {
    let isCancelled = false;
    setImmediate(() => {
      nowMs += delayMs / 4;
      if (!isCancelled) action();
    });
    return {
      cancel() {
        isCancelled = true;
      },
    };
  };
  return { nowMs: () => nowMs, wallMs: () => nowMs, after, defer: (action) => void setImmediate(action) };
}

async function begun() {
  const files = new Map<string, Buffer>();
  const store: Storage = {
    displayPath: 'memory',
    put: async (name, bytes) => void files.set(name, bytes),
    get: async (name) => files.get(name),
    list: async () => [...files.keys()],
    sizes: async () => new Map([...files].map(([name, bytes]) => [name, bytes.length])),
    delete: async (name) => void files.delete(name),
  };
  const cut = { name: 'c', takenAtMs: 0, copies: [] };
  const first = await ProgressFile.begin(store, { id: 'b' } as never, cut);
  const find = async () => (await ProgressFile.find(store, 'b')) as ProgressFile;
  return { first, find, clock: fastClock() };
}

test('after a clean exit, another process resumes the backup at once', async (t) => {
  const { first, find, clock } = await begun();
  first.startHeartbeats(clock);
  await first.recordProgress(undefined, new Map());
  await first.markAbandoned();
  t.true(await (await find()).isAbandoned(clock));
  t.is(clock.nowMs(), 0);
});

test('only one process works on a backup at a time', async (t) => {
  const { first, find, clock } = await begun();
  first.startHeartbeats(clock);
  await first.recordProgress(undefined, new Map());
  await t.throwsAsync((await find()).isAbandoned(clock), { code: 'BUSY' });
  await first.markAbandoned();
});

test('a dead process is waited for until its timeout, and no longer', async (t) => {
  const { first, find, clock } = await begun();
  first.startHeartbeats({ ...clock, after: () => ({ cancel() {} }) });
  await first.recordProgress(undefined, new Map());
  t.true(await (await find()).isAbandoned(clock));
  t.true(clock.nowMs() >= 12_000);
});

test('a backup that finishes during the wait is no longer offered for resumption', async (t) => {
  const { first, find, clock } = await begun();
  first.startHeartbeats({ ...clock, after: () => ({ cancel() {} }) });
  await first.recordProgress(undefined, new Map());
  const other = (await find()).isAbandoned(clock);
  await first.remove();
  t.false(await other);
});
