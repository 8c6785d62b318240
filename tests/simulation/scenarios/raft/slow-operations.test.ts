/**
 * Goal: a node reports which step of a slow operation took the time.
 * Method: simulated scenarios (`scenario.ts`), each with one step that takes 200 ms.
 */
import test from '#ava';
import { OperationKind, type OperationStep, type SlowOperation } from '../../../../src/protocol/wire/index.js';
import { type Scenario, scenario } from '../scenario.js';

const options = { shards: 1 };
const longMs = 200;

function slowest(s: Scenario): SlowOperation {
  const [first] = s.leader().host?.traffic.slow ?? [];
  if (first === undefined) throw new Error('nothing was noted');
  return first;
}

/** The step that took nearly all the time, provided that the steps add up to the total. */
function longestStep({ steps = {}, tookMs }: SlowOperation): OperationStep | undefined {
  const entries = Object.entries(steps) as [OperationStep, number][];
  const sum = entries.reduce((all, [, ms]) => all + ms, 0);
  if (Math.abs(sum - tookMs) > 0.5) throw new Error(`${sum} ms of ${tookMs}: ${JSON.stringify(steps)}`);
  return entries.find(([, ms]) => ms > 0.9 * tookMs)?.[0];
}

const stories: readonly {
  readonly name: string;
  readonly step: OperationStep;
  readonly isRead?: boolean;
  readonly harm: (s: Scenario) => void;
}[] = [
  { name: "a write waits for the leader's disk", step: 'loggedMs', harm: (s) => s.hangDisk(s.leader(), longMs) },
  {
    name: "a write waits for the followers' disks",
    step: 'majorityMs',
    harm: (s) => {
      for (const node of s.followers()) s.hangDisk(node, longMs);
    },
  },
  {
    name: 'a read waits for a word of the followers',
    step: 'leaderMs',
    isRead: true,
    harm: (s) => {
      s.partition(
        [s.leader().id],
        s.followers().map(({ id }) => id),
      );
      s.world.schedule(longMs, () => s.healPartitions());
    },
  },
];

for (const { name, step, isRead = false, harm } of stories) {
  test(
    `${name}, and the node says so`,
    scenario(options, async (t, s) => {
      const key = s.keyOf(s.shard);
      await s.put(key, 'before');
      harm(s);
      if (isRead) await s.get(key);
      else await s.put(key, 'after');
      const slow = slowest(s);
      t.is(slow.kind, isRead ? OperationKind.Get : OperationKind.Put);
      t.true(slow.tookMs >= longMs * 0.9, `${slow.tookMs} ms`);
      t.is(longestStep(slow), step, JSON.stringify(slow));
    }),
  );
}

test(
  'metrics name the kind of bucket that an operation was for',
  scenario({ ...options, seeds: [1] }, async (t, s) => {
    await s.put(s.keyOf(s.shard), 'value');
    const { operations = [] } = s.leader().host?.status.latencies ?? {};
    t.deepEqual([...new Set(operations.map(({ bucketKind }) => bucketKind))], ['raft']);
  }),
);
