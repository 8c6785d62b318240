/**
 * Goal: `kvctl move-in` leaves a bucket that a JetStream program cannot tell from its source, or says why it did not. The
 * source is real JetStream, and a real JetStream client reads both sides.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { headers } from '@nats-io/transport-node';
import t from '#tap';
import { systemClock } from '../../../src/base/index.js';
import { type JetStreamStream, openJetStreamStream } from '../../../src/protocol/transport/index.js';
import { KeyChange } from '../../../src/protocol/wire/index.js';
import { moveIn as runMoveIn } from '../../../src/tools/move-in/index.js';
import { readyCluster } from '../../support/cluster.js';
import { hangGuardMs } from '../../support/hang-guard.js';
import { startRingraft } from '../../support/jetstream-comparison/servers.js';
import { SiteLink } from '../../support/nats/site-link.js';
import {
  createKv,
  historyOf,
  jetStreamConfig,
  managerAt,
  openKv,
  startMoveIn,
  startSource,
} from '../../support/real-cluster/move-in.js';
import { SecureCluster } from '../../support/real-cluster/secure-cluster.js';
import { until } from '../../support/until.js';

const { cluster, manager: here, isBefore210 } = await startRingraft(t);
const { url, manager: there } = await startSource(t, jetStreamConfig(t));
const client = await cluster.client();
const calls = client.ordered;

async function moveIn(name: string, ...more: string[]) {
  const { code, stdout, stderr } = await cluster.kvctl(['move-in', name, '--from', url, '-o', 'json', ...more]);
  return { code, stderr, ...(stdout.length > 0 && JSON.parse(stdout.toString())) };
}

const revisionOf = async (name: string): Promise<number> =>
  (await calls.versions(await client.bucketNamed(name), 0, 0)).head.revision;

t.test('settings, versions, times and revisions are those of the source, and programs go on with them', async (t) => {
  const labels = { description: 'open orders', ...(!isBefore210 && { metadata: { owner: 'shop' } }) };
  const settings = { history: 3, ttl: 3_600_000, max_bytes: 1_000_000, maxValueSize: 5000 };
  const source = await createKv(there, 'Orders', { ...settings, ...labels });
  for (let at = 0; at < 5; at++) await source.put('a.b', `value ${at}`);
  const read = await source.put('binary', Uint8Array.of(0, 255, 13, 10));
  await source.put('empty', '');
  await source.put('deleted', 'x');
  await source.delete('deleted');
  await source.put('purged', 'x');
  await source.purge('purged');
  const last = await source.put('tail', 'x');
  await there.streams.purge('KV_Orders', { filter: '$KV.Orders.tail' });

  const { code, stdout, stderr } = await cluster.kvctl(['move-in', 'Orders', '--from', url]);
  t.equal(code, 0);
  t.match(stderr, /JetStream domain.*map \$KV\.Orders\.>/s, 'the next steps name the domain and the mapping');
  t.equal(
    stdout.toString(),
    'created bucket Orders: copied 8 versions, dropped 0 that the source no longer has\n' +
      'equal: 8 versions compared; the next write takes revision 13\n',
  );
  t.equal((await there.streams.info('KV_Orders')).state.consumer_count, 0, 'no consumer is left behind');
  const history = await historyOf(there, 'Orders');
  t.equal(history.length, 8);
  t.same(await historyOf(here, 'Orders'), history);
  const [own, original] = [await here.streams.info('KV_Orders'), await there.streams.info('KV_Orders')];
  const { max_age, max_bytes, max_msg_size, max_msgs_per_subject, num_replicas, allow_direct } = original.config;
  t.has(own.config, { max_age, max_bytes, max_msg_size, max_msgs_per_subject, num_replicas, allow_direct });
  const { '_nats.level': _level, '_nats.req.level': _required, ...metadata } = own.config.metadata ?? {};
  t.same([own.config.description, metadata], [labels.description, labels.metadata ?? {}]);
  const { versions } = await calls.versions(await client.bucketNamed('Orders'), read - 1, 1);
  t.equal(versions[0]?.expiresAtMs, Number((await source.get('binary'))?.created) + settings.ttl);

  await here.streams.update('KV_Orders', { description: labels.description });
  t.match(await moveIn('Orders'), { code: 0, outcome: 'equal', isCreated: false, copied: 0, resumedAfter: last });

  const copy = await openKv(here, 'Orders');
  t.equal(await copy.update('binary', 'changed', read), last + 1);
  const seen: number[] = [];
  for await (const { revision } of await copy.watch({ resumeFromRevision: 9 })) if (seen.push(revision) === 3) break;
  t.same(seen, [9, 11, 13]);
  t.match(await moveIn('Orders'), {
    code: 4,
    stderr: /bucket Orders has writes that were not copied from JetStream, after revision 12/,
  });
});

t.test('an empty source, and one that was purged, keep their next revision', async (t) => {
  const source = await createKv(there, 'emptied');
  t.match(await moveIn('emptied'), { code: 0, revision: 0, equal: 0 });
  for (const key of ['a', 'b', 'c']) await source.put(key, 'x');
  await there.streams.purge('KV_emptied');
  t.match(await moveIn('emptied'), { code: 0, revision: 3, copied: 0 });
  t.equal((await client.put('emptied', 'a', 'y')).revision, 4);
});

t.test('a move goes on after a kill, a lost connection and a lost leader, while the source is written', async (t) => {
  const source = await createKv(there, 'busy', { history: 4 });
  const write = (at: number): Promise<unknown> => {
    const key = `key.${(at * 7919) % 700}`;
    return at % (at > 2400 ? 5 : 211) === 0
      ? source.purge(key)
      : at % 7 === 0
        ? source.delete(key)
        : source.put(key, `value ${at}`);
  };
  let count = 0;
  const writeSome = () => Promise.all(Array.from({ length: 20 }, () => write(++count)));
  while (count < 2400) await writeSome();
  let isWriting = true;
  const writing = (async () => {
    while (isWriting) await Promise.all([write(++count), new Promise((resolve) => setTimeout(resolve, 20))]);
  })();
  t.teardown(() => {
    isWriting = false;
  });
  const link = await SiteLink.open();
  t.teardown(() => link.close());
  link.forwardTo(url);
  const args = ['busy', '--from', link.url, '--follow'];

  const killed = startMoveIn(t, cluster, args);
  await killed.untilPrinted('copying: revision');
  t.match(await killed.signal('SIGKILL'), {
    code: null,
    stderr: /copying: revision [\d,]+ of [\d,]+, [\d,]+ behind, lag/,
  });

  // A request that is lost in the cut is repeated only after the timeout.
  const resumed = startMoveIn(t, cluster, args, '15s');
  await resumed.untilPrinted('press Ctrl-C');
  link.partition();
  await resumed.untilPrinted('trying again');
  await writeSome();
  link.heal();
  for (const node of ['n1', 'n2']) {
    for (const { id } of (await client.map()).map.shards) await client.admin.transferLeader(id, node);
    const reached = count;
    await until('the copy follows', async () => (await revisionOf('busy')) >= reached);
  }
  isWriting = false;
  await writing;
  await source.put('key.0', 'copied, and then purged');
  await until('the copy has caught up', async () => (await revisionOf('busy')) === count + 1);
  await there.streams.purge('KV_busy', { filter: '$KV.busy.key.0' });
  // The purge ends at a message that exists, because nats-server 2.9.10 would revive a removed one.
  const middle = (await historyOf(there, 'busy'))[500] ?? '';
  await there.streams.purge('KV_busy', { seq: Number.parseInt(middle, 10) });
  const last = await source.put('last', 'x');

  const { code, stdout, stderr } = await resumed.signal('SIGINT');
  t.equal(code, 0, stderr);
  const [result, history] = [JSON.parse(stdout), await historyOf(there, 'busy')];
  t.match(result, { outcome: 'equal', isCreated: false, revision: last, equal: history.length });
  t.ok(result.resumedAfter > 0 && result.dropped > 0);
  t.equal((await historyOf(here, 'busy')).join('\n'), history.join('\n'));
});

t.test('a purge of the stream reaches the copy while it follows', async (t) => {
  const source = await createKv(there, 'tidy', { history: 2 });
  for (const key of ['gone', 'gone', 'kept', 'marked']) await source.put(key, 'x');
  await source.delete('marked');
  const moving = startMoveIn(t, cluster, ['tidy', '--from', url, '--follow']);
  await moving.untilPrinted('press Ctrl-C');
  for (const key of ['gone', 'marked']) await there.streams.purge('KV_tidy', { filter: `$KV.tidy.${key}` });
  const bucket = await client.bucketNamed('tidy');
  await until('the copy has dropped them', async () => (await calls.versions(bucket, 0, 0)).head.versions === 1);
  t.same(await historyOf(here, 'tidy'), await historyOf(there, 'tidy'));
  const { code, stdout } = await moving.signal('SIGINT');
  t.match({ code, ...JSON.parse(stdout) }, { code: 0, outcome: 'equal', equal: 1, dropped: 4 });
});

t.test('a purge of one key makes the reader skip no message of another', async (t) => {
  const source = await createKv(there, 'skipping');
  await source.put('first', 'x');
  const stream = await openJetStreamStream(
    { servers: [url], name: 'test' },
    { bucket: 'skipping', domain: undefined },
    hangGuardMs,
  );
  t.teardown(() => stream.close());
  t.equal((await stream.read(0, 50)).upTo, 1);
  // The purge moves the idle consumer of nats-server 2.9.10 to revision 5.
  for (const key of ['a', 'purged', 'b']) await source.put(key, 'x');
  await source.purge('purged');
  const sequences: number[] = [];
  for (let after = 1; after < 5;) {
    const { messages, upTo } = await stream.read(after, 50);
    sequences.push(...messages.map(({ sequence }) => sequence));
    after = upTo;
  }
  t.same(sequences, [2, 4, 5]);
});

t.test('a read of a deleted stream fails without waiting for its timeout', async (t) => {
  await (await createKv(there, 'deleted')).put('a', 'x');
  const address = { bucket: 'deleted', domain: undefined };
  const stream = await openJetStreamStream({ servers: [url], name: 'test' }, address, 24 * 3_600_000);
  t.teardown(() => stream.close());
  await stream.read(0, 50);
  await there.streams.delete('KV_deleted');
  let failure: unknown;
  stream.read(1, 50).catch((error: unknown) => {
    failure = error;
  });
  t.match(await until('the read fails', () => failure), { code: 'NOT_FOUND' });
});

t.test('the comparison names every kind of difference, and drops nothing that the source has', async (t) => {
  const source = await createKv(there, 'differs', { history: 5 });
  await there.streams.update('KV_differs', { deny_delete: false });
  for (const key of ['lost', 'k', 'k', 'k', 'k']) await source.put(key, 'x');
  t.match(await moveIn('differs'), { code: 0, equal: 5 });
  await here.streams.purge('KV_differs', { filter: '$KV.differs.lost' });
  for (const revision of [2, 4]) await there.streams.deleteMessage('KV_differs', revision, false);

  const faults = {
    value: { value: Buffer.from('y') },
    time: { writtenAtMs: 1 },
    key: { key: 'another' },
    operation: { kind: KeyChange.Delete, value: Buffer.alloc(0) },
    expiry: { expiresAtMs: 2 ** 46 },
  };
  const bucket = await client.bucketNamed('differs');
  for (const [key, fault] of Object.entries(faults)) {
    const revision = await source.put(key, 'x');
    const writtenAtMs = Number((await source.get(key))?.created);
    const right = { key, revision, writtenAtMs, kind: KeyChange.Put, value: Buffer.from('x'), expiresAtMs: 0 };
    await calls.replay(bucket, revision - 1, [{ ...right, ...fault }]);
  }
  const result = await moveIn('differs');
  t.match(result, { code: 1, outcome: 'different', equal: 2, dropped: 1, differenceCount: 7 });
  t.same(result.differences, [
    { revision: 1, key: 'lost', what: 'missing' },
    { revision: 4, key: 'k', what: 'extra' },
    ...Object.keys(faults).map((what, at) => ({ revision: 6 + at, key: what, what })),
  ]);
  const { stdout } = await cluster.kvctl(['move-in', 'differs', '--from', url]);
  t.match(stdout.toString(), /different: 7 of 9 versions\n {2}revision 1, key lost: only in JetStream\n/);
  t.match(stdout.toString(), /drops a key's oldest versions once its history exceeds 900,000 bytes/);
});

t.test('what expires during a move takes no revision, and is no difference', async (t) => {
  const source = await createKv(there, 'brief', { history: 3, ttl: 1000 });
  for (const key of ['a', 'a', 'b']) await source.put(key, 'x');
  await source.delete('b');
  t.match(await moveIn('brief'), { code: 0, revision: 4 });
  const bucket = await client.bucketNamed('brief');
  await until('the copy has expired', async () => (await calls.versions(bucket, 0, 0)).head.versions === 0);
  await source.put('c', 'x');
  t.match(await moveIn('brief'), { code: 0, resumedAfter: 4, revision: 5 });
});

t.test('large values come in several pages, and one beyond a limit is named', async (t) => {
  const source = await createKv(there, 'large', { maxValueSize: 1_000_000 });
  for (let at = 0; at < 12; at++) await source.put(`k${at}`, Buffer.alloc(500_000, at));
  const extra = headers();
  extra.set('Trace', '1');
  await there.jetstream().publish('$KV.large.traced', 'x', { headers: extra });
  const result = await moveIn('large');
  t.match(result, { code: 8, equal: 13 });
  t.match(result.notes.at(-1), /headers.* not copied .* 1 version/);
  // The first value leaves a gap before the second.
  for (const bytes of [1, 999_000]) await source.put('huge', Buffer.alloc(bytes));
  t.match(await moveIn('large'), { code: 1, stderr: /TOO_LARGE[\s\S]*revision 15 of key huge cannot be copied/ });
});

t.test('a full copy gets the space that the source has freed, and otherwise the quota is named', async (t) => {
  const source = await createKv(there, 'bounded', { max_bytes: 10_000 });
  const fill = async (prefix: string, count: number) => {
    for (let at = 0; at < count; at++) await source.put(`${prefix}${at}`, Buffer.alloc(150));
  };
  await fill('old', 50);
  t.match(await moveIn('bounded'), { code: 0, equal: 50 });
  await there.streams.purge('KV_bounded');
  await fill('new', 40);
  t.match(await moveIn('bounded'), { code: 0, equal: 40, dropped: 50 });
  await cluster.output('bucket', 'config', 'bounded', '--max-bytes', '5000');
  await fill('more', 1);
  t.match(await moveIn('bounded'), { code: 1, stderr: /BUCKET_FULL[\s\S]*revision 91 of key more0/ });
  await cluster.output('bucket', 'config', 'bounded', '--max-bytes', '20000');
  t.match(await moveIn('bounded'), {
    code: 0,
    equal: 41,
    notes: ['maxBytes is 20000 in Ringraft and 10000 in JetStream; the bucket keeps its own setting'],
  });
});

t.test('an unfit target or source is refused by name, and nothing is written', async (t) => {
  await (await createKv(there, 'one')).put('a', 'x');
  await (await createKv(there, 'two')).put('a', 'x');
  const refused = async (code: number, words: RegExp, name: string, ...more: string[]) => {
    const result = await moveIn(name, ...more);
    t.match(result, { code, stderr: words });
    t.match(result.stderr, /"happened": "no"/);
  };
  await refused(4, /bucket other already exists and is not ordered/, 'other', '--source', 'one');
  await cluster.output('bucket', 'create', 'used', '--kind', 'ordered');
  await client.put('used', 'a', 'own');
  await refused(4, /bucket used has writes/, 'used', '--source', 'one');
  await cluster.output('bucket', 'create', 'one', '--kind', 'ordered', '--history', '2', '--ttl', '1h');
  await refused(4, /history is 2 .* and 1 .* `kvctl bucket config one --history 1`/, 'one');
  await cluster.output('bucket', 'config', 'one', '--history', '1');
  await refused(4, /ttlMs is 3600000 .* and 0 .* `kvctl bucket config one --ttl 0`/, 'one');
  await cluster.output('bucket', 'config', 'one', '--ttl', '0');
  t.match(await moveIn('one'), { code: 0, isCreated: false, copied: 1 });
  await refused(4, /was copied from KV_one created .*, not from KV_two/, 'one', '--source', 'two');
  await there.streams.delete('KV_one');
  await refused(3, /JetStream has no stream KV_one/, 'one');
  const again = await createKv(there, 'one');
  for (const key of ['a', 'b']) await again.put(key, 'y');
  await refused(4, /was copied from KV_one created .*, not from KV_one created/, 'one');
  t.equal(await revisionOf('one'), 1);
  await there.streams.update('KV_two', { max_msgs_per_subject: 65 });
  await refused(2, /its history is 65/, 'two');
  await t.rejects(client.bucketNamed('two'), { code: 'NOT_FOUND' });
});

t.test('Ringraft is refused as the source, as when --from is forgotten', async (t) => {
  await cluster.output('bucket', 'create', 'prepared', '--kind', 'ordered');
  await cluster.output('bucket', 'create', 'spread');
  await client.put('spread', 'a', 'x');
  // The first would be compared with itself, and the second reports no messages.
  for (const args of [['prepared'], ['converted', '--source', 'spread']]) {
    const { code, stderr } = await cluster.kvctl(['move-in', ...args]);
    t.match({ code, stderr }, { code: 2, stderr: /not JetStream.* --from or --domain/ });
  }
  await t.rejects(client.bucketNamed('converted'), { code: 'NOT_FOUND' });
});

t.test('a copy is not equal if the source delivers fewer messages than it counts', async (t) => {
  const source = await createKv(there, 'damaged');
  for (const key of ['a', 'lost', 'b']) await source.put(key, 'x');
  const address = { bucket: 'damaged', domain: undefined };
  const whole = await openJetStreamStream({ servers: [url], name: 'test' }, address, hangGuardMs);
  t.teardown(() => whole.close());
  // The stream's leader reports the state, but the consumer is at a replica that lacks a message.
  const stream: JetStreamStream = {
    name: whole.name,
    info: () => whole.info(),
    close: () => whole.close(),
    emptyUpTo: (after) => whole.emptyUpTo(after),
    async read(after, waitMs) {
      const { messages, upTo } = await whole.read(after, waitMs);
      return { messages: messages.filter(({ sequence }) => sequence !== 2), upTo };
    },
  };
  const moving = runMoveIn({
    client,
    stream,
    clock: systemClock,
    name: 'damaged',
    timeoutMs: hangGuardMs,
    stallMs: hangGuardMs,
    switchOverSignal: undefined,
    stopSignal: new AbortController().signal,
    onProgress() {},
    onRetry() {},
    warn() {},
  });
  await t.rejects(moving, { code: 'CONFLICT', message: /KV_damaged counts 3 messages, but delivers 2/ });
});

t.test('following ends by name when the target is written or the source is replaced', async (t) => {
  for (const name of ['early', 'replaced']) await (await createKv(there, name)).put('a', 'x');
  const [early, replaced] = [moveIn('early', '--follow'), moveIn('replaced', '--follow')];
  await until('both follow', async () => (await revisionOf('early')) + (await revisionOf('replaced')) === 2);
  await client.put('early', 'own', 'x');
  t.match(await early, { code: 4, stderr: /bucket early has writes/ });
  await there.streams.delete('KV_replaced');
  const again = await createKv(there, 'replaced');
  for (const key of ['a', 'b']) await again.put(key, 'y');
  t.match(await replaced, { stderr: /has no stream KV_replaced|was deleted and recreated/ });
  t.equal(await revisionOf('replaced'), 1);
});

t.test('a source with a domain and users is reached with a login of its own', async (t) => {
  const documented = 'STREAM.INFO.% CONSUMER.CREATE.% CONSUMER.*.%.* CONSUMER.MSG.NEXT.%.* STREAM.MSG.GET.%'
    .split(' ')
    .flatMap((rest) => ['$JS.API', '$JS.hub.API'].map((root) => `${root}.${rest.replace('%', 'KV_far')}`));
  const users = `authorization { users: [
    { user: owner, password: secret },
    { user: mover, password: secret, permissions: { publish: ${JSON.stringify(documented)}, subscribe: "_INBOX.>" } },
    { user: reader, password: secret, permissions: { publish: ["$JS.hub.API.STREAM.INFO.>", "$JS.API.STREAM.INFO.>"] } } ] }`;
  const hub = await startSource(t, `${jetStreamConfig(t, 'domain: hub')}\n${users}`, { user: 'owner', pass: 'secret' });
  const source = await createKv(hub.manager, 'far');
  for (const value of ['old', 'x']) await source.put('a', value);
  const config = join(cluster.directory, 'remotes.json');
  const remotes = { old: { servers: [hub.url], user: 'mover', password: 'secret' } };
  writeFileSync(config, JSON.stringify({ cluster: 'test', nodes: [{ id: 'n1' }], replication: 1, remotes }));
  const run = (from: string, domain = 'hub') =>
    cluster.kvctl(['--config', config, 'move-in', 'near', '--source', 'far', '--from', from, '--domain', domain]);
  t.match(await run(hub.url), { code: 7 });
  t.match(await run(hub.url.replace('//', '//reader:secret@')), { code: 7, stderr: /CONSUMER\.CREATE\.KV_far/ });
  t.match(await run(hub.url.replace('//', '//owner:secret@'), 'spoke'), {
    code: 1,
    stderr: /no responders on \$JS\.spoke\.API/,
  });
  t.match(await run('older'), { code: 2, stderr: /--from must be a NATS URL, or a name under "remotes"/ });
  t.match(await run('old'), { code: 0 });
  t.equal((await client.get('near', 'a'))?.value.toString(), 'x');
});

t.test("by default the source is on the cluster's own NATS, where it may restart", async (t) => {
  const beside = await readyCluster(t, { inProcess: true, nodes: 1, shards: 1, natsConfig: jetStreamConfig(t) });
  const manager = await managerAt(t, { servers: beside.nats.url });
  const source = await createKv(manager, 'local', { history: 2 });
  await source.put('a', 'before');
  // A request that is lost in the restart is repeated only after the timeout.
  const moving = startMoveIn(t, beside, ['local', '--follow'], '15s');
  await moving.untilPrinted('press Ctrl-C');
  await beside.nats.stop();
  await beside.nats.start();
  const reopened = await openKv(await managerAt(t, { servers: beside.nats.url }), 'local');
  const revision = await until('the source is written', () => reopened.put('a', 'after'));
  const { code, stdout, stderr } = await moving.signal('SIGINT');
  t.equal(code, 0, stderr);
  t.match(JSON.parse(stdout), { outcome: 'equal', revision, equal: 2 });
  t.equal(await beside.output('-b', 'local', 'get', 'a'), 'after');
});

t.test("a secured cluster is filled with an administrator's login, and not with an application's", async (t) => {
  const secured = await SecureCluster.start(['--app', 'shop:guarded'], ['--nodes', '1', '--shards', '1']);
  t.teardown(() => secured.stop());
  const source = await createKv(there, 'guarded');
  for (const key of ['a', 'a', 'b']) await source.put(key, key);
  const run = (user: string, ...args: string[]) => secured.kvctl('--config', secured.configOf(user), ...args);
  t.match(await run('app-shop', 'move-in', 'guarded', '--from', url), { code: 7 });
  // `kvctl up` has created the application's bucket.
  t.match(await run('admin', 'move-in', 'guarded', '--from', url), { code: 4, stderr: /is not ordered\. Remove it/ });
  t.match(await run('admin', 'bucket', 'rm', 'guarded', '--yes'), { code: 0 });
  t.match(await run('admin', 'move-in', 'guarded', '--from', url), { code: 0 });
  const { stdout } = await run('admin', '-b', 'guarded', 'get', 'a', '-o', 'json');
  t.match(JSON.parse(stdout.toString()), { value: 'a', revision: 2 });
});
