/** Goal: a console page receives changes of the keys that it shows, without a read of a whole large bucket. */
import test from '#ava';
import { nodeId, RingraftError } from '../../../../src/base/index.js';
import type { ChangePage, WatchedChange } from '../../../../src/client/connection/index.js';
import { startConsole } from '../../../../src/tools/console/index.js';
import type { KeyRowChanges } from '../../../../src/tools/console/messages/keys.js';
import { aBucket, aClusterMap } from '../../../support/builders/maps.js';
import { FakeClient, fastForwardClock } from '../../../support/fakes/fake-client.js';

const put = (key: string, value: string | undefined): WatchedChange => ({
  op: 'put',
  key: Buffer.from(key),
  revision: 1,
  expiresAtMs: 0,
  value: value === undefined ? undefined : Buffer.from(value),
});
const page = (changes: readonly WatchedChange[], more: Partial<ChangePage> = {}): ChangePage => ({
  changes,
  since: '',
  isCaughtUp: true,
  isReset: false,
  ...more,
});

type Told = { readonly event: string; readonly data: unknown };

/** The events that a page receives until the changes end. */
async function told(
  pages: Iterable<ChangePage> | AsyncIterable<ChangePage>,
  query = '',
  client = new FakeClient(),
): Promise<readonly Told[]> {
  client.clusterMap = { map: aClusterMap([nodeId('n1')], [], { buckets: [aBucket()] }), leaders: [] };
  await client.put('default', 'b', 'too long to be told');
  const changes = async function* () {
    yield* pages;
  };
  const deps = {
    client,
    clock: fastForwardClock(),
    timeoutMs: 1000,
    formatFinding: () => '',
    changes,
    fetchHotKeys: async () => ({ keys: [], advice: [] }),
  };
  const console = await startConsole(deps, 0, new Map());
  try {
    const text = await (await fetch(`${console.url}changes?bucket=default&${query}`)).text();
    return [...text.matchAll(/^event: (\w+)\ndata: (.+)$/gm)].map(([, event = '', data = '']) => ({
      event,
      data: JSON.parse(data),
    }));
  } finally {
    await console.close();
  }
}

test('keys after the last one on the page are left out; long values are read', async (t) => {
  const gone: WatchedChange = { ...put('a', undefined), op: 'del' };
  const until = Buffer.from('b').toString('base64url');
  const [first, ...others] = await told([page([gone, put('b', undefined), put('c', 'x')])], `until=${until}`);
  t.is(first?.event, 'changes');
  const { changes, isCaughtUp } = (first as Told).data as KeyRowChanges;
  t.true(isCaughtUp);
  t.deepEqual(
    changes.map(({ row }) => row?.preview ?? null),
    [null, 'too long to be told'],
  );
  t.deepEqual(others, []);
});

test('a watch that begins with too many keys ends', async (t) => {
  const many = page(
    Array.from({ length: 10_001 }, (_, at) => put(`${at}`, '')),
    { isCaughtUp: false },
  );
  const events = (await told([many, many, many], `until=${Buffer.from('0').toString('base64url')}`)).map(
    ({ event }) => event,
  );
  t.deepEqual(events, ['changes', 'tooMany']);
});

test('the stream ends with a failure when the keys cannot be read, although the watch keeps waiting', async (t) => {
  const client = new FakeClient();
  const outage = async function* () {
    yield page([put('a', 'x')]);
    client.failure = new RingraftError('NO_LEADER', 'no node leads shard 1');
    await new Promise(() => {});
  };
  const events = await told(outage(), '', client);
  t.like(events, [{ event: 'changes' }, { event: 'failure', data: { message: 'no node leads shard 1' } }]);
  t.like(client.calls.find(({ method }) => method === 'scan')?.options, {
    consistency: 'linearizable',
    available: false,
  });
});

test('no watch reports that it has caught up while the keys cannot be read', async (t) => {
  const client = new FakeClient();
  client.count = () => Promise.reject(new RingraftError('NO_LEADER', 'no node leads shard 1'));
  t.deepEqual(
    (await told([page([])], '', client)).map(({ event }) => event),
    ['failure'],
  );
});
