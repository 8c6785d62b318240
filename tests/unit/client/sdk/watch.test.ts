/**
 * Goal: a watch delivers the latest state of every key once and in order, despite node and connection failures, and
 * buffers no more than it must.
 * Method: fake nodes serve `kv.watch` from a list of changes, on a bus and a clock that the test controls.
 */
import test from '#ava';
import { isRingraftError, type RingraftError } from '../../../../src/base/index.js';
import type { Watch, WatchEvent } from '../../../../src/client/sdk/index.js';
import { watchedBucket } from '../../../support/fakes/watch-node.js';

type Event = WatchEvent<string>;

const shown = (event: Event): string => {
  if (event.type === 'put') return `${event.key}=${event.value}`;
  return 'key' in event ? `${event.type} ${event.key}` : event.type;
};

/** Consumes a watch in the background and records its events. */
function listen(watch: Watch<string>) {
  const events: string[] = [];
  const over = (async () => {
    for await (const event of watch) events.push(shown(event));
  })();
  over.catch(() => {});
  return { events, over };
}

test('a watch delivers the current state, a caught-up event, then each change, without repeating a request', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  const node = start('n1');
  keys.put('a', '1');
  keys.put('b', '2');
  keys.remove('b');
  const { events } = listen(bucket.watch());
  await clock.advance(100);
  t.deepEqual(events, ['a=1', 'caughtUp']);
  keys.put('b', '3');
  keys.remove('a');
  await clock.advance(100);
  t.deepEqual(events.splice(0), ['a=1', 'caughtUp', 'b=3', 'delete a']);
  await clock.advance(25_000);
  t.is(node.received.length, 3 + 1, 'the change of a came while the answer with b was on its way');
  await clock.advance(300_000);
  t.deepEqual(events, [], 'to hear nothing is no event');
  t.true(node.received.length < 20, 'a request waits for as long as a node holds it');
});

test('caught-up watches of the same keys share one request, end independently and outlive their node', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  const node = start('n1');
  const watches = [bucket.watch({ prefix: 'a' }), bucket.watch({ prefix: 'a' }), bucket.watch({ prefix: 'a' })];
  const [first, ...others] = watches.map((watch) => listen(watch).events);
  const apart = listen(bucket.watch({ prefix: 'b' })).events;
  await clock.advance(100);
  t.is(node.waitingCount, 2);
  await watches[0]?.return();
  keys.put('a', '1');
  await clock.advance(100);
  t.is(node.waitingCount, 2);
  node.kill();
  start('n2');
  keys.put('a', '2');
  await clock.advance(10_000);
  t.deepEqual([first, apart], [['caughtUp'], ['caughtUp']]);
  for (const events of others) t.deepEqual(events, ['caughtUp', 'a=1', 'a=2']);
});

test('a watch resumes from the token of an earlier one', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  start('n1');
  keys.put('a', '1');
  const first = bucket.watch({ prefix: 'a' });
  t.is(first.since, undefined);
  t.is(shown((await clock.until(first.next())).value as Event), 'a=1');
  await first.return();
  keys.put('a', '2');
  keys.put('b', '2');
  const { events } = listen(bucket.watch({ prefix: 'a', since: first.since }));
  await clock.advance(100);
  t.deepEqual(events, ['a=2', 'caughtUp']);
});

test('the token of a response applies once all its events are delivered', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  start('n1');
  keys.put('a', '1');
  keys.put('b', '2');
  const watch = bucket.watch();
  const tokens: (string | undefined)[] = [];
  for (let left = 3; left > 0; left--) {
    await clock.until(watch.next());
    tokens.push(watch.since);
  }
  const [restart = ''] = tokens;
  t.regex(restart, /^\.page--000002.{12}restart-+$/);
  t.deepEqual(tokens, [restart, restart, '1-2']);
});

test('a slow reader causes no backlog, and gets the newest state', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  const node = start('n1');
  keys.put('a', '0');
  const watch = bucket.watch();
  await clock.until(watch.next());
  for (let value = 1; value <= 1000; value++) keys.put('a', String(value));
  await clock.advance(60_000);
  t.is(node.received.length, 1, 'nobody asked for more');
  t.is(node.waitingCount, 0);
  t.is(shown((await clock.until(watch.next())).value as Event), 'caughtUp');
  t.is(shown((await clock.until(watch.next())).value as Event), 'a=1000');
});

test('each time the polled node dies, the next change arrives once and within 2 s', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  let node = start('n1');
  const { events } = listen(bucket.watch());
  await clock.advance(100);
  t.deepEqual(events.splice(0), ['caughtUp']);
  for (let round = 1; round <= 20; round++) {
    await clock.advance(700 * round);
    t.is(node.waitingCount, 1);
    node.kill();
    node = start(`n${round + 1}`);
    keys.put('a', String(round));
    await clock.advance(1900);
    t.deepEqual(events.splice(0), [`a=${round}`]);
  }
});

test('among the watches of one process, a busy one does not hide the loss of another', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  const first = start('n1');
  // The prefixes differ, so that each watch has a request of its own.
  const idle = Array.from({ length: 5 }, (_, at) => listen(bucket.watch({ prefix: 'idle/key'.slice(0, 4 + at) })));
  await clock.advance(5000);
  t.is(first.waitingCount, 5);
  // From here on the second node serves the busy watches.
  first.leave();
  const second = start('n2');
  const busy = Array.from({ length: 5 }, () => listen(bucket.watch({ prefix: 'busy' })));
  for (let at = 0; at < 50; at++) {
    keys.put('busy', String(at));
    await clock.advance(100);
  }
  first.kill();
  for (let at = 0; at < 19; at++) {
    keys.put('busy', `after ${at}`);
    if (at === 1) keys.put('idle/key', 'news');
    await clock.advance(100);
  }
  for (const { events } of idle) t.deepEqual(events, ['caughtUp', 'idle/key=news']);
  for (const { events } of busy) t.is(events.at(-1), 'busy=after 18');
  t.is(
    second.received.filter(({ prefix }) => prefix.startsWith('idle')).length,
    10,
    'each asked again, once, and then for more',
  );
});

test("requests are not repeated while the node's heartbeats arrive", async (t) => {
  const { clock, bus, keys, bucket, start } = watchedBucket();
  const node = start('n1');
  listen(bucket.watch());
  await clock.advance(1000);
  // One message in three is lost, and never two in a row.
  let beats = 0;
  bus.filter = ({ subject }) => !/\.b\d+$/.test(subject) || ++beats % 3 !== 0;
  await clock.advance(25_000);
  t.is(node.received.length, 2);
  keys.put('a', '1');
  await clock.advance(100);
  t.is(node.received.length, 3);
});

test('a hanging node is abandoned too, however often it is polled', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  const node = start('n1');
  const { events } = listen(bucket.watch());
  await clock.advance(1000);
  node.hang();
  await clock.advance(5000);
  t.true(node.received.length >= 4, 'NATS goes on to give it requests');
  node.leave();
  start('n2');
  keys.put('a', '1');
  await clock.advance(1900);
  t.deepEqual(events, ['caughtUp', 'a=1']);
});

test('each change arrives within 2 s although NATS keeps routing requests to a hanging node', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  // The bus routes all requests that any node may serve to this node.
  const first = start('n1');
  const { events } = listen(bucket.watch());
  await clock.advance(1000);
  const second = start('n2');
  start('n3', true);
  first.hang();
  for (let value = 1; value <= 20; value++) {
    keys.put('a', String(value));
    await clock.advance(1900);
    t.is(events.at(-1), `a=${value}`);
  }
  second.kill();
  const third = start('n4');
  keys.put('a', 'last');
  await clock.advance(1900);
  t.is(events.at(-1), 'a=last');
  t.is(third.waitingCount, 1);
});

test('if no node can be addressed, requests go to any node', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  const first = start('n1', true);
  const { events } = listen(bucket.watch());
  await clock.advance(1000);
  first.kill();
  start('n2', true);
  for (let value = 1; value <= 3; value++) {
    keys.put('a', String(value));
    await clock.advance(1900);
    t.is(events.at(-1), `a=${value}`);
  }
});

test('a client without permission to address a node sends to any node', async (t) => {
  const { clock, bus, keys, bucket, start } = watchedBucket();
  const first = start('n1');
  const { events } = listen(bucket.watch());
  await clock.advance(1000);
  bus.filter = ({ subject }) => {
    if (!subject.startsWith('kv.watch-at.')) return true;
    bus.denySubject(subject);
    return false;
  };
  first.kill();
  const second = start('n2');
  for (let value = 1; value <= 3; value++) {
    keys.put('a', String(value));
    await clock.advance(1900);
    t.is(events.at(-1), `a=${value}`);
  }
  t.is(second.waitingCount, 1);
});

test('a client that has reached only hanging nodes does not conclude that all nodes are silent', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  const first = start('n1');
  first.hang();
  const { events } = listen(bucket.watch());
  for (let round = 0; round < 20; round++) {
    await clock.advance(1000 + 70 * round);
    t.true(first.received.length > round / 2, `asked ${first.received.length} times`);
  }
  first.leave();
  start('n2');
  keys.put('a', '1');
  await clock.advance(1900);
  t.deepEqual(events, ['a=1', 'caughtUp']);
});

test('without any heartbeats, long polls are short and none is left pending', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  const node = start('n1');
  node.sendsHeartbeats = false;
  const { events } = listen(bucket.watch());
  await clock.advance(200_000);
  t.true(node.waitingCount <= 2, `${node.waitingCount} requests wait for one watch`);
  t.true(node.received.length < 60);
  keys.put('a', '1');
  await clock.advance(100);
  t.deepEqual(events, ['caughtUp', 'a=1']);
});

test('a transient error is retried with the same token', async (t) => {
  const { clock, bus, keys, bucket, failureCodes, start } = watchedBucket();
  const { events } = listen(bucket.watch());
  await clock.advance(2000);
  const node = start('n1');
  await clock.advance(1100);
  t.deepEqual(events.splice(0), ['caughtUp'], 'nobody was there at first');
  node.error = 'BUSY';
  keys.put('a', '1');
  await clock.advance(3000);
  const refused = node.received.slice(2);
  t.true(refused.length >= 4 && refused.length < 20, `${refused.length} attempts`);
  t.is(new Set(refused.map(({ since }) => since)).size, 1);
  t.deepEqual(failureCodes, ['UNREACHABLE', 'BUSY'], 'said once for each interruption');
  node.error = undefined;
  await clock.advance(1100);
  t.deepEqual(events.splice(0), ['a=1']);
  bus.setConnected(false);
  keys.put('a', '2');
  await clock.advance(10_000);
  t.deepEqual(events, []);
  bus.setConnected(true);
  await clock.advance(100);
  t.deepEqual(events.splice(0), ['a=2']);
});

test('a permanent error ends the watch with that error', async (t) => {
  const { clock, watcher, bucket, start } = watchedBucket();
  const node = start('n1');
  for (const code of ['NOT_FOUND', 'BAD_REQUEST']) {
    node.error = code;
    const error = await clock.until(t.throwsAsync(listen(bucket.watch()).over));
    t.true(isRingraftError(error) && error.code === code);
  }
  node.error = undefined;
  const { over } = listen(bucket.watch());
  await clock.advance(100);
  watcher.close();
  t.is(((await clock.until(t.throwsAsync(over))) as RingraftError).code, 'CLOSED');
  t.throws(() => bucket.watch({ prefix: 'a', key: 'b' }), { message: /cannot be combined with/ });
});

test('a signal or a break ends a watch without an error or further requests', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  const node = start('n1');
  const control = new AbortController();
  const { events, over } = listen(bucket.watch({ signal: control.signal }));
  await clock.advance(100);
  control.abort();
  await clock.until(over);
  keys.put('a', '1');
  for await (const _ of bucket.watch({ signal: control.signal })) t.fail();
  const left = (async () => {
    for await (const _ of bucket.watch()) break;
  })();
  await clock.until(left);
  await clock.advance(300_000);
  t.deepEqual(events, ['caughtUp']);
  t.is(node.received.length, 3);
  t.is(clock.pendingTimers, 1, 'the beat of the node alone');
});

test('a late response is delivered once', async (t) => {
  const { clock, bus, keys, bucket, start } = watchedBucket();
  const node = start('n1');
  const { events } = listen(bucket.watch());
  await clock.advance(1000);
  node.sendsHeartbeats = false;
  bus.delayMs = ({ options }) => (options.headers === undefined ? 1 : 1000);
  await clock.advance(1300);
  for (let value = 1; value <= 30; value++) {
    keys.put('a', String(value));
    await clock.advance(170);
  }
  await clock.advance(5000);
  const values = events.slice(1).map((event) => Number(event.slice(2)));
  t.deepEqual(
    values,
    [...new Set(values)].toSorted((a, b) => a - b),
  );
  t.is(values.at(-1), 30);
});

test('a value too large for a response is fetched separately, and no older value follows', async (t) => {
  const { clock, keys, longValues, bucket, start } = watchedBucket();
  const node = start('n1');
  const { events } = listen(bucket.watch());
  await clock.advance(100);
  const at = (revision: number) =>
    ({ value: Buffer.from(`long ${revision}`), revision, consistency: 'linearizable', maybeStale: false }) as const;
  longValues.set('a', at(3));
  keys.putLong('a');
  await clock.advance(100);
  keys.put('a', 'older');
  keys.putLong('a');
  await clock.advance(100);
  keys.put('a', 'newer');
  await clock.advance(100);
  t.deepEqual(events, ['caughtUp', 'a=long 3', 'a=newer']);
  t.is(node.waitingCount, 1);
});

test('an undecodable value ends the loop, and the next loop continues after it', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  start('n1');
  keys.put('a', '1');
  keys.putBytes('b', Buffer.from([0xff]));
  keys.put('c', '3');
  const watch = bucket.watch();
  const first = listen(watch);
  t.regex((await clock.until(t.throwsAsync(first.over))).message, /key "b" of bucket default/);
  const second = listen(watch);
  await clock.advance(100);
  t.deepEqual([...first.events, ...second.events], ['a=1', 'c=3', 'caughtUp']);
});

test('a reset has its reason, and a long value of the old history hides no change of the new one', async (t) => {
  const { clock, keys, bucket, start, longValues } = watchedBucket();
  longValues.set('a', { value: Buffer.from('undone'), revision: 3, consistency: 'linearizable', maybeStale: false });
  start('n1');
  keys.putLong('a');
  const events: Event[] = [];
  const watch = bucket.watch();
  const take = async (count: number): Promise<void> => {
    for (let left = count; left > 0; left--) events.push((await clock.until(watch.next())).value as Event);
  };
  await take(2);
  keys.rollBack();
  keys.put('a', 'new');
  await take(2);
  t.deepEqual(events.slice(2), [
    { type: 'reset', reason: 'diverged' },
    { type: 'put', key: 'a', value: 'new', revision: 1 },
  ]);
  await watch.return?.();
});

test('a watch that stopped in the first page after a reset is reset again, even by a node that accepts the old token', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  start('n1');
  keys.put('a', '1');
  keys.put('b', '2');
  keys.resetReason = 'diverged';
  const first = bucket.watch({ since: '2-2' });
  const reset = { type: 'reset', reason: 'diverged' };
  t.deepEqual((await clock.until(first.next())).value, reset);
  keys.generation = 2;
  const second = bucket.watch({ since: first.since });
  t.deepEqual((await clock.until(second.next())).value, reset);
  const { events } = listen(second);
  await clock.advance(100);
  t.deepEqual([events, second.since], [['a=1', 'b=2', 'caughtUp'], '2-2']);
});

test('a reader that has confirmed an empty listing goes on from its token, and does not list again', async (t) => {
  const { watcher, start, clock } = watchedBucket();
  const node = start('n1');
  const reader = watcher.openReader({ bucket: 'default', prefix: Buffer.alloc(0), isExact: false }, undefined);
  reader.requestCatchUpCheck();
  const confirmed = reader.next();
  await clock.advance(10);
  const { since } = await confirmed;
  reader.next().catch(() => {});
  await clock.advance(10);
  t.deepEqual(
    node.received.map((request) => request.since),
    [undefined, since],
  );
  reader.close();
});
