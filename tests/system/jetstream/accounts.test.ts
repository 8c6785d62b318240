/**
 * Goal: a JetStream KV program in another NATS account uses buckets through the imports that it had for JetStream.
 * Method: the JavaScript client in both accounts, against one node that serves the default subjects.
 */
import { jetstream } from '@nats-io/jetstream';
import { Kvm } from '@nats-io/kv';
import { connect } from '@nats-io/transport-node';
import t from '#tap';
import { Kvm as OwnKvm } from '../../../src/client/nats-kv/index.js';
import { readyCluster } from '../../support/cluster.js';
import { collect } from '../../support/collect.js';
import { leafListen } from '../../support/nats/nats-server.js';
import { logLines } from '../../support/wordings.js';

// A write to `store.$KV.>` matches both service imports, so it arrives twice, under two subjects.
const natsConfig = `
leafnodes { ${leafListen} }
no_auth_user: owner
accounts {
  STORE {
    users: [{ user: owner, password: owner }]
    exports: [{ service: "$JS.API.>" }, { service: "$KV.>" }, { service: "kv.>" }, { stream: "guest.>" }]
  }
  GUEST {
    users: [{ user: guest, password: guest }]
    imports: [
      { service: { account: STORE, subject: "$JS.API.>" }, to: "store.>" }
      { service: { account: STORE, subject: "$KV.>" }, to: "store.$KV.>" }
      { service: { account: STORE, subject: "kv.*.*.>" }, to: "far.*.*.>" }
      { stream: { account: STORE, subject: "guest.>" } }
    ]
  }
}`;
const cluster = await readyCluster(t, {
  inProcess: true,
  nodes: 1,
  shards: 1,
  natsConfig,
  settings: ({ leafAddress }) => ({
    jetstreamDefault: true,
    jetstreamManagesBuckets: true,
    jetstreamLeafServers: [`nats://${leafAddress}`],
  }),
});
await cluster.untilLogged('n1', logLines.servedWithoutDomain);
const servers = cluster.nats.url;
const owner = await connect({ servers });
const guest = await connect({ servers, user: 'guest', pass: 'guest', inboxPrefix: 'guest' });
t.teardown(async () => {
  await owner.close();
  await guest.close();
});
const timeout = 60_000;
const owned = new Kvm(jetstream(owner, { timeout }));

t.test('a write from another account is done once, and acknowledged', async (t) => {
  const kv = await new Kvm(jetstream(guest, { apiPrefix: 'store', timeout })).create('rooms', { history: 5 });
  t.same([await kv.put('hall', 'dark'), await kv.put('hall', 'lit')], [1, 2]);
  t.equal((await (await owned.open('rooms')).get('hall'))?.revision, 2);
  t.same(
    (await collect(kv.history())).map((entry) => `${entry.key} ${entry.string()}`),
    ['hall dark', 'hall lit'],
  );
});

t.test('a write under the prefix of the API is neither done nor answered, as in JetStream', async (t) => {
  const kv = await owned.create('doors');
  const responses = owner.subscribe('responses');
  owner.publish('$JS.API.$KV.doors.front', 'open', { reply: 'responses' });
  t.equal(await kv.put('back', 'shut'), 1);
  t.equal(await kv.get('front'), null);
  t.equal(responses.getReceived(), 0);
});

for (const kind of ['ordered', 'sharded'] as const) {
  t.test(`${kind}: ringraft/kv needs only the subjects with keys, and no heartbeats`, async (t) => {
    // No stream is imported for this inbox.
    const connection = await connect({ servers, user: 'guest', pass: 'guest' });
    t.teardown(() => connection.close());
    await new OwnKvm(owner).create(kind, { kind, history: 5, timeout });
    const kv = await new OwnKvm(connection, { prefix: 'far' }).create(kind, { timeout });
    const changes = (await kv.watch({ key: 'b' }))[Symbol.asyncIterator]();
    const change = changes.next();
    await Promise.all([kv.put('a', '1'), kv.put('a', '2'), kv.delete('a'), kv.put('a', '3')]);
    t.equal((await kv.get('a'))?.string(), '3');
    t.same(await collect(kv.keys()), ['a']);
    t.equal((await collect(kv.history())).length, 4);
    await kv.put('b', 'first');
    t.equal((await change).value.string(), 'first');
    await kv.put('b', 'second');
    t.equal((await changes.next()).value.string(), 'second');
  });
}
