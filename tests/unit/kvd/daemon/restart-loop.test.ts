/** Goal: a node restarts in its process as often as it needs to, and stops on request at any stage. */
import test from '#ava';
import { runRestartLoop } from '../../../../src/kvd/daemon/index.js';

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('an incarnation shuts down cleanly before the next one starts', async (t) => {
  const events: string[] = [];
  const stopping = new AbortController();
  const ends: (() => void)[] = [];
  const over = runRestartLoop(async (again) => {
    const life = ends.push(again);
    events.push(`begin ${life}`);
    return {
      async stop() {
        await turn();
        events.push(`end ${life}`);
      },
    };
  }, stopping.signal);
  await turn();
  ends[0]?.();
  // Two restart requests cause one restart.
  ends[0]?.();
  for (let count = 0; count < 5; count++) await turn();
  t.deepEqual(events, ['begin 1', 'end 1', 'begin 2']);
  stopping.abort();
  await over;
  t.deepEqual(events, ['begin 1', 'end 1', 'begin 2', 'end 2']);
});

test('a node stopped during startup shuts down once started; stopped during shutdown, it does not restart', async (t) => {
  for (const isBeginning of [true, false]) {
    const stopping = new AbortController();
    let lives = 0;
    let ended = 0;
    await runRestartLoop(async (again) => {
      lives++;
      if (isBeginning) stopping.abort();
      else again();
      return {
        async stop() {
          stopping.abort();
          ended++;
        },
      };
    }, stopping.signal);
    t.deepEqual([lives, ended], [1, 1]);
  }
});

test('a node that cannot start reports the error', async (t) => {
  const failing = runRestartLoop(() => Promise.reject(new Error('no')), new AbortController().signal);
  await t.throwsAsync(failing, { message: 'no' });
});
