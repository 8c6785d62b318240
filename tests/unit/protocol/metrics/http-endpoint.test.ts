import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import { openHttpEndpoint, parseListenAddress } from '../../../../src/protocol/metrics/index.js';

test('a port alone binds to this machine only; other addresses must be named', (t) => {
  t.deepEqual(parseListenAddress('9100'), { host: '127.0.0.1', port: 9100 });
  t.deepEqual(parseListenAddress(':9100'), { host: '127.0.0.1', port: 9100 });
  t.deepEqual(parseListenAddress('0.0.0.0:9100'), { host: '0.0.0.0', port: 9100 });
  t.deepEqual(parseListenAddress('[::1]:9100'), { host: '::1', port: 9100 });
  for (const wrong of ['', 'here', '70000', '1:2:3', '[x]:80', 'host:', '-1']) {
    t.throws(() => parseListenAddress(wrong), { instanceOf: RingraftError, code: 'CONFIG' }, wrong);
  }
});

test('the endpoint serves only reads', async (t) => {
  const endpoint = await openHttpEndpoint('0', {
    '/figures': () => ({ status: 200, text: 'one 1' }),
    '/broken': () => Promise.reject(new Error('no answer')),
  });
  const told = async (path: string, method = 'GET') => {
    const response = await fetch(`${endpoint.url}${path}`, { method });
    return [response.status, await response.text()];
  };
  t.deepEqual(await told('/figures?all=1'), [200, 'one 1\n']);
  t.deepEqual(await told('/figures', 'HEAD'), [200, '']);
  t.deepEqual(await told('/figures', 'POST'), [405, 'method not allowed: use GET\n']);
  t.deepEqual(await told('/broken'), [500, 'no answer\n']);
  t.deepEqual(await told('/toString'), [404, 'not found; available paths: /figures, /broken\n']);
  const taken = new URL(endpoint.url).port;
  const error = await t.throwsAsync(openHttpEndpoint(taken, {}), { instanceOf: RingraftError });
  t.regex(error.message, new RegExp(`cannot listen on ${taken}`));
  await endpoint.close();
  await t.throwsAsync(fetch(`${endpoint.url}/figures`));
});
