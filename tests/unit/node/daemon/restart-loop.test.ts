/** Goal: a node begins anew as often as it wants to, and ends when it is told to, wherever it is. */
import test from '#ava';
import { runRestartLoop } from '../../../../src/node/daemon/index.js';

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('a life ends in good order before the next one begins', async (t) => {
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
  // Whoever asks twice asks for one.
  ends[0]?.();
  for (let count = 0; count < 5; count++) await turn();
  t.deepEqual(events, ['begin 1', 'end 1', 'begin 2']);
  stopping.abort();
  await over;
  t.deepEqual(events, ['begin 1', 'end 1', 'begin 2', 'end 2']);
});

test('told to stop while it begins, a node ends once it has begun; while it ends, there is no next life', async (t) => {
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

test('a node that cannot begin says so', async (t) => {
  const failing = runRestartLoop(() => Promise.reject(new Error('no')), new AbortController().signal);
  await t.throwsAsync(failing, { message: 'no' });
});
