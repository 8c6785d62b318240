/** Goal: the spares' verdict on a server follows that server. Method: a lane whose addresses a test switches on and off. */
import test from '#ava';
import { NatsSpares } from '../../../../../src/protocol/transport/lanes/spares.js';
import { until } from '../../../../support/until.js';

test('a server that returns is no longer unreachable, although all spares are at other servers', async (t) => {
  const addresses = [...'abcdefgh'].map((shown) => ({ shown, isConfigured: true }));
  let deadServer = 'a';
  const dial = async ({ shown }: { shown: string }, acceptsServer: (info: object) => boolean) => {
    const info = { server_id: shown };
    if (shown === deadServer || !acceptsServer(info)) return { messageTemplate: 'refused' };
    return { info, closed: new Promise(() => {}), subscribe() {}, publish() {}, destroy() {} };
  };
  const spares = new NatsSpares({ pool: { all: addresses, configured: addresses }, dial } as never, 'probes');
  const refillUntil = (what: string, holds: () => boolean) =>
    until(what, () => {
      spares.refill([]);
      return holds();
    });
  const last = addresses.splice(-1);
  await refillUntil('a is unreachable', () => spares.unreachable.join() === 'a');
  addresses.push(...last);
  await refillUntil('the last spare is open', () => spares.all.length === 7);
  deadServer = '';
  await refillUntil('a is reachable', () => spares.unreachable.length === 0);
  t.is(spares.all.length, 7);
});
