/**
 * Goal: one process gets a node's name, an ordinary start is hardly delayed, and another cluster has no say.
 * Method: claims on one bus, in virtual time. A bare admin subscription stands for a dead process or an old release.
 */
import test from '#ava';
import { messageOf, seededRandom } from '../../../../../src/base/index.js';
import { NameClaim } from '../../../../../src/node/cluster/index.js';
import { adminSubject, type ClusterMap, nameClaimSubject } from '../../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';
import { aMap, n1, n2, n3 } from '../fake-system.js';

const mapOf = (cluster: string): ClusterMap =>
  aMap(1, [n1, n2, n3], { epoch: 5, lineage: { cluster, buckets: {}, removed: [] } });
const [ours, theirs] = [mapOf('aa'), mapOf('bb')];

function fixture() {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const random = seededRandom(1);
  const start = (incarnation: number, map = ours) => {
    const stop = new AbortController();
    const onFatal = (error: unknown): void => {
      process.state = messageOf(error);
    };
    const name = new NameClaim({
      bus,
      clock,
      random,
      onFatal,
      logger: silentLogger,
      cluster: 'test',
      nodeId: n1,
      stopping: stop.signal,
      nodeMetadata: {
        lastIncarnation: async () => ({ incarnation }),
        allocateIncarnation: async () => incarnation + 1,
      },
      location: { pid: incarnation, host: 'box', directory: '/data' },
    });
    const process = { name, stop, state: 'waits' };
    name.acquire(map).then(async () => {
      await name.beginIncarnation();
      process.state = 'runs';
    }, onFatal);
    return process;
  };
  const subscriber = () => bus.subscribe('client', adminSubject('test', n1), () => {});
  const stateAfter = async (ms: number, process: { readonly state: string }): Promise<string> => {
    await clock.advance(ms);
    return process.state;
  };
  return { clock, bus, start, subscriber, stateAfter };
}

test('a restart takes 50 ms and a round trip, whatever arrives late from its predecessor', async (t) => {
  const { clock, bus, start, stateAfter } = fixture();
  const first = start(1);
  await clock.advance(100);
  first.name.release();
  for (const payload of [Buffer.from('null'), ...bus.published.map((message) => message.payload)])
    bus.publish('client', nameClaimSubject('test', n1), payload);
  t.is(await stateAfter(53, start(2)), 'runs');
});

test('a silent subscriber counts as dead after 1 s with a connection, or 3 s if the directory is empty', async (t) => {
  for (const [incarnation, waitMs] of [
    [7, 1000],
    [0, 3000],
  ] as const) {
    const { clock, bus, start, subscriber, stateAfter } = fixture();
    subscriber();
    bus.setConnected(false);
    const process = start(incarnation);
    await clock.advance(5000);
    bus.setConnected(true);
    t.deepEqual([await stateAfter(waitMs - 1, process), await stateAfter(2, process)], ['waits', 'runs']);
  }
});

test('of two overlapping starts exactly one is refused, at any offset and in either order of rank', async (t) => {
  for (const incarnation of [4, 5, 6]) {
    for (const offsetMs of [0, 1, 25, 49, 50, 51, 52, 53]) {
      const { clock, start } = fixture();
      const first = start(5);
      await clock.advance(offsetMs);
      const second = start(incarnation);
      await clock.advance(1500);
      t.regex([first.state, second.state].sort().join(), /^node n1 of cluster test is already running .*,runs$/);
      if (offsetMs === 0 && incarnation !== 5) t.is((incarnation > 5 ? second : first).state, 'runs');
    }
  }
});

test('a start waits for a stopping predecessor, and can be stopped meanwhile', async (t) => {
  const { clock, start, stateAfter } = fixture();
  const first = start(1);
  await clock.advance(100);
  first.stop.abort();
  const stopped = start(2);
  stopped.stop.abort();
  t.regex(await stateAfter(100, stopped), /^stopped/);
  const second = start(2);
  t.is(await stateAfter(8000, second), 'waits');
  first.name.release();
  t.is(await stateAfter(1100, second), 'runs');
});

test('a process of another cluster neither refuses nor supersedes this one', async (t) => {
  const { start, subscriber, stateAfter } = fixture();
  const stray = start(9, theirs);
  t.is(await stateAfter(100, stray), 'runs');
  subscriber();
  t.deepEqual([await stateAfter(6000, start(1)), stray.state], ['runs', 'runs']);
});

test('of two running processes without peers, the lower incarnation exits as soon as it reconnects', async (t) => {
  const { clock, bus, start, stateAfter } = fixture();
  bus.filter = ({ subject }) => !subject.includes('.name');
  const [lower, higher] = [start(1), start(2)];
  await clock.advance(100);
  bus.filter = () => true;
  bus.setConnected(true);
  t.regex(await stateAfter(5, lower), /^node n1 has been superseded by process 2 on box with data directory \/data\./);
  t.is(await stateAfter(3000, higher), 'runs');
});
