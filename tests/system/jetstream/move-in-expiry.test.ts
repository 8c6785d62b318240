/**
 * Goal: a move ends `equal`, with the source's next revision, although the source has gaps and its keys expire meanwhile.
 * Method: a fake source is changed at chosen steps of the move. A server that has per-key TTLs is tried as well.
 */
import { headers } from '@nats-io/transport-node';
import t from '#tap';
import { RingraftError, systemClock } from '../../../src/base/index.js';
import { type JetStreamStream, openJetStreamStream } from '../../../src/protocol/transport/index.js';
import { changeNames } from '../../../src/protocol/wire/index.js';
import { type MoveInProgress, moveIn } from '../../../src/tools/move-in/index.js';
import { readyCluster } from '../../support/cluster.js';
import { FakeStream } from '../../support/fakes/fake-stream.js';
import { hangGuardMs } from '../../support/hang-guard.js';
import { hasNatsVersion } from '../../support/nats/nats-version.js';
import { createKv, jetStreamConfig, startSource } from '../../support/real-cluster/move-in.js';
import { until } from '../../support/until.js';

const client = await (await readyCluster(t, { inProcess: true, shards: 1 })).client();
const { url, manager } = await startSource(t, jetStreamConfig(t));
const hourMs = 3_600_000;
const withMarkers = { subject_delete_marker_ttl: hourMs * 1e6 };
const deleted = { 'KV-Operation': 'DEL' };

async function move(stream: JetStreamStream, onProgress: (progress: MoveInProgress) => void = () => {}) {
  const notes: string[] = [];
  const result = await moveIn({
    client,
    stream,
    clock: systemClock,
    name: stream.name.slice('KV_'.length),
    onProgress,
    timeoutMs: hangGuardMs,
    stallMs: hangGuardMs,
    switchOverSignal: undefined,
    stopSignal: new AbortController().signal,
    onRetry() {},
    warn: (text) => notes.push(text),
  });
  return { ...result, notes };
}

async function versionsIn(name: string) {
  return (await client.ordered.versions(await client.bucketNamed(name), 0, 100)).versions;
}

const linesOf = async (name: string): Promise<readonly string[]> =>
  (await versionsIn(name)).map(({ revision, key, kind }) => `${revision} ${key} ${changeNames[kind]}`);

t.test('the next revision follows removed messages at the end of the source', async (t) => {
  const source = new FakeStream('compacted');
  source.lastSequence = 1e13;
  t.match(await move(source), { outcome: 'equal', revision: 1e13, equal: 0 });
  source.put('kept', 'x');
  source.remove(source.put('gone', '', deleted));
  t.match(await move(source), { outcome: 'equal', revision: 1e13 + 2, equal: 1 });
  t.equal((await client.put('compacted', 'next', 'x')).revision, 1e13 + 3);

  const beyond = Object.assign(new FakeStream('beyond'), { lastSequence: 2 ** 50 });
  await t.rejects(move(beyond), { code: 'BAD_REQUEST', message: /its revision is 1125899906842624.* below 2\^47/ });
});

t.test('an idle consumer skips nothing, and needs a further permission only for removed messages', async (t) => {
  for (const isDenied of [false, true]) {
    const source = new FakeStream(`behind-${isDenied}`);
    source.put('late', 'x');
    const read = source.read.bind(source);
    let reads = 0;
    source.read = async (after) => (reads++ % 2 === 0 ? { messages: [], upTo: after } : read(after));
    if (isDenied) source.emptyUpTo = () => Promise.reject(new RingraftError('DENIED', 'STREAM.MSG.GET'));
    t.match(await move(source), { outcome: 'equal', equal: 1 });
    source.remove(source.put('gone', 'x'));
    if (isDenied) await t.rejects(move(source), { code: 'DENIED' });
  }
});

t.test('markers of expiries are copied during the comparison, and only other writes count as changes', async (t) => {
  const source = new FakeStream('sessions', withMarkers);
  const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
  for (const key of keys) source.put(key, 'x', { 'Nats-TTL': '1h' });
  const expireOne = ({ phase }: MoveInProgress): void => {
    if (phase === 'comparing') source.expire(keys.shift() as string);
  };
  t.match(await move(source, expireOne), { outcome: 'equal', revision: 7 });
  t.same((await linesOf('sessions')).slice(-2), ['6 f put', '7 a expire']);

  const writeAndExpire = (progress: MoveInProgress): void => {
    if (progress.phase === 'comparing') source.put(`new${source.lastSequence}`, 'x');
    expireOne(progress);
  };
  t.match(await move(source, writeAndExpire), { outcome: 'changing' });
  t.match(await move(source), { outcome: 'equal', revision: source.lastSequence });
});

t.test('a value that the source expires early, because its clock is ahead, is not missing', async (t) => {
  const source = new FakeStream('ahead', withMarkers);
  // The large values make the copy come in several pages.
  const keys = Array.from({ length: 24 }, (_, at) => `k${at}`);
  for (const key of keys) source.put(key, Buffer.alloc(300_000), { 'Nats-TTL': '1h' });
  await move(source);
  source.read = async (after) => {
    const messages = source.messages.filter(({ sequence }) => sequence > after);
    source.skewMs = hourMs;
    if (after === 0) source.expire('k23');
    return { messages, upTo: messages.at(-1)?.sequence ?? after };
  };
  // Its drop makes the comparison copy the marker before it has read the last page.
  source.remove(1);
  t.match(await move(source), { outcome: 'equal', revision: 25 });
});

t.test('a history is copied again if a version with a TTL has left its middle or its end', async (t) => {
  const source = new FakeStream('histories', { max_msgs_per_subject: 5 });
  source.put('middle', 'first');
  const brief = [source.put('middle', 'brief', { 'Nats-TTL': '1h' })];
  source.put('middle', 'last');
  source.put('lock', '', deleted);
  source.put('revived', 'old', { 'Nats-TTL': '2h' });
  // These have expired by the time they are copied.
  source.skewMs = -hourMs;
  for (const key of ['lock', 'revived']) brief.push(source.put(key, 'brief', { 'Nats-TTL': '1s' }));
  await move(source);
  await until('the copy has expired both keys', async () => (await versionsIn('histories')).length === 3);
  for (const sequence of brief) source.remove(sequence);

  t.match(await move(source), { outcome: 'equal', revision: 7, equal: 4, copied: 2, dropped: 1 });
  t.same(await linesOf('histories'), ['1 middle put', '3 middle put', '4 lock del', '5 revived put']);
  const revived = (await versionsIn('histories')).at(-1);
  t.equal(revived?.expiresAtMs, Number(revived?.writtenAtMs) + 2 * hourMs);
  t.match(await move(source), { outcome: 'equal', equal: 4, copied: 0, dropped: 0 });
  t.equal((await client.put('histories', 'revived', 'new', { ifRevision: 5 })).revision, 8);
});

t.test('a history beyond the size limit remains a difference', async (t) => {
  const source = new FakeStream('oversized', { max_msgs_per_subject: 5 });
  for (let count = 0; count < 2; count++) source.put('k', Buffer.alloc(460_000));
  t.match(await move(source), { outcome: 'different', differences: [{ revision: 1, what: 'missing' }] });
});

t.test('a value expires when the server would remove it, and a marker that goes earlier is named', async (t) => {
  const source = new FakeStream('lifetimes', { max_age: 2 * hourMs * 1e6 });
  const lifetimes = { '1h': hourMs, '3600': hourMs, '1h0.9s': hourMs, '3h': 2 * hourMs, never: 0, NEVER: 0 };
  for (const text of Object.keys(lifetimes)) source.put(text, 'x', { 'Nats-TTL': text });
  t.match(await move(source), { outcome: 'equal' });
  const found = (await versionsIn('lifetimes')).map(({ key, expiresAtMs, writtenAtMs }) => [
    key.toString(),
    expiresAtMs && expiresAtMs - writtenAtMs,
  ]);
  t.same(Object.fromEntries(found), lifetimes);

  source.skewMs = -3 * hourMs;
  source.put('marker', '', { ...deleted, 'Nats-TTL': 'never' });
  await move(source);
  await until('the copy has dropped the marker', async () => (await versionsIn('lifetimes')).length === 6);
  t.match(await move(source), {
    outcome: 'equal',
    notes: [/payload or TTL of a marker, were not copied for 1 version/],
  });
});

t.test('a purge keeps its TTL, and a value that it was created', async (t) => {
  const source = new FakeStream('traits', withMarkers);
  source.put('created', 'x', { 'Nats-Expected-Last-Subject-Sequence': '0' });
  source.put('purged', '', { 'KV-Operation': 'PURGE', 'Nats-Rollup': 'sub', 'Nats-TTL': '2h' });
  t.has(await move(source), { outcome: 'equal' });
  t.has(await versionsIn('traits'), [{ isCreate: true }, { ownTtlMs: 2 * hourMs }]);
});

async function open(bucket: string) {
  const stream = await openJetStreamStream(
    { servers: [url], name: 'test' },
    { bucket, domain: undefined },
    hangGuardMs,
  );
  t.teardown(() => stream.close());
  return stream;
}

t.test('a real server says how far its stream is empty', async (t) => {
  const source = await createKv(manager, 'gaps');
  for (const key of ['gone', 'gone', 'kept', 'gone', 'gone']) await source.put(key, 'x');
  await manager.streams.purge('KV_gaps', { filter: '$KV.gaps.gone' });
  const stream = await open('gaps');
  t.same(await Promise.all([0, 2, 3, 5].map((after) => stream.emptyUpTo(after))), [2, 2, 5, 5]);
  t.match(await move(stream), { outcome: 'equal', revision: 5, equal: 1 });
});

if (hasNatsVersion('2.11.0'))
  t.test('a real server expires a key during the comparison', async (t) => {
    await createKv(manager, 'real', { markerTTL: hourMs });
    const stream = await open('real');
    const read = stream.read.bind(stream);
    const ttl = headers();
    ttl.set('Nats-TTL', '1s');
    await manager.jetstream().publish('$KV.real.brief', 'x', { headers: ttl });
    let comparisons = 0;
    let isCopied = false;
    stream.read = async (after, waitMs) => {
      if (isCopied) await until('the marker is written', async () => (await stream.info()).state.last_seq === 2);
      return read(after, waitMs);
    };
    const result = await move(stream, ({ phase }) => {
      isCopied = true;
      if (phase === 'comparing') comparisons++;
    });
    t.match({ ...result, comparisons }, { outcome: 'equal', revision: 2, comparisons: 1 });
    t.same(await linesOf('real'), ['2 brief expire']);
  });
