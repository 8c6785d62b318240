/** Goal: outvoting cannot overload NATS. Method: one node with 40 subjects, on a bus that counts subscriptions. */
import test from '#ava';
import { emptyBytes, newestFeatureLevel, nodeId, systemClock } from '../../../../src/base/index.js';
import { NodeReception } from '../../../../src/gateway/reception/index.js';
import { encodePresence } from '../../../../src/gateway/reception/presence.js';
import type { Bus, BusMessage } from '../../../../src/protocol/transport/index.js';
import { type ClusterMap, receptionSubject } from '../../../../src/protocol/wire/index.js';
import { silentLogger } from '../../../support/silent-logger.js';

const [own, peer] = [nodeId('n1'), nodeId('n2')];
const map = { level: newestFeatureLevel, nodes: [{ id: own }, { id: peer }], buckets: [], settings: {} };

function start(flush: () => Promise<void> = async () => {}, isTapped = false) {
  const handlers = new Map<string, (message: BusMessage) => void>();
  const changed: string[] = [];
  const subscribe: Bus['subscribe'] = (_lane, subject, handler, options) => {
    handlers.set(subject, handler);
    if (options?.queue === 'kv' && options.weight !== undefined) changed.push(`+${subject}`);
    return { unsubscribe: () => {}, drain: async () => void changed.push(`-${subject}`) };
  };
  const publish: Bus['publish'] = (_lane, subject, _payload, { replyTo = '' } = {}) => {
    if (isTapped || subject.includes(`.${peer}.`)) return;
    const refusal = {
      subject: replyTo,
      payload: emptyBytes,
      replyTo: undefined,
      headers: undefined,
      noResponders: true,
    };
    handlers.get('_INBOX.own.*')?.(refusal);
  };
  const ignored = { onError: () => {}, onConnectionChange: () => {} };
  const bus = {
    ...ignored,
    publish,
    subscribe,
    flush,
    isConnected: () => true,
    newInbox: () => '_INBOX.own',
  } as unknown as Bus;
  let tick = (): void => {};
  const after = (_delayMs: number, action: () => void) => {
    tick = action;
    return { cancel: () => {} };
  };
  const reception = new NodeReception({
    bus,
    leaf: undefined,
    clock: { ...systemClock, after },
    logger: silentLogger,
    cluster: 'test',
    nodeId: own,
    map: () => map as unknown as ClusterMap,
    hasRecentContact: () => true,
    leaderOf: () => own,
    hasStrays: () => false,
  });
  for (let at = 0; at < 40; at++) reception.subscribe('receiver', `s${at}`, 'kv', () => {});
  reception.start();
  const deliver = (subject: string, payload = emptyBytes): void =>
    handlers.get(subject)?.({ subject, payload, replyTo: undefined, headers: undefined, noResponders: false });
  const from = { node: peer, connection: 'c', version: 1, role: 'member', weight: 1, subjects: 0 } as const;
  const respond = (): void => deliver(receptionSubject('test', own), encodePresence({ from, seen: 1 }));
  respond();
  /** Returns the changes of weight in these ticks. */
  const run = async (ticks: number): Promise<string[]> => {
    for (let left = ticks; left > 0; left--) await Promise.resolve().then(() => tick());
    return changed.splice(0);
  };
  return { deliver, respond, run };
}

test('the subjects in use get their weight first, four at a time, and the others slowly', async (t) => {
  const { deliver, run } = start();
  for (const subject of ['s30', 's31', 's32', 's33', 's34']) deliver(subject);
  t.deepEqual(await run(8), ['+s30', '+s31', '+s32', '+s33']);
  t.deepEqual(await run(5), ['+s34', '+s0', '+s1']);
  t.is((await run(100)).length, 33);
});

test('a connection that responds now and then changes no weight', async (t) => {
  const { respond, run } = start();
  await run(102);
  respond();
  t.deepEqual(await run(20), []);
});

test('a node whose own server does not respond outvotes no other', async (t) => {
  const { run } = start(() => new Promise(() => {}));
  t.deepEqual(await run(20), []);
});

test('outvoting ends by itself only if a wildcard subscriber hides that a connection is gone', async (t) => {
  for (const isTapped of [false, true]) {
    const { run } = start(undefined, isTapped);
    const changesIn = async (ticks: number) => (await run(ticks)).filter((change) => change.endsWith('s0'));
    t.deepEqual(await changesIn(1400), ['+s0']);
    t.deepEqual(await changesIn(100), isTapped ? ['-s0'] : []);
  }
});
