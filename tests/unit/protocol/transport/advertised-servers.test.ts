/** Goal: an advertised address counts only if its server names the NATS cluster that has advertised it. */
import test from '#ava';
import { ServerPool } from '../../../../src/protocol/transport/lanes/server-pool.js';

const [randomName, laterRandomName] = ['u5Fe3qZk0JbWm2xYcT7hAa', '9LdPq1RvN8sKe4GwXz6mBb'];

for (const [advertiser, responder, isStranger] of [
  ['shop', 'shop', false],
  ['shop', 'lab', true],
  ['shop', undefined, true],
  ['shop', randomName, true],
  [randomName, laterRandomName, false],
  [randomName, undefined, true],
] as const) {
  test(`cluster ${advertiser} advertises a server of cluster ${responder}`, (t) => {
    const pool = new ServerPool(['nats://a:4222']);
    pool.updateDiscovered(pool.next(), ['b:4222'], advertiser);
    t.deepEqual(
      pool.all.map((server) => pool.isStranger(server, responder)),
      [false, isStranger],
    );
  });
}
