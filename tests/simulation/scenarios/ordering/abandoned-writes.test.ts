/**
 * Goal: a write that was given up is reported truthfully when it is repeated, and stays fenced when its bucket is
 * replaced or its shard is split. Method: a store with each kind of login on a simulated node, whose messages the test holds back.
 */
import test from '#ava';
import { text } from '../../../../src/client/sdk/index.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { type ClientBus, openGate } from '../../calls/client-process.js';
import { findsMutant } from '../../mutants/finds-mutant.js';
import { logins, storeScenario } from '../store-scenario.js';

const happened = (call: Promise<unknown>): Promise<unknown> => call.catch((error) => error.happened);

/** Holds back the messages with the text "late". Returns the function that delivers them. */
function holdLate(bus: ClientBus): () => void {
  const held: (() => void)[] = [];
  bus.requestGate = (payload, forward) => (payload.includes('late') ? held.push(forward) : forward());
  return () => {
    bus.requestGate = openGate;
    for (const forward of held) forward();
  };
}

for (const [login, grants] of Object.entries(logins)) {
  const check = (name: string, script: Parameters<typeof storeScenario>[1]): void =>
    test.serial(`${name}: ${login}`, storeScenario({ grants }, script));

  check('a repeat is not reported as not done while its first call can take effect', async (t, s, { store, bus }) => {
    const bucket = store.bucket('sharded', { codec: text });
    type Options = { requestId: string; timeout: number; signal?: AbortSignal };
    const writes: Record<string, (key: string, options: Options) => Promise<unknown>> = {
      put: (key, options) => bucket.put(key, 'late', options),
      putMany: (key, options) => bucket.putMany([[key, 'late']], options),
      transaction: (key, options) => bucket.transaction().put(key, 'late').run(options),
      update: (key, options) => bucket.update(key, () => 'late', { ...options, initial: '' }),
      transact: (key, options) =>
        store.transact(async (transaction) => {
          await transaction.get(bucket, key);
          transaction.put(bucket, key, 'late');
        }, options),
    };
    for (const [name, write] of Object.entries(writes)) {
      const key = `web.${name}`;
      const attempt = (more = {}) => s.wait(happened(write(key, { requestId: name, timeout: 300, ...more })));
      const deliver = holdLate(bus);
      t.is(await attempt(), 'unknown', name);
      bus.setConnected(false);
      t.is(await attempt(), 'unknown', `${name} again`);
      t.is(await attempt({ signal: AbortSignal.abort() }), 'unknown', `${name} aborted`);
      t.is(await attempt({ requestId: 'another' }), 'no', `${name} with another id`);
      t.is(await s.wait(happened(bucket.put('web.other', 'v', { requestId: name, timeout: 300 }))), 'no');
      bus.setConnected(true);
      deliver();
      // The first call arrives before the fence that the client sends once it has reconnected.
      bus.requestGate = (_, forward) => void s.world.schedule(20, forward);
      await s.runFor(500);
      bus.requestGate = openGate;
      t.is((await s.wait(bucket.get(key)))?.value, 'late', name);
    }
    await s.wait(store.close());
    t.like(await t.throwsAsync(bucket.put('web.put', 'late', { requestId: 'put' })), { happened: 'unknown' });
  });

  check('a repeat that times out behind its first call has an unknown outcome', async (t, s, { store, bus }) => {
    const put = (timeout: number) => store.bucket('sharded').put('web.a', 'late', { requestId: 'id', timeout });
    const deliver = holdLate(bus);
    const first = put(5000);
    const outcome = await s.wait(happened(put(100)));
    deliver();
    await s.wait(first);
    t.is(outcome, 'unknown');
  });

  check('a fence holds in the bucket that replaces its own, as in a restore', async (t, s, { store, bus }) => {
    const bucket = store.bucket('sharded', { codec: text });
    await s.manage({ op: 'createBucket', name: 'restored' });
    const deliver = holdLate(bus);
    t.is(await s.wait(happened(bucket.put('web.a', 'late', { timeout: 300 }))), 'unknown');
    await s.wait(bucket.put('web.a', 'second'));
    await s.manage({ op: 'renameBucket', name: 'restored', to: 'sharded', replace: true });
    await s.wait(bucket.put('web.a', 'third'));
    deliver();
    await s.runFor(500);
    t.is((await s.wait(bucket.get('web.a')))?.value, 'third');
  });
}

const splitsFencedKey = storeScenario({ grants: logins['an application'] }, async (t, s, { store, bus }) => {
  const bucket = store.bucket('sharded', { codec: text });
  await s.wait(bucket.put('web.a', 'first'));
  const deliver = holdLate(bus);
  // While an older call is open, the session cannot refuse the write, and only the fence does.
  const olderCall = bucket.put('web.b', 'late', { timeout: 60_000 });
  await s.runFor(10);
  t.is(await s.wait(happened(bucket.put('web.a', 'late', { timeout: 300 }))), 'unknown');
  await s.wait(bucket.put('web.a', 'second'));
  await s.manage({ op: 'split', shard: 1, at: ringHash(Buffer.from('web.a')) });
  await s.untilSettled('the shard is split');
  deliver();
  await s.wait(olderCall);
  await s.runFor(500);
  t.is((await s.wait(bucket.get('web.a')))?.value, 'second', 'the value in the new half');
});

test.serial('a fence holds in the new half of a split shard', splitsFencedKey);

test.serial(
  'with the mutant fence-lost-in-split, the write that was given up replaces a later one',
  findsMutant('fence-lost-in-split', /^the value in the new half - 'late'/, splitsFencedKey),
);
