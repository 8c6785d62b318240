/**
 * Shared checks of leaderless buckets for every key client, whichever subjects it uses. Each merge kind has a bucket of
 * its name. Each check has its own keys below `root`.
 */
import assert from 'node:assert/strict';
import { isRingraftError } from '../../../src/base/index.js';
import type { KeyClient } from '../../../src/client/core/index.js';
import type { ScanItem } from '../../../src/protocol/calls/index.js';

export type LeaderlessCheck = (client: KeyClient, root: string) => Promise<void>;

/** A busy node may be skipped. The result reports that, and it is not a failure. */
const quorums = ['met', 'missed'];

const textOf = (value: Buffer | undefined): string | undefined => value?.toString();
const textsOf = (values: readonly Buffer[] | undefined): readonly string[] | undefined => values?.map(String);

async function assertRefused(call: () => Promise<unknown>, reason: RegExp): Promise<void> {
  try {
    await call();
  } catch (error) {
    assert(isRingraftError(error, 'BAD_REQUEST'), String(error));
    assert.equal(error.happened, 'no');
    assert.match(error.message, reason);
    return;
  }
  assert.fail(`it was not refused: ${reason}`);
}

/** A scan shows what the queried nodes have at that time, so it may need retries. */
const maxScans = 1000;

async function scanUntilCount(client: KeyClient, prefix: string, count: number): Promise<readonly ScanItem[]> {
  const items: ScanItem[] = [];
  for (let scans = 0; scans < maxScans; scans++) {
    items.length = 0;
    for await (const item of client.scan('siblings', { prefix: Buffer.from(prefix) })) items.push(item);
    if (items.reduce((sum, { siblings }) => sum + (siblings?.length ?? 1), 0) === count) break;
  }
  return items;
}

export const leaderlessChecks: Readonly<Record<string, LeaderlessCheck>> = {
  async 'a scan has all values that stand side by side'(client, root) {
    const prefix = `${root}scan/`;
    const { context = '' } = await client.put('siblings', `${prefix}a`, 'apples');
    await client.put('siblings', `${prefix}a`, 'pears', { context });
    await client.put('siblings', `${prefix}a`, Buffer.of(0xff), { context });
    await client.put('siblings', `${prefix}b`, 'figs');
    const [siblingItem, item, ...otherItems] = await scanUntilCount(client, prefix, 3);
    assert.deepEqual(otherItems, []);
    assert.deepEqual(siblingItem?.siblings?.toSorted(Buffer.compare), [Buffer.from('pears'), Buffer.of(0xff)]);
    assert.deepEqual(siblingItem?.siblings?.[0], siblingItem?.value);
    assert.deepEqual([textOf(item?.value), item !== undefined && 'siblings' in item], ['figs', false]);
    for await (const item of client.scan('siblings', { prefix: Buffer.from(prefix), keysOnly: true })) {
      assert.deepEqual([item.value.length, item.siblings], [0, undefined]);
    }
  },

  async 'siblings stand side by side until somebody has seen them all'(client, root) {
    const key = `${root}cart`;
    const first = await client.put('siblings', key, 'apples');
    assert.equal(first.revision, 0);
    assert(quorums.includes(first.quorum ?? ''));
    assert(first.context !== undefined && (first.copies ?? 0) >= 1);
    await client.put('siblings', key, 'apples, pears', { context: first.context });
    await client.put('siblings', key, 'apples, plums', { context: first.context });
    const read = await client.get('siblings', key);
    assert.deepEqual(textsOf(read?.siblings)?.toSorted(), ['apples, pears', 'apples, plums']);
    assert.deepEqual(read?.siblings?.[0], read?.value);
    assert.equal((await client.exists('siblings', key))?.context, read?.context);
    await client.put('siblings', key, 'apples, pears, plums', { context: read?.context ?? '' });
    const resolvedEntry = await client.get('siblings', key);
    assert.equal(textOf(resolvedEntry?.value), 'apples, pears, plums');
    assert.equal(resolvedEntry?.siblings, undefined);
    assert.equal((await client.delete('siblings', key, { context: resolvedEntry?.context ?? '' })).found, true);
    assert.equal(await client.get('siblings', key), undefined);
    const missing = await client.lookUp('siblings', key);
    assert.equal(missing.item, undefined);
    assert(missing.context !== undefined && missing.copies !== undefined);
  },

  async 'of the newest there is one'(client, root) {
    const { context } = await client.put('newest', `${root}k`, 'one');
    await client.put('newest', `${root}k`, 'two', { context: context ?? '' });
    const read = await client.get('newest', `${root}k`, { consistency: 'one' });
    assert.deepEqual([textOf(read?.value), read?.siblings, read?.revision], ['two', undefined, 0]);
  },

  async 'counters count up and down'(client, root) {
    assert.equal((await client.incr('counter', `${root}n`, 5)).value, 5);
    assert.equal((await client.incr('counter', `${root}n`, -2)).value, 3);
    assert.equal(textOf((await client.get('counter', `${root}n`))?.value), '3');
  },

  async 'sets have members, which are bytes'(client, root) {
    const key = `${root}tags`;
    assert.deepEqual((await client.members('set', key)).members, []);
    assert.equal((await client.contains('set', key, 'red')).found, false);
    await client.add('set', key, 'red');
    const { context, copies, quorum, ...rest } = await client.add('set', key, 'blue');
    assert.deepEqual([typeof context, quorums.includes(quorum), copies >= 1, rest], ['string', true, true, {}]);
    assert.equal((await client.contains('set', key, 'red')).found, true);
    assert.equal((await client.contains('set', key, 'green')).found, false);
    assert.deepEqual(textsOf((await client.members('set', key)).members), ['blue', 'red']);
    const setEntry = await client.get('set', key);
    assert.deepEqual([JSON.parse(textOf(setEntry?.value) ?? ''), setEntry?.siblings], [['blue', 'red'], undefined]);
    await client.remove('set', key, 'red');
    await client.add('set', key, Buffer.of(0xff, 0));
    assert.deepEqual((await client.members('set', key)).members, [Buffer.from('blue'), Buffer.of(0xff, 0)]);
  },

  async 'flags are on or off'(client, root) {
    await client.enable('flag', `${root}f`);
    assert.equal(textOf((await client.get('flag', `${root}f`))?.value), 'true');
    await client.disable('flag', `${root}f`);
    assert.notEqual(textOf((await client.get('flag', `${root}f`))?.value), 'true');
  },

  async 'maps have fields of all kinds'(client, root) {
    const key = `${root}anna`;
    await client.put('map', key, 'Anna', { field: 'name' });
    await client.incr('map', key, 2, { field: 'visits' });
    await client.add('map', key, 'red', { field: Buffer.from('tags') });
    await client.enable('map', key, { field: 'member' });
    assert.equal(textOf((await client.get('map', key, { field: 'name' }))?.value), 'Anna');
    assert.equal(textOf((await client.get('map', key, { field: 'visits' }))?.value), '2');
    assert.deepEqual(textsOf((await client.members('map', key, { field: 'tags' })).members), ['red']);
    assert.deepEqual(Object.keys(JSON.parse(textOf((await client.get('map', key))?.value) ?? '')).sort(), [
      'member',
      'name',
      'tags',
      'visits',
    ]);
  },

  async 'batches hold operations of all kinds'(client, root) {
    const outcomes = await client.batch('map', [
      { op: 'put', key: `${root}b`, value: 'B', options: { field: 'name' } },
      { op: 'incr', key: `${root}b`, by: 7, options: { field: 'n' } },
      { op: 'add', key: `${root}b`, member: 'x', options: { field: 's' } },
      { op: 'put', key: `${root}b`, value: 'B' },
      { op: 'append', key: `${root}b`, value: 'B', options: { field: 'name' } },
    ]);
    const codes = outcomes.map((item) => (item.ok ? 'ok' : isRingraftError(item.error) && item.error.code));
    assert.deepEqual(codes, ['ok', 'ok', 'ok', 'BAD_REQUEST', 'BAD_REQUEST']);
    const [put] = await client.putMany('siblings', [[`${root}many`, 'v']]);
    assert(put?.ok && put.result.context !== undefined);
    const [getOutcome] = await client.getMany('siblings', [`${root}many`]);
    assert(getOutcome?.ok);
    assert.deepEqual([textOf(getOutcome.result?.value), typeof getOutcome.result?.context], ['v', 'string']);
    assert((await client.deleteMany('siblings', [`${root}many`])).every(({ ok }) => ok));
  },

  async 'what leaderless buckets do not do is refused with the reason'(client, root) {
    const key = `${root}k`;
    const leaderless = /leaderless/;
    await assertRefused(() => client.put('siblings', key, 'v', { ifAbsent: true }), leaderless);
    await assertRefused(() => client.put('siblings', key, 'v', { ifRevision: 3 }), leaderless);
    await assertRefused(() => client.put('siblings', key, 'v', { requestId: 'once' }), leaderless);
    await assertRefused(() => client.append('siblings', key, 'v'), leaderless);
    await assertRefused(() => client.getdel('siblings', key), leaderless);
    await assertRefused(() => client.get('siblings', key, { consistency: 'linearizable' }), leaderless);
    await assertRefused(() => client.get('siblings', key, { consistency: 'lease' }), leaderless);
    await assertRefused(() => client.put('counter', key, '5'), /use incr/);
    await assertRefused(() => client.incr('siblings', key), /use put/);
    await assertRefused(() => client.members('counter', key), /use get/);
    await assertRefused(() => client.put('map', key, 'v'), /field/);
    await assertRefused(() => client.put('siblings', key, 'v', { field: 'f' }), /field/);
    await assertRefused(() => client.put('siblings', key, 'v', { writeQuorum: 99 }), /writeQuorum/);
    await assertRefused(() => client.put('siblings', key, 'v', { context: 'no context!' }), /context/);
  },

  async 'what leaderless buckets alone do is refused elsewhere by name'(client, root) {
    const key = `${root}k`;
    await assertRefused(() => client.put('default', key, 'v', { context: '' }), /context.*leaderless/);
    await assertRefused(() => client.put('default', key, 'v', { writeQuorum: 2 }), /writeQuorum.*leaderless/);
    await assertRefused(() => client.put('default', key, 'v', { strict: true }), /strict.*leaderless/);
    await assertRefused(() => client.get('default', key, { field: 'f' }), /field.*leaderless/);
    await assertRefused(() => client.add('default', key, 'm'), /add.*leaderless/);
    await assertRefused(() => client.members('default', key), /members.*leaderless/);
    await assertRefused(() => client.enable('default', key), /enable.*leaderless/);
  },
};
