/** Goal: a follower reports that it is behind from its start until it keeps up, and never for a short, steady lag. */
import test from '#ava';
import { CatchUpTracker } from '../../../../src/raft/replication/catch-up.js';

/** The leader commits an entry every millisecond. Returns the first and last time at which the follower is behind. */
function behindBetween(appliedAt: (nowMs: number) => number): readonly (number | undefined)[] {
  const catchUp = new CatchUpTracker();
  const times: number[] = [];
  for (let nowMs = 10_000; nowMs <= 60_000; nowMs += 100) {
    catchUp.onHeartbeat(nowMs, nowMs);
    if (catchUp.overdueEntries(appliedAt(nowMs)) > 0) times.push(nowMs);
  }
  return [times[0], times.at(-1)];
}

test('a steady lag of four seconds counts only until the first commit index is applied', (t) => {
  t.deepEqual(
    behindBetween((nowMs) => nowMs - 4000),
    [10_000, 13_900],
  );
});

test('a follower that stalls is behind within six seconds, until it has caught up', (t) => {
  t.deepEqual(
    behindBetween((nowMs) => (nowMs < 40_000 ? Math.min(nowMs, 20_000) : nowMs)),
    [26_000, 39_900],
  );
});

test('a follower that progresses far behind its leader is behind', (t) => {
  t.deepEqual(
    behindBetween((nowMs) => nowMs - 6000),
    [10_000, 60_000],
  );
});
