/** Goal: a write that returns the old value also returns it to retries, and to no other request. */
import test from '#ava';
import { CommandKind, codeNumber } from '../../../../../src/protocol/wire/index.js';
import { type CommandSpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const featureLevel = 2;
const idleMs = 100_000;
const sessions = { maxSessions: 2, maxOutcomes: 4, idleMs };
const remove: CommandSpec = { key: 'k', sequence: 1, maxOldValueBytes: 10_000 };

async function withValue(value: string) {
  const fixture = await StoreFixture.start({ sessions });
  await fixture.apply({ featureLevel, commands: [{ key: 'k', value }] });
  const sendRequest = async (client: string, command: CommandSpec, timeMs = 1000) =>
    (await fixture.apply({ featureLevel, timeMs, client, commands: [command] }))[0];
  return { fixture, sendRequest };
}

test('a delete returns the removed value on every retry, across restarts and snapshots', async (t) => {
  const value = 'x'.repeat(5000);
  const { fixture, sendRequest } = await withValue(value);
  const first = await sendRequest('getdel_1', remove);
  t.deepEqual(first, { code: 0, revision: 2, found: true, oldValue: Buffer.from(value) });
  t.is(await fixture.readText('k'), undefined);
  t.deepEqual(
    await sendRequest('getdel_2', remove),
    { code: 0, revision: 0, found: false },
    'another request finds nothing',
  );
  t.deepEqual(await sendRequest('getdel_1', remove), first);
  await fixture.sync();
  await fixture.restart();
  t.deepEqual(await sendRequest('getdel_1', remove), first, 'after a restart');
  const { path, metadata } = await fixture.stageSnapshot();
  await fixture.store.installSnapshot(testShard, path, metadata);
  t.deepEqual(await sendRequest('getdel_1', remove), first, 'after a snapshot');
  // A retry in the next time slot restarts the retention period.
  for (const timeMs of [idleMs, 1.9 * idleMs, 2.7 * idleMs])
    t.deepEqual(await sendRequest('getdel_1', remove, timeMs), first);
});

test('an empty old value differs from a missing one', async (t) => {
  const { sendRequest } = await withValue('');
  const first = await sendRequest('getdel_1', remove);
  t.deepEqual(first?.oldValue, Buffer.alloc(0));
  t.deepEqual(await sendRequest('getdel_1', remove), first);
});

test('every kind of write can return the old value; a missing key or a write without effect returns none', async (t) => {
  const { fixture, sendRequest } = await withValue('7');
  const told = async (client: string, command: Partial<CommandSpec>) =>
    (await sendRequest(client, { ...remove, ...command }))?.oldValue?.toString();
  t.is(await told('getset_1', { value: '8' }), '7');
  t.is(await told('getset_2', { value: '2', kind: CommandKind.Increment }), '8');
  t.is(await fixture.readText('k'), '10');
  t.is(await told('getset_3', { value: 'x', key: 'new' }), undefined);
  const refused = await sendRequest('getdel_1', { ...remove, ifRevision: 1 });
  t.deepEqual(refused, { code: codeNumber('CONFLICT'), revision: 3, found: true });
  t.is(await fixture.readText('k'), '10');
});

test('a value too long to be returned stays unchanged', async (t) => {
  const { fixture, sendRequest } = await withValue('12345');
  const refused = await sendRequest('getdel_1', { ...remove, maxOldValueBytes: 4 });
  t.deepEqual(refused, { code: codeNumber('TOO_LARGE'), revision: 1, found: true });
  t.is(await fixture.readText('k'), '12345');
  t.is((await sendRequest('getdel_2', { ...remove, maxOldValueBytes: 5 }))?.oldValue?.toString(), '12345');
});

test('an expired key has no old value', async (t) => {
  const { fixture, sendRequest } = await withValue('v');
  await fixture.apply({ featureLevel, commands: [{ key: 'k', value: 'short', expiresAtMs: 2000 }] });
  t.deepEqual(await sendRequest('getdel_1', remove, 3000), { code: 0, revision: 0, found: false });
});
