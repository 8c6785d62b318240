/** Goal: what a node reads from its log at its start stays in memory only while a replica needs it. */
import test from '#ava';
import { nodeId, replicaId, seededRandom } from '../../../../src/base/index.js';
import { Host, LocalMap } from '../../../../src/node/multiraft/index.js';
import { NodeMetadata } from '../../../../src/storage/state-machine/node-metadata.js';
import { StateMachine } from '../../../../src/storage/state-machine/state-machine.js';
import type { Wal } from '../../../../src/storage/wal/index.js';
import { aClusterMap, defaultRaftTimings, withoutSystem } from '../../../support/builders/maps.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { countReachable } from '../../../support/reachable.js';
import { silentLogger } from '../../../support/silent-logger.js';
import { MemoryDisk } from '../../../support/storage/memory-disk.js';
import { memoryEngine } from '../../../support/storage/memory-engine.js';
import { commitLog, entriesOf, openLog, shard, snapshotAt } from '../../../support/storage/wal-calls.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const segmentBytes = 1024 * 1024;
const theShard = shard(1);

/** A reopened log that has one entry, and 100 released ones in the same segment. */
async function reopenedLog(): Promise<Wal> {
  const disk = new MemoryDisk();
  const wal = await openLog(disk, { segmentBytes });
  wal.appendGroup(theShard, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(theShard, entriesOf(1, new Array(101).fill('x'.repeat(5000))));
  wal.release(theShard, snapshotAt(100));
  await commitLog(wal);
  await wal.close();
  return openLog(disk, { segmentBytes });
}

const weakEntriesOf = ({ recoveredGroups }: Wal): WeakRef<object>[] =>
  (recoveredGroups.get(theShard)?.entries ?? []).map((entry) => new WeakRef(entry));

test('a recovered entry does not keep its segment in memory', async (t) => {
  const [entry] = (await reopenedLog()).recoveredGroups.get(theShard)?.entries ?? [];
  t.is(entry?.data.length, 5000);
  t.true((entry?.data.buffer.byteLength ?? segmentBytes) < segmentBytes / 10);
});

test('the log of a node that has started holds none of the recovered entries', async (t) => {
  const wal = await reopenedLog();
  const entries = weakEntriesOf(wal);
  t.is(await countReachable(entries), 1);
  const [clock, engine, id] = [new VirtualClock(), memoryEngine(), nodeId('n1')];
  const onFatal = (error: unknown): void => t.fail(String(error));
  const files = { create: async () => t.fail(), read: async () => undefined, remove: async () => {} };
  const store = await StateMachine.open(engine, { clock, cacheBytes: 1000, files, onFailure: onFatal });
  await Host.start(
    {
      clock,
      wal,
      store,
      onFatal,
      random: seededRandom(1),
      logger: silentLogger,
      bus: new LocalBus(clock),
      nodeMetadata: new NodeMetadata(engine, clock),
      snapshotFiles: files,
      // The node has no replica that could need an entry.
      localMap: new LocalMap(withoutSystem(aClusterMap([id], []))),
    },
    {
      nodeId: id,
      cluster: 'test',
      version: 'test',
      incarnation: 1,
      canBootstrap: false,
      limits: {} as never,
      raft: { ...defaultRaftTimings, maxAppendBytes: 1000, maxInflightAppends: 4, maxUncommittedBytes: 100_000 },
    },
  );
  t.is(await countReachable(entries), 0);
  await wal.close();
});
