/** Goal: a starting cluster reports its progress in plain words, and one that never starts reports the cause. */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import type { RingraftClient } from '../../../../src/client/core/index.js';
import type { LevelView } from '../../../../src/protocol/wire/index.js';
import { type LocalState, realSystem, waitUntilReady } from '../../../../src/tools/local-cluster/index.js';
import { fastForwardClock } from '../../../support/fakes/fake-client.js';

test('nodes that do not listen yet are starting, and the subject appears only in the final error', async (t) => {
  const state: LocalState = { cluster: 'main', configPath: '', brokers: [], nodes: [], settings: [], startedAtMs: 0 };
  const silence = new RingraftError('UNREACHABLE', 'nobody listens on _kv.main.map', {
    fields: { subject: '_kv.main.map' },
  });
  const said = new Set<string>();
  const ports = { ...realSystem, clock: fastForwardClock() };
  const ready = waitUntilReady(
    '',
    state,
    () => Promise.reject(silence),
    ports,
    (text) => said.add(text),
  );
  await t.throwsAsync(ready, { message: /has made no progress for 60 s: nobody listens on _kv\.main\.map/ });
  t.deepEqual([...said], ['the nodes are starting']);
});

/** The time that `waitUntilReady` takes for a serving cluster of node n1, whose manager reports these feature levels. */
async function readyAfterMs(
  levelAt: (nowMs: number) => Partial<LevelView> | undefined,
  mapLevelAt = (nowMs: number) => levelAt(nowMs)?.current,
  statusAt = (_nowMs: number): object => ({}),
  nodeIds = ['n1'],
  onWaiting = (_text: string): void => {},
): Promise<number> {
  const clock = fastForwardClock();
  const startedMs = clock.nowMs();
  const map = { epoch: 1, system: { replicas: [] }, shards: [], nodes: nodeIds.map((id) => ({ id })), settings: {} };
  const client = {
    nodeStatus: async () => ({ nodeId: 'n1', counters: {}, shards: [], ...statusAt(clock.nowMs() - startedMs) }),
    map: async () => ({ map: { ...map, level: mapLevelAt(clock.nowMs() - startedMs) }, leaders: [] }),
    async manage() {
      const level = levelAt(clock.nowMs() - startedMs);
      return {
        view: level === undefined ? {} : { level: { current: 1, highest: 15, heldAt: null, behind: [], ...level } },
      };
    },
    close: async () => {},
  } as unknown as RingraftClient;
  const state = { cluster: 'main', brokers: [], nodes: [{ id: 'n1', pid: 0 }] } as unknown as LocalState;
  const processes = { ...realSystem.processes, isRunning: () => true };
  await waitUntilReady('', state, async () => client, { processes, clock }, onWaiting);
  return clock.nowMs() - startedMs;
}

test('a new cluster is ready only when its feature level has risen', async (t) => {
  const unasked = [{ node: 'n1', level: null }] as unknown as LevelView['behind'];
  t.is(await readyAfterMs((nowMs) => (nowMs < 3000 ? { behind: unasked } : { current: 15 })), 3000);
});

test('a feature level that cannot rise delays nothing, and one that does not rise delays by 20 s', async (t) => {
  const behind = (node: string, level: number | null) => ({ behind: [{ node, level }] }) as unknown as LevelView;
  t.is(await readyAfterMs(() => undefined), 0, 'a manager of release 0.1');
  t.is(await readyAfterMs(() => ({ heldAt: 1 })), 0, 'held by the setting');
  t.is(await readyAfterMs(() => behind('n1', 14)), 0, 'a node of an older release');
  t.is(await readyAfterMs(() => behind('n9', null)), 0, 'a node that is not part of the local cluster');
  t.is(await readyAfterMs(() => ({})), 20_000);
});

test('a new cluster is ready only when its JetStream writes keep their order', async (t) => {
  const risen = () => ({ current: 17, highest: 17 });
  const receiver = { counters: { jetstreamReceiver: 1 }, reception: { role: 'receiver' } };
  const receiverAfter = (earlier: object) => (nowMs: number) => (nowMs < 400 ? { ...receiver, ...earlier } : receiver);
  t.is(await readyAfterMs(risen, (nowMs) => (nowMs < 400 ? 1 : 17), receiverAfter({})), 400, 'the map is old');
  t.is(await readyAfterMs(risen, undefined, receiverAfter({ reception: undefined })), 400, "a node's map is old");
  t.is(await readyAfterMs(risen, undefined, receiverAfter({ counters: { jetstreamReceiver: 0 } })), 400, 'no receiver');
  const said = new Set<string>();
  await readyAfterMs(risen, undefined, receiverAfter({ reception: undefined }), ['n1'], (text) => said.add(text));
  t.deepEqual([...said], ['choosing the node that receives JetStream writes']);
  t.is(await readyAfterMs(risen), 0, 'no JetStream');
  const follower = { ...receiver, counters: { jetstreamReceiver: 0 } };
  t.is(await readyAfterMs(risen, undefined, () => follower, ['n1', 'n4']), 0, 'the receiver may not be a local node');
});
