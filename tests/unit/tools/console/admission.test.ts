/** Goal: the console admits only a user who has its URL with the token, and only requests from its own pages. */
import test from '#ava';
import { admit, type RequestHead } from '../../../../src/tools/console/admission.js';

const token = 'secret';
const asked = (fields: Partial<RequestHead> = {}): RequestHead => ({
  url: '/secret/keys?prefix=a%20b',
  host: '127.0.0.1:8080',
  origin: undefined,
  ...fields,
});

const refusal = (fields: Partial<RequestHead>): string => {
  const response = admit(asked(fields), token);
  return 'text' in response ? response.text : 'admitted';
};

test('a path and a query follow the token', (t) => {
  const admitted = admit(asked(), token);
  if ('status' in admitted) return t.fail(admitted.text);
  t.is(admitted.path, 'keys');
  t.is(admitted.query.get('prefix'), 'a b');
});

test('host names of this machine are admitted on any port, because a tunnel has its own', (t) => {
  for (const host of ['127.0.0.1', 'localhost:9', 'LOCALHOST:9', '[::1]:9']) t.is(refusal({ host }), 'admitted', host);
  for (const host of [undefined, '', 'example.org', 'localhost.example.org', '127.0.0.1.example.org', '10.0.0.1:9']) {
    t.regex(refusal({ host }), /only for the hosts 127\.0\.0\.1 and localhost/, host);
  }
});

test('pages of other origins are refused, even with the token', (t) => {
  t.is(refusal({ origin: 'http://127.0.0.1:8080' }), 'admitted');
  for (const origin of ['null', 'https://127.0.0.1:8080', 'http://127.0.0.1:8081', 'http://example.org']) {
    t.regex(refusal({ origin }), /cross-origin/, origin);
  }
});

test('nothing is served without the token, or with a part of it', (t) => {
  for (const url of [undefined, '', '/', '/?token=secret', '/secre/', '/secrets/', '//secret/', '/SECRET/', 'secret']) {
    t.regex(refusal({ url }), /missing or invalid token/, url);
  }
});
