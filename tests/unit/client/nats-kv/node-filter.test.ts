/** Goal: `ringraft/kv` passes a filter to the nodes, and works on without it if they are too old. */
import test from '#ava';
import { errorOf } from '../../../../src/client/nats-kv/errors.js';
import { ServerSideKeyFilter } from '../../../../src/client/nats-kv/node-filter.js';
import { combineFilters } from '../../../../src/protocol/wire/index.js';

const echo = async (filter: string | undefined) => filter;

const refusing = (code: string) => async (filter: string | undefined) => {
  if (filter !== undefined) throw errorOf({ code, message: 'no filter here' });
  return 'unfiltered';
};

test('a filter is sent unless the prefix says as much, or the nodes would refuse its form', async (t) => {
  const sent = (...patterns: string[]) => new ServerSideKeyFilter(combineFilters(patterns)).sendWithFilter(echo);
  t.is(await sent('b.>', 'a.*.c'), 'a.*.c b.>');
  for (const pattern of ['>', 'a.>', 'a.b', 'a*.*']) t.is(await sent(pattern), undefined, pattern);
});

test('a filter that the first node refuses is left out from then on', async (t) => {
  for (const code of ['BAD_REQUEST', 'CONFIG']) {
    const filter = new ServerSideKeyFilter(combineFilters(['a.*']));
    t.is(await filter.sendWithFilter(refusing(code)), 'unfiltered');
    t.is(await filter.sendWithFilter(echo), undefined);
  }
});

test('a filter stays after a passing error, and once a token may depend on it', async (t) => {
  const filter = new ServerSideKeyFilter(combineFilters(['a.*']));
  await t.throwsAsync(filter.sendWithFilter(refusing('BUSY')));
  t.is(await filter.sendWithFilter(echo), 'a.*');
  await t.throwsAsync(filter.sendWithFilter(refusing('BAD_REQUEST')));
});
