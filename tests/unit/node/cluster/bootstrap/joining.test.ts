/**
 * Goal: a joining node gets a map that includes it, retries for as long as it takes, and gives up only on a permanent
 * refusal.
 */
import test from '#ava';
import { isRingraftError, type Logger } from '../../../../../src/base/index.js';
import { joinCluster } from '../../../../../src/node/cluster/bootstrap/joining.js';
import { type ClusterMap, managerSubject } from '../../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';
import { aMap, n1, n2, n3, n5 } from '../fake-system.js';

const node = { id: n5, zone: 'z', weight: 2, level: 19 };
const map = aMap(2, [n1, n2, n3], { epoch: 4, level: 19 });

function fixture() {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const said: unknown[] = [];
  const stopping = new AbortController();
  const note: Logger['info'] = (fields) => said.push(fields.obstacle);
  const logger: Logger = { ...silentLogger, info: note, warn: note };
  const requests: unknown[] = [];
  const nameClaim = { acquire: async () => {}, release: () => {} };
  const asked = joinCluster({ nameClaim, bus, clock, logger, cluster: 'test', node, stopSignal: stopping.signal });
  asked.catch(() => {});
  const respond = (text: () => string, currentMap = () => map) =>
    bus.subscribe('client', managerSubject('test'), ({ payload, replyTo }) => {
      const isJoin = payload.includes('"join"');
      if (isJoin) requests.push(JSON.parse(payload.toString()));
      bus.publish('client', replyTo ?? '', Buffer.from(isJoin ? text() : JSON.stringify({ map: currentMap() })));
    });
  return { clock, bus, said, stopping, requests, asked, respond };
}

const failure = (code: string): string => JSON.stringify({ error: { code, message: `it is ${code}`, happened: 'no' } });

test('a node starts with the map in the response; the request identifies the node', async (t) => {
  const { clock, asked, respond, requests } = fixture();
  respond(() => JSON.stringify({ map }));
  t.deepEqual(await clock.until<ClusterMap>(asked), map);
  t.deepEqual(requests[0], { op: 'join', node });
  t.is(clock.pendingTimers, 0);
});

test('without a manager a node keeps retrying, logs that, and joins once one appears', async (t) => {
  const { clock, asked, respond, said } = fixture();
  await clock.advance(13_000);
  t.is(said.length, 2, 'after 2 s, then every 10');
  t.regex(String(said[0]), /the cluster has no manager at the moment, or no cluster has that name/);
  respond(() => JSON.stringify({ map }));
  t.deepEqual(await clock.until(asked), map);
});

test('transient refusals and unreadable responses are logged and retried', async (t) => {
  const { clock, asked, respond, said } = fixture();
  const responses = [
    ...['NOT_LEADER', 'NO_LEADER', 'BUSY', 'TIMEOUT', 'NO_QUORUM'].map(failure),
    '{',
    'null',
    '{}',
    '7',
  ];
  for (let time = 0; time < 2; time++) responses.push(failure('BUSY'));
  respond(() => responses.shift() ?? JSON.stringify({ map }));
  t.deepEqual(await clock.until(asked), map);
  t.deepEqual(responses, []);
  t.deepEqual(said, ['the response of the manager contains no cluster map']);
});

test('a cluster below the served levels gets no new member, but one that it has may return', async (t) => {
  const { clock, asked, respond, requests, said } = fixture();
  let oldMap = { ...map, level: 17 };
  respond(
    () => JSON.stringify({ map: oldMap }),
    () => oldMap,
  );
  await clock.advance(5000);
  t.deepEqual(requests, []);
  t.regex(String(said[0]), /below feature level 18/);
  oldMap = { ...aMap(2, [n1, n2, n5], { epoch: 4 }), level: 17 };
  t.deepEqual(await clock.until(asked), oldMap);
});

test('a permanent refusal ends the join', async (t) => {
  const { clock, asked, respond } = fixture();
  respond(() => failure('BAD_REQUEST'));
  const error = await clock.until(asked.catch((reason: unknown) => reason));
  t.true(isRingraftError(error, 'BAD_REQUEST'));
  t.regex(String(error), /the cluster refuses this node: it is BAD_REQUEST/);
});

test('a stopped node stops retrying its join', async (t) => {
  const { clock, asked, stopping } = fixture();
  await clock.advance(1000);
  stopping.abort();
  const error = await clock.until(asked.catch((reason: unknown) => reason));
  t.true(isRingraftError(error, 'CLOSED'));
  t.is(clock.pendingTimers, 0);
});
