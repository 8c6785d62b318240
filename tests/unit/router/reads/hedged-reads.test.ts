/**
 * Goal: hedged reads keep one slow response from delaying a read that any replica can serve, with few needless
 * requests.
 */
import test from '#ava';
import { LatencyEstimate } from '../../../../src/router/links/latency-estimate.js';
import { startFixture } from '../../../support/fakes/client-fixture.js';
import { refusal, result } from '../../../support/fakes/fake-cluster.js';

test('the usual latency covers nearly all responses, and adapts to them', (t) => {
  const usual = new LatencyEstimate();
  const took = (at: number) => (at % 100 < 97 ? 1 + (at % 7) / 10 : 30);
  for (let at = 0; at < 5000; at++) usual.note(took(at));
  t.true(usual.ms > 1 && usual.ms < 10, `${usual.ms} ms`);
  for (let at = 0; at < 5000; at++) usual.note(50 + took(at));
  t.true(usual.ms > 50 && usual.ms < 90, `${usual.ms} ms`);
});

test('a hanging replica barely delays a read at level one, and fast replicas get one request', async (t) => {
  const { clock, client, cluster } = await startFixture({ shards: 1 });
  let questions = 0;
  let hanging: string | undefined;
  cluster.script = ({ requestId, level }, node) => {
    questions++;
    return node === hanging ? 'lost' : result(requestId, { found: true, value: Buffer.from('v'), servedLevel: level });
  };
  const readMs = async (): Promise<number> => {
    const startedMs = clock.nowMs();
    t.is((await clock.until(client.get('default', 'k', { consistency: 'one' })))?.value.toString(), 'v');
    return clock.nowMs() - startedMs;
  };
  for (let read = 0; read < 200; read++) await readMs();
  t.true(questions < 220, `${questions} questions for 200 reads`);
  hanging = 'n2';
  const times: number[] = [];
  for (let read = 0; read < 3; read++) times.push(await readMs());
  t.true(Math.max(...times) > 1, 'one of them asked the replica that hangs');
  t.true(Math.max(...times) < 30, `${times.join(', ')} ms`);
});

test('a read at level one takes a value that arrives just after the refusal of an earlier attempt', async (t) => {
  const { clock, bus, client, cluster } = await startFixture({ nodes: 1, shards: 1 });
  let attempts = 0;
  cluster.script = ({ requestId }) =>
    ++attempts === 2 ? result(requestId, { found: true, value: Buffer.from('v') }) : refusal(requestId, 'BUSY');
  // An overloaded node refuses a large value only after the client has sent its second attempt.
  const refusedMs = clock.nowMs() + 300;
  bus.delayMs = ({ subject }) => (subject.startsWith('_INBOX') ? Math.max(1, refusedMs + attempts - clock.nowMs()) : 1);
  t.is((await clock.until(client.get('default', 'k', { consistency: 'one' })))?.value.toString(), 'v');
  t.is(attempts, 2);
});
