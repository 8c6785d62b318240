/**
 * Goal: with real nodes, an increment takes effect once whichever node dies, a write with a request id takes effect
 * once however often it is retried, and reads without a leader respond and report their consistency level. Method:
 * SIGKILL to nodes under load.
 */
import t from '#tap';
import { isRingraftError } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import { TestCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

const workers = 8;
const bucket = 'default';

type Tally = { acknowledged: number; open: number; readonly responses: Set<number>; twice: number };

/** Increments one counter until told to stop. */
function keepCounting(client: DirectClient, key: string): { readonly tally: Tally; stop(): Promise<Tally> } {
  const tally: Tally = { acknowledged: 0, open: 0, responses: new Set(), twice: 0 };
  let running = true;
  const worker = async (): Promise<void> => {
    while (running) {
      try {
        const { value } = await client.incr(bucket, key, 1);
        tally.acknowledged++;
        if (tally.responses.has(value)) tally.twice++;
        tally.responses.add(value);
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        if (error.happened !== 'no') tally.open++;
      }
    }
  };
  const all = Promise.all(Array.from({ length: workers }, worker));
  const stop = async (): Promise<Tally> => {
    running = false;
    await all;
    return tally;
  };
  return { tally, stop };
}

const cluster = await TestCluster.start({ inProcess: true, shards: 1 });
t.teardown(() => cluster.stop());

t.test('the total of increments is exact though their leader is killed again and again', async (t) => {
  const client = await cluster.client(20_000);
  t.teardown(() => client.close());
  const { tally, stop } = keepCounting(client, 'counter');
  for (let kill = 0; kill < 3; kill++) {
    const wanted = tally.acknowledged + 100;
    await until('more increments are acknowledged', () => tally.acknowledged >= wanted);
    const { leaders } = await cluster.untilLed();
    const victim = leaders[0] as string;
    await cluster.signal(victim, 'SIGKILL');
    cluster.startNode(victim);
    await cluster.untilLed();
  }
  const { acknowledged, open, twice } = await stop();
  const total = Number((await client.get(bucket, 'counter'))?.value.toString());
  t.comment(`${acknowledged} increments acknowledged, ${open} of unknown fate, the counter is at ${total}`);
  t.ok(acknowledged > 100, 'enough was counted for it to mean something');
  t.equal(twice, 0, 'no number was answered twice');
  t.ok(total >= acknowledged && total <= acknowledged + open, `${acknowledged} <= ${total} <= ${acknowledged + open}`);
});

t.test('a request id makes a write happen once, across clients and across the death of its leader', async (t) => {
  const one = await cluster.client(20_000);
  const other = await cluster.client(20_000);
  t.teardown(() => Promise.all([one.close(), other.close()]));
  const first = await one.incr(bucket, 'orders', 5, { requestId: 'order-17' });
  t.same(await one.incr(bucket, 'orders', 5, { requestId: 'order-17' }), first);
  const { leaders } = await cluster.untilLed();
  await cluster.signal(leaders[0] as string, 'SIGKILL');
  t.same(await other.incr(bucket, 'orders', 5, { requestId: 'order-17' }), first);
  t.equal((await other.incr(bucket, 'orders', 5, { requestId: 'order-18' })).value, 10);
  cluster.startNode(leaders[0] as string);
});

t.test(
  'with one node of three alive, available reads succeed and say so, and other reads fail with the reason',
  async (t) => {
    const client = await cluster.client(5000);
    t.teardown(() => client.close());
    // The short timeout is for the calls that must fail. These two meet a node that is restarting.
    const patient = { timeoutMs: 60_000 };
    for (let at = 0; at < 20; at++) await client.put(bucket, `key-${at}`, `${at}`, patient);
    const quorum = await client.lookUp(bucket, 'key-3', { ...patient, consistency: 'quorum' });
    t.equal(quorum.consistency, 'quorum');
    t.equal(quorum.item?.value.toString(), '3');
    const appliedOf = async (id: string) =>
      (await client.admin.nodeStatus(id)).shards.find(({ shardId }) => shardId === 1);
    await until('all replicas have applied the writes', async () => {
      const replicas = await Promise.all(cluster.nodeIds.map(appliedOf));
      return new Set(replicas.map((replica) => replica?.appliedIndex)).size === 1;
    });
    await cluster.signal('n2', 'SIGKILL');
    await cluster.signal('n3', 'SIGKILL');
    for (let at = 0; at < 20; at++) {
      const found = await client.lookUp(bucket, `key-${at}`, { available: true });
      t.equal(found.item?.value.toString(), `${at}`);
      t.equal(found.consistency, 'one');
      t.ok(found.maybeStale);
    }
    await Promise.all([
      t.rejects(client.get(bucket, 'key-1'), { name: 'RingraftError' }),
      t.rejects(client.get(bucket, 'key-1', { consistency: 'quorum' }), { code: 'NO_QUORUM' }),
      t.rejects(client.get(bucket, 'key-1', { consistency: 'one', maxStalenessMs: 1 }), { code: 'TOO_STALE' }),
      t.rejects(client.put(bucket, 'key-1', 'x'), { name: 'RingraftError' }),
    ]);
  },
);
