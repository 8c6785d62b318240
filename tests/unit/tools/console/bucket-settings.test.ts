/** Goal: the console offers the settings that the manager accepts, changes only those given, and asks before data is lost. */
import test from '#ava';
import { resolveBucketSettings } from '../../../../src/node/cluster/commands/bucket-settings.js';
import {
  bucketSettingList,
  type MapBucket,
  normalizeBucket,
  type RequestedBucketSettings,
} from '../../../../src/protocol/wire/index.js';
import type { BucketDetail } from '../../../../src/tools/console/messages/buckets.js';
import { describeDataLoss, parseSettings, settingViewsOf } from '../../../../src/tools/console/settings-form.js';
import { aBucket } from '../../../support/builders/maps.js';
import type { FakeClient } from '../../../support/fakes/fake-client.js';
import { served } from './served.js';

const bucket = 'default';
const created = (settings: RequestedBucketSettings, known?: MapBucket): MapBucket =>
  normalizeBucket({ ...resolveBucketSettings(settings, 3, known), id: aBucket().id, name: bucket });

const kinds = {
  plain: created({}),
  cache: created({
    maxBytes: 1_234_567,
    evict: 'auto',
    cacheShare: 0.25,
    cacheEvict: 'auto',
    ttlMs: 90_001,
    announce: true,
  }),
  ordered: created({ ordered: true, history: 5, markerTtlMs: 60_000, description: ' <b>"', metadata: { a: 'b' } }),
  leaderless: created({ mode: 'leaderless', merge: 'set', strict: true, readQuorum: 1 }),
};

const commandsOf = ({ calls }: FakeClient) =>
  calls
    .filter(({ method, bucket: op }) => method === 'manage' && /Bucket|Index/.test(op))
    .map(({ options }) => options);

test('every setting is shown for some bucket, in a form that the manager accepts as no change', (t) => {
  const names = new Set<string>();
  for (const [kind, known] of Object.entries(kinds)) {
    for (const { name, text, choices } of settingViewsOf(known)) {
      names.add(name);
      t.deepEqual(created(parseSettings({ [name]: text }), known), known, `${name} of ${kind}`);
      t.true(choices?.includes(text) ?? true, `${name} of ${kind}`);
    }
  }
  t.deepEqual([...names].sort(), bucketSettingList.map(({ name }) => name).sort());
});

test('the table marks as fixed or as needing leaders what the manager refuses', (t) => {
  const samples = {
    choice: '',
    policy: 'auto',
    duration: '1m',
    size: '1MB',
    count: '2',
    fraction: '0.1',
    switch: 'on',
    boolean: 'on',
    text: 'x',
    labels: '{"a":"b"}',
  };
  const known = created({ mode: 'leaderless', merge: 'set', cacheShare: 0.5 });
  for (const { name, kind, words = [], needsLeaders, isFixed } of bucketSettingList.filter(
    (one) => one.name !== 'mode',
  )) {
    const change = () => created(parseSettings({ [name]: samples[kind] || words[0] }), known);
    if (needsLeaders || isFixed) t.throws(change, { code: 'BAD_REQUEST' }, name);
    else t.notThrows(change, name);
  }
  const choices = (known: MapBucket, name: string) => settingViewsOf(known).find((one) => one.name === name)?.choices;
  t.deepEqual([choices(known, 'mode'), choices(known, 'merge')], [['leaderless'], ['set']]);
  t.deepEqual([choices(kinds.plain, 'mode'), choices(kinds.plain, 'ordered')], [['consistent', 'available'], ['off']]);
});

test('only the given settings are sent, and a wrong one is refused by name', async (t) => {
  const { client, get, post } = await served(t);
  t.like((await get<BucketDetail>('bucket', { bucket })).settings[2], { name: 'ttlMs', label: 'ttl', text: '0' });
  await t.throwsAsync(get('bucket', { bucket: 'other' }), { code: 'NOT_FOUND' });
  for (const [fields, message] of [
    [{ ttlMs: 'soon' }, /^ttl: invalid duration/],
    [{ ttlMs: 5 }, /ttlMs must be well-formed text/],
    [{ history: '0' }, /^history .* whole number/],
    [{ mode: 'fast' }, /^mode must be one of/],
    [{ mirror: 'x' }, /unknown field mirror/],
    [{}, /at least one setting is required/],
  ] as const) {
    await t.throwsAsync(post('configure-bucket', { bucket, ...fields }), { code: 'BAD_REQUEST', message });
  }
  await post('configure-bucket', { bucket, ttlMs: '1h', announce: 'off' });
  t.deepEqual(commandsOf(client), [{ op: 'configureBucket', name: bucket, ttlMs: 3_600_000, announce: false }]);
});

test('a setting that has changed since the page showed it is not overwritten', async (t) => {
  const { client, post } = await served(t, [kinds.ordered]);
  const stale = post('configure-bucket', { bucket, history: '9', ttlMs: '1h', shown: { history: '3', ttlMs: '0' } });
  await t.throwsAsync(stale, { code: 'CONFLICT', message: /history has been changed to 5/ });
  t.deepEqual(commandsOf(client), []);
  await post('configure-bucket', { bucket, history: '9', shown: { history: '5' } });
  t.deepEqual(commandsOf(client), [{ op: 'configureBucket', name: bucket, history: 9 }]);
});

test('a change that deletes versions, keys or an index needs the typed name', async (t) => {
  const { client, post } = await served(t, [kinds.ordered]);
  const refused = await t.throwsAsync(post('configure-bucket', { bucket, history: '2' }), {
    message: /delete its versions/,
  });
  t.like(refused, { happened: 'no', fields: { field: 'typed' } });
  await t.throwsAsync(post('configure-bucket', { bucket, history: '2', typed: 'x' }), { message: /type "default"/ });
  await t.throwsAsync(post('drop-index', { bucket, index: 'age', typed: bucket }), { message: /type "age"/ });
  t.deepEqual(commandsOf(client), []);
  await post('configure-bucket', { bucket, history: '2', typed: bucket });
  await post('create-index', { bucket, index: 'age', on: '$.age', unique: false });
  await post('drop-index', { bucket, index: 'age', typed: 'age' });
  t.deepEqual(commandsOf(client), [
    { op: 'configureBucket', name: bucket, history: 2 },
    { op: 'createIndex', name: bucket, index: 'age', on: '$.age' },
    { op: 'dropIndex', name: bucket, index: 'age' },
  ]);
  for (const [known, change, isLoss] of [
    [kinds.plain, { maxBytes: 1000 }, false],
    [kinds.plain, { maxBytes: 1000, evict: 'auto' }, true],
    [created({ maxBytes: 1000 }), { evict: 'auto' }, true],
    [kinds.cache, { maxBytes: 1000 }, true],
    [kinds.cache, { maxBytes: 1000, evict: 'none' }, false],
    [kinds.cache, { maxBytes: 0 }, false],
    [kinds.cache, { maxBytes: 2_000_000, history: 3 }, false],
  ] as const) {
    t.is(describeDataLoss(known, change) !== undefined, isLoss, JSON.stringify(change));
  }
});

test('a count stops at 100,000 keys unless all are asked for', async (t) => {
  const { client, get } = await served(t);
  for (let at = 0; at <= 100_000; at++) client.entries.set(`${at}`, { value: Buffer.alloc(0), revision: 1 });
  t.like(await get('size', { bucket }), { keys: 100_000, isComplete: false });
  t.like(await get('size', { bucket, all: 'yes' }), { keys: 100_001, isComplete: true });
});
