/**
 * Goal: the arguments and the result of an operation can be garbage-collected once the caller drops them, even if the
 * client is then idle.
 */
import test from '#ava';
import { type ClientFixture, startFixture } from '../../../support/fakes/client-fixture.js';
import { countReachable } from '../../../support/reachable.js';

async function writeBatch({ client, clock }: ClientFixture, fill: number): Promise<WeakRef<object>[]> {
  const pairs = Array.from({ length: 5 }, (_, at) => [`k${at}`, Buffer.alloc(100, fill)] as const);
  const settled = await clock.until(client.putMany('default', pairs));
  if (settled.some(({ ok }) => !ok)) throw new Error('a write failed');
  return [new WeakRef(pairs), ...pairs.map(([, value]) => new WeakRef(value))];
}

test('a client retains none of the batches it has written', async (t) => {
  const fixture = await startFixture();
  const written: WeakRef<object>[] = [];
  for (let batch = 0; batch < 20; batch++) written.push(...(await writeBatch(fixture, batch)));
  t.is(await countReachable(written), 0);
  await fixture.client.close();
});

/** Returns the results of reads at level `one`, of which the first replica leaves every second one unanswered. */
async function readWithSilences({ client, clock, cluster }: ClientFixture, count: number): Promise<WeakRef<object>[]> {
  await clock.until(client.put('default', 'k', 'v'));
  let asked = 0;
  cluster.script = () => (asked++ % 2 === 0 ? 'lost' : undefined);
  const responses: WeakRef<object>[] = [];
  for (let at = 0; at < count; at++) {
    const found = await clock.until(client.get('default', 'k', { consistency: 'one' }));
    if (found === undefined) throw new Error('the key is there');
    responses.push(new WeakRef(found.value));
  }
  return responses;
}

test("a client retains no response while another replica's response is outstanding", async (t) => {
  const fixture = await startFixture();
  const responses = await readWithSilences(fixture, 20);
  t.is(await countReachable(responses), 0);
  await fixture.client.close();
});
