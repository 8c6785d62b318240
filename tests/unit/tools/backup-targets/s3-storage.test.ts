/**
 * Goal: S3 storage retries transient failures, stops on permanent ones, and accepts only valid S3 responses. Method: a
 * strict server on loopback, whose responses the tests replace, and a clock without backoffs.
 */

import type { ServerResponse } from 'node:http';
import type { ExecutionContext } from 'ava';
import test from '#ava';
import { type Clock, systemClock } from '../../../../src/base/index.js';
import { openStorage } from '../../../../src/tools/backup-targets/index.js';
import { followsProxySettings } from '../../../support/backup/proxy-settings.js';
import { errorDocument, S3Server, s3Env } from '../../../support/backup/s3-server.js';
import { kvctl } from '../../../support/kvctl.js';
import { until } from '../../../support/until.js';

const maxBackoffMs = 10_000;

/** Backoffs take no time, and timeouts pass only in `expire`. */
class TestClock implements Clock {
  readonly timeouts = new Map<() => void, number>();
  readonly nowMs = systemClock.nowMs;
  readonly wallMs = systemClock.wallMs;
  readonly defer = systemClock.defer;

  after(delayMs: number, action: () => void) {
    if (delayMs <= maxBackoffMs) return systemClock.after(0, action);
    this.timeouts.set(action, delayMs);
    return { cancel: () => void this.timeouts.delete(action) };
  }

  /** Returns the delays of the timeouts. */
  expire(): readonly number[] {
    const due = [...this.timeouts];
    this.timeouts.clear();
    for (const [action] of due) action();
    return due.map(([, delayMs]) => delayMs);
  }
}

type Respond = (response: ServerResponse) => void;

const respond =
  (status: number, body = '', headers = {}): Respond =>
  (response) =>
    void response.writeHead(status, headers).end(body);
const refuse = (status: number, code: string, more = ''): Respond => respond(status, errorDocument(code, more));

async function setUp(t: ExecutionContext, variables = {}) {
  const server = await S3Server.start();
  t.teardown(() => server.stop());
  const env = { ...s3Env, AWS_ENDPOINT_URL: server.url, ...variables };
  const clock = new TestClock();
  const open = (place = 's3://backups') => openStorage(place, { env, clock });
  /** Replaces the next `count` responses. */
  const replace = (replacement: Respond, count = Number.POSITIVE_INFINITY): void => {
    let left = count;
    server.intercept = (_request, response) => {
      if (left-- <= 0) return false;
      replacement(response);
      return true;
    };
  };
  return { server, env, clock, open, replace, files: open() };
}

const bytes = Buffer.from('content');
const page = '<!DOCTYPE html>\n<html><body>Welcome</body></html>';

test('every operation survives a transient failure', async (t) => {
  const { server, files, replace } = await setUp(t);
  const failures: readonly Respond[] = [
    refuse(503, 'SlowDown'),
    refuse(500, 'InternalError'),
    respond(502, page),
    respond(429),
    respond(408),
    refuse(400, 'RequestTimeout'),
    refuse(409, 'OperationAborted'),
    refuse(400, 'BadDigest'),
    (response) => response.socket?.resetAndDestroy(),
    (response) => response.writeHead(200, { 'content-length': 100 }).write('cut', () => response.destroy()),
    (response) => response.writeHead(200).write('cut', () => response.destroy()),
  ];
  for (const failure of failures) {
    replace(failure, 1);
    await files.put('a', bytes);
    replace(failure, 1);
    t.deepEqual(await files.get('a'), bytes);
    replace(failure, 1);
    t.deepEqual(await files.list(''), ['a']);
    replace(failure, 1);
    await files.delete('a');
    t.is(server.objects.size, 0);
  }
  replace(refuse(200, 'InternalError'), 1);
  await files.put('a', bytes);
  t.deepEqual(server.objects.get('backups/a'), bytes);
});

test('a persistent failure ends after 8 attempts, and the error says whether the write may have happened', async (t) => {
  const { server, files, replace } = await setUp(t);
  replace(refuse(503, 'SlowDown'));
  const error = await t.throwsAsync(files.put('a', bytes), { code: 'UNREACHABLE', message: /not written: SlowDown/ });
  t.like(error, { happened: 'no' });
  t.is(server.requestCount, 8);
  replace((response) => response.destroy());
  t.like(await t.throwsAsync(files.put('a', bytes)), { code: 'UNREACHABLE', happened: 'unknown' });
  t.like(await t.throwsAsync(files.get('a')), { code: 'UNREACHABLE', happened: 'no' });
});

test('the timeout for a hanging server is extended twice, and then the request fails', async (t) => {
  const { server, clock, files, replace } = await setUp(t);
  replace(() => {});
  const failed = t.throwsAsync(files.get('a'), { code: 'UNREACHABLE', message: /did not respond for 300 s/ });
  for (const [at, limitMs] of [20_000, 60_000, 300_000].entries()) {
    await until('the request has arrived', () => server.requestCount === at + 1);
    t.deepEqual(clock.expire(), [limitMs]);
  }
  await failed;
});

test('a body that stalls is requested again', async (t) => {
  const { server, clock, files, replace } = await setUp(t);
  server.objects.set('backups/a', bytes);
  let first: unknown;
  replace((response) => {
    [first] = clock.timeouts.keys();
    response.writeHead(200).write('con');
  }, 1);
  const read = files.get('a');
  await until('the body has begun', () => first !== undefined && !clock.timeouts.has(first as () => void));
  clock.expire();
  t.deepEqual(await read, bytes);
});

test("a response that is not S3's is an error for every operation", async (t) => {
  const { files, replace } = await setUp(t);
  const etag = { etag: '"5e-1"' };
  for (const other of [respond(200), respond(200, page), respond(200, page, etag), respond(404), respond(404, page)]) {
    replace(other);
    const expected = { code: 'UNREACHABLE', message: /not an S3 response/ };
    await t.throwsAsync(files.put('a', bytes), expected);
    await t.throwsAsync(files.get('a'), expected);
    await t.throwsAsync(files.list(''), expected);
    await t.throwsAsync(files.delete('a'), expected);
  }
});

test('an empty response of 200 counts only if the bucket confirms it', async (t) => {
  const { server, files, replace } = await setUp(t);
  server.objects.set('backups/a', bytes);
  for (const operation of [() => files.put('a', Buffer.from('new')), () => files.delete('a')]) {
    replace(respond(200), 1);
    await t.throwsAsync(operation, { message: /not an S3 response/ });
  }
  replace(respond(200), 1);
  await t.throwsAsync(files.get('a'), { message: /not an S3 response/ });
  replace(respond(200), 1);
  await files.put('a', bytes);
  replace(respond(200), 1);
  await files.delete('absent');
});

test('a listing is either complete or an error, and its dates do not matter', async (t) => {
  const { files, replace } = await setUp(t);
  const object = '<Contents><Key>a</Key><LastModified>today</LastModified><Size>7</Size></Contents>';
  replace(respond(200, `<ListBucketResult>${object}</ListBucketResult>`));
  t.deepEqual([...(await files.sizes(''))], [['a', 7]]);
  replace(respond(200, `<ListBucketResult>${object}`));
  await t.throwsAsync(files.list(''), { message: /not an S3 response/ });
  for (const token of ['', '<NextContinuationToken>same</NextContinuationToken>']) {
    replace(respond(200, `<ListBucketResult><IsTruncated>true</IsTruncated>${token}${object}</ListBucketResult>`));
    await t.throwsAsync(files.list(''), { message: /truncated the listing/ });
  }
});

test('a listing is read however the server encodes its keys', async (t) => {
  const { open, replace } = await setUp(t);
  for (const claim of ['', '<EncodingType>url</EncodingType>']) {
    for (const folder of ['+a%2B%2520%26', '%20a+%2520&amp;', ' a+%20&amp;']) {
      const objects = [`${folder}/1`, 'other/2'].map((key) => `<Contents><Key>${key}</Key></Contents>`);
      replace(respond(200, `<ListBucketResult>${claim}${objects.join('')}</ListBucketResult>`));
      t.deepEqual(await open('s3://backups/ a+%20&').list(''), ['1'], claim + folder);
    }
  }
});

test('requests follow the bucket to its region, and stay there', async (t) => {
  const { server, open, replace } = await setUp(t, { AWS_REGION: 'us-west-2' });
  const region = `<Region>${server.region}</Region>`;
  const moved = respond(301, errorDocument('PermanentRedirect'), { 'x-amz-bucket-region': server.region });
  for (const redirect of [moved, refuse(400, 'AuthorizationHeaderMalformed', region)]) {
    const files = open();
    replace(redirect, 1);
    await files.put('a', bytes);
    t.deepEqual(await files.get('a'), bytes);
  }
  replace(moved);
  await t.throwsAsync(open().get('a'), { code: 'CONFIG', message: /AWS_REGION=eu-test-1/ });
  replace(refuse(301, 'PermanentRedirect'));
  await t.throwsAsync(open().get('a'), { code: 'CONFIG', message: /PermanentRedirect/ });
  replace(respond(302, page, { location: '/maintenance' }));
  await t.throwsAsync(open().get('a'), { code: 'UNREACHABLE', message: /status 302/ });
});

test('a server other than AWS may have any region', async (t) => {
  for (const region of ['auto', 'my_rack.1', 'fips-lab', 'aws-global']) {
    const { server, files } = await setUp(t, { AWS_REGION: '', AWS_DEFAULT_REGION: region });
    server.region = region;
    await files.put('a', bytes);
    t.is(server.objects.size, 1, region);
  }
});

test('an expired token in the environment is DENIED at once', async (t) => {
  const { server, files, replace } = await setUp(t, { AWS_SESSION_TOKEN: 'old' });
  for (const code of ['ExpiredToken', 'TokenRefreshRequired']) {
    replace(refuse(400, code));
    await t.throwsAsync(files.put('a', bytes), { code: 'DENIED', message: /credentials have expired/ });
  }
  t.is(server.requestCount, 2);
});

test('a folder may have any name', async (t) => {
  const { server, open } = await setUp(t);
  const names = ['a/1', 'a/2', 'b/1'];
  const literal = [
    ' a b ',
    'a+b',
    '100%',
    '%2F%20',
    'a#b?c=d&e',
    '<\'!(*)">',
    'día/備份/🗄',
    '...',
    '.a/b..c.',
    'a\\b',
    '$&{Key+}',
  ];
  const resolved = { './x': 'x', 'y//z/': 'y/z', 'p/../q': 'q' };
  for (const [folder, stored] of [...literal.map((one) => [one, one]), ...Object.entries(resolved)]) {
    const files = open(`s3://backups/${folder}`);
    for (const name of names) await files.put(name, bytes);
    t.deepEqual(
      [...server.objects.keys()],
      names.map((name) => `backups/${stored}/${name}`),
    );
    t.deepEqual(await files.list(''), names, folder);
    t.deepEqual(await files.get('a/1'), bytes);
    for (const name of names) await files.delete(name);
  }
  t.throws(() => open('s3://backups/../other'), { code: 'CONFIG', message: /leads outside the bucket/ });
});

test('an endpoint may have a path, and needs a scheme', async (t) => {
  const { server, env } = await setUp(t);
  const paths: unknown[] = [];
  server.intercept = ({ url }, response) => paths.push(url) > 0 && response.writeHead(204).end() !== undefined;
  await openStorage('s3://my.Bucket/x', { env: { ...env, AWS_ENDPOINT_URL_S3: `${server.url}/s3/` } }).delete('a');
  t.deepEqual(paths, ['/s3/my.Bucket/x/a']);
  const bare = { ...env, AWS_ENDPOINT_URL: 'localhost:9000' };
  t.throws(() => openStorage('s3://backups', { env: bare }), { code: 'CONFIG', message: /http:\/\// });
});

test('a URL is not treated as a local path by backups, imports and exports', async (t) => {
  for (const place of ['s3a://b', 'gcs:/b', 's3:host/b', 'sftp:user@host:/b']) {
    t.throws(() => openStorage(place, { env: {} }), { code: 'CONFIG', message: /unsupported backup location/ });
  }
  t.is(openStorage('./gs://b', { env: {} }).displayPath, './gs://b/');
  for (const args of [
    ['export', 'gs://b/x.csv'],
    ['export', 's3://b/x.csv'],
    ['import', 'az://b/x.csv'],
    ['import', '-', '--skip-errors', 's3:/b/x'],
    ['import', '-', '--redis-left-out', 'gs://b/x'],
  ]) {
    const { code, stderr } = await kvctl(args);
    t.is(code, 2);
    t.regex(stderr, /URLs are not supported here: .*\. Use a local file/);
  }
});

test('a 404 without an error code means a missing object only if a listing confirms it', async (t) => {
  const { files, replace } = await setUp(t);
  await files.put('a', bytes);
  for (const verb of ['get', 'delete'] as const) {
    replace(respond(404), 1);
    t.is(await files[verb]('b'), undefined);
    replace(respond(404), 1);
    await t.throwsAsync(files[verb]('a'), { code: 'UNREACHABLE' });
  }
});

test.serial('requests follow the proxy settings of Node.js', async (t) => {
  const { files } = await setUp(t);
  t.true(await followsProxySettings(() => files.put('a', bytes)));
});
