/** Goal: a watcher gets tokens that it can parse and send back. */
import test from '#ava';
import { RequestForms } from '../../../../../src/client/api/request-forms.js';
import { WatchCall } from '../../../../../src/client/api/watch/watch-call.js';
import type { PageFormat } from '../../../../../src/node/watch/index.js';
import { lineageHeader, updatesOnlyHeader } from '../../../../../src/protocol/wire/index.js';
import { startServiceFixture } from '../../../../support/fakes/service-fixture.js';

async function pagesFor(subject: string, body: string | object, headers?: Record<string, string>) {
  const asked: PageFormat[] = [];
  const { request } = await startServiceFixture({ onWatch: ({ pageFormat }) => asked.push(pageFormat) });
  await request(subject, body, headers);
  return asked.map(({ hasLineage, maxTokenLength }) => [hasLineage, maxTokenLength]);
}

test('a request in the subject form gets tokens of more than 4096 characters only if it asks for lineage', async (t) => {
  t.deepEqual(await pagesFor('kv.watch.default.web.>', ''), [[true, 4096]]);
  t.deepEqual(await pagesFor('kv.watch.default.web.>', '', { 'Ringraft-Lineage': 'true' }), [[true, 7592]]);
});

test('a watch skips the existing keys only if it asks to, and has no token', async (t) => {
  const asked: unknown[] = [];
  const { request } = await startServiceFixture({ onWatch: ({ isFromNow }) => asked.push(isFromNow) });
  await request('kv.watch.default', {});
  await request('kv.watch.default', {}, { [updatesOnlyHeader]: 'true' });
  await request('kv.watch.default', {}, { [updatesOnlyHeader]: 'yes' });
  await request('kv.watch.default', { since: 'AQ' }, { [updatesOnlyHeader]: 'true' });
  t.deepEqual(asked, [false, true]);
});

test('a request is held for at most 30 s, so that NATS checks its permission again', async (t) => {
  const asked: number[] = [];
  const { request } = await startServiceFixture({ onWatch: ({ timeoutMs }) => asked.push(timeoutMs) });
  for (const body of [{ timeoutMs: 1000 }, {}, { timeoutMs: 600_000 }]) await request('kv.watch.default', body);
  t.deepEqual(asked, [1000, 30_000, 30_000]);
});

test('a request with a beat gets lineage only if it asks', async (t) => {
  t.deepEqual(await pagesFor('kv.watch.default', { beat: '_INBOX.b' }), [[false, undefined]]);
  t.deepEqual(await pagesFor('kv.watch.default', { beat: '_INBOX.b', lineage: true }), [[true, undefined]]);
});

test('the request of a strict watcher reaches the watches as one, with lineage', async (t) => {
  const asked: unknown[] = [];
  const { request } = await startServiceFixture({
    onWatch: ({ pageFormat, isStrict }) => asked.push([pageFormat.hasLineage, isStrict]),
  });
  for (const isStrict of [true, false]) {
    const watched = { bucket: 'default', prefix: Buffer.alloc(0), isExact: false, isStrict };
    const question = new WatchCall('kv', new RequestForms(), watched, { since: undefined, isFresh: false });
    const { headers } = question.buildMessage(1000, '_INBOX.b', undefined);
    await request('kv.watch.default', { beat: '_INBOX.b' }, { [lineageHeader]: headers?.[lineageHeader] ?? '' });
  }
  t.deepEqual(asked, [
    [true, true],
    [true, false],
  ]);
});
