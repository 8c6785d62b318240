/** Goal: a direct client reports each of its scans and failed calls once, and nothing else. */
import test from '#ava';
import { levelFor } from '../../../src/base/index.js';
import { decodeCallReport, mapSubject } from '../../../src/protocol/wire/index.js';
import { startFixture } from '../../support/fakes/client-fixture.js';

async function start(level: number, isNodeClient = false) {
  const fixture = await startFixture({ isNodeClient });
  const { bus, cluster, client, clock } = fixture;
  cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level };
  await clock.until(client.map());
  const run = (call: Promise<unknown>) => clock.until(call.catch(() => {}));
  const reports = () =>
    bus.published
      .filter(({ subject, options }) => subject === mapSubject('test') && options.replyTo === undefined)
      .map(({ payload }) => decodeCallReport(payload));
  return { ...fixture, run, reports };
}

test('scans and failures are reported together, also when the client closes', async (t) => {
  const { client, clock, run, reports } = await start(levelFor('callReports'));
  const pause = () => run(new Promise<void>((resolve) => clock.after(5000, resolve)));
  await run(client.put('default', 'k', 'v'));
  await run(client.get('default', 'absent'));
  await run(client.put('default', 'k', 'v', { ifRevision: 77 }));
  await pause();
  t.deepEqual(reports(), []);
  await run(
    Promise.allSettled([client.get('none', 'k'), client.getTogether('none', ['a', 'b']), client.count('none')]),
  );
  await pause();
  t.deepEqual(reports(), [{ rangeReads: 1, failures: 3 }]);
  await run(Promise.all([client.count('default'), Array.fromAsync(client.scan('default'))]));
  await run(client.close());
  t.deepEqual(reports().slice(1), [{ rangeReads: 2, failures: 0 }]);
});

test("a node's client reports nothing, and no client does to an older cluster", async (t) => {
  for (const { client, run, reports } of [await start(levelFor('callReports'), true), await start(18)]) {
    await run(client.count('none'));
    await run(client.close());
    t.deepEqual(reports(), []);
  }
});

test('a message that is not a report is ignored', (t) => {
  for (const text of [
    '',
    'null',
    '{"rangeReads":1}',
    '{"rangeReads":-1,"failures":0}',
    '{"rangeReads":"1","failures":0}',
  ])
    t.is(decodeCallReport(Buffer.from(text)), undefined, text);
});
