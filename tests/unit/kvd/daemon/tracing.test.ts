/**
 * Goal: spans are exported as OpenTelemetry's variables say, and by default as release 0.2 sent them. Method: the real
 * SDK and a collector on loopback. The tests are serial, because the SDK reads the environment of the process.
 */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';
import test from '#ava';
import { type Clock, systemClock } from '../../../../src/base/index.js';
import { startTracing, traceSettingsOf } from '../../../../src/kvd/daemon/tracing.js';
import { followsProxySettings } from '../../../support/backup/proxy-settings.js';
import { silentLogger } from '../../../support/silent-logger.js';

type Variables = Readonly<Record<string, string>>;
type Post = { readonly url: string | undefined; readonly headers: IncomingHttpHeaders; readonly body: Buffer };

const parent = { traceId: '4bf92f3577b34da6a3ce929d0e0e4736', spanId: '00f067aa0ba902b7' };
const span = { parent, name: 'put', bucket: 'cities', beganAtMs: 1_790_000_000_000.5, tookMs: 1.25 };
/** A stopping node waits for as long as the export takes. */
const patientClock: Clock = { ...systemClock, after: (_, action) => systemClock.after(120_000, action) };

function recordingLogger() {
  const warnings: string[] = [];
  const warn = (fields: object, message: string): void => void warnings.push(`${message} ${JSON.stringify(fields)}`);
  return { warnings, logger: { ...silentLogger, warn } };
}

/** Exports two spans. `PLACE` in a variable is the collector's address. With the status 0 it never responds. */
async function exported(variables: Variables, status = 200, clock = patientClock) {
  const posts: Post[] = [];
  const collector = createServer(async (request, response) => {
    posts.push({ url: request.url, headers: request.headers, body: await buffer(request).catch(() => Buffer.of()) });
    if (status !== 0) response.writeHead(status).end();
  });
  await once(collector.listen(0, '127.0.0.1'), 'listening');
  const place = `127.0.0.1:${(collector.address() as AddressInfo).port}`;
  const given = Object.entries({ OTEL_EXPORTER_OTLP_ENDPOINT: 'http://PLACE', ...variables });
  const { env } = process;
  process.env = Object.fromEntries(given.map(([name, value]) => [name, value.replace('PLACE', place)]));
  const { warnings, logger } = recordingLogger();
  try {
    const tracing = await startTracing({ clock, logger, nodeId: 'n1', cluster: 'main', version: '1' });
    for (const error of [undefined, 'CONFLICT: it was another']) tracing?.record({ ...span, error });
    await tracing?.stop();
  } finally {
    process.env = env;
    collector.close().closeAllConnections();
  }
  return { posts, warnings };
}

const attributesOf = ({ attributes }: { attributes: { key: string; value: { stringValue: string } }[] }) =>
  Object.fromEntries(attributes.map(({ key, value }) => [key, value.stringValue]));
const contentOf = (body: Buffer | undefined) => JSON.parse(String(body)).resourceSpans[0];

test.serial('by default spans are JSON, and a login in the URL is sent as a header', async (t) => {
  const { posts, warnings } = await exported({
    OTEL_EXPORTER_OTLP_ENDPOINT: 'http://me:top%20secret@PLACE/',
    OTEL_EXPORTER_OTLP_HEADERS: 'api-key=a%20b',
    OTEL_SERVICE_NAME: '',
  });
  t.deepEqual([posts.length, warnings], [1, []]);
  const headers = {
    'content-type': 'application/json',
    'api-key': 'a b',
    authorization: `Basic ${btoa('me:top secret')}`,
  };
  t.like(posts[0], { url: '/v1/traces', headers });
  const { resource, scopeSpans } = contentOf(posts[0]?.body);
  const [{ scope, spans }] = scopeSpans;
  t.deepEqual(attributesOf(resource), {
    'service.name': 'ringraft',
    'service.version': '1',
    'service.instance.id': 'main/n1',
  });
  t.like(scope, { name: 'ringraft', version: '1' });
  t.like(spans[0], {
    traceId: parent.traceId,
    parentSpanId: parent.spanId,
    name: 'put cities',
    kind: 2,
    startTimeUnixNano: '1790000000000500000',
    endTimeUnixNano: '1790000000001750000',
  });
  t.deepEqual(attributesOf(spans[0]), {
    'db.system.name': 'ringraft',
    'db.operation.name': 'put',
    'db.namespace': 'cities',
  });
  t.like(spans[1], { status: { code: 2, message: 'CONFLICT' } });
});

test.serial('the variables for traces take precedence, and the resource follows its variables', async (t) => {
  const { posts } = await exported({
    OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: 'http://PLACE/own',
    OTEL_EXPORTER_OTLP_HEADERS: 'x-team=all',
    OTEL_EXPORTER_OTLP_TRACES_HEADERS: 'x-team=shop',
    OTEL_EXPORTER_OTLP_PROTOCOL: 'http/protobuf',
    OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: 'HTTP/JSON',
    OTEL_EXPORTER_OTLP_COMPRESSION: 'gzip',
    OTEL_RESOURCE_ATTRIBUTES: 'team=a%20b,service.name=loses,service.instance.id=pod',
    OTEL_SERVICE_NAME: 'store',
  });
  t.like(posts[0], { url: '/own', headers: { 'x-team': 'shop', 'content-encoding': 'gzip' } });
  const { resource } = contentOf(gunzipSync(posts[0]?.body ?? ''));
  t.like(attributesOf(resource), { team: 'a b', 'service.name': 'store', 'service.instance.id': 'pod' });
});

test.serial('http/protobuf sends protobuf', async (t) => {
  const [post] = (await exported({ OTEL_EXPORTER_OTLP_PROTOCOL: 'http/protobuf' })).posts;
  t.is(post?.headers['content-type'], 'application/x-protobuf');
  t.true(post?.body.includes(Buffer.from(parent.traceId, 'hex')));
});

test.serial('switches, samplers and the batch size decide how many requests are sent', async (t) => {
  const cases: readonly (readonly [Variables, number])[] = [
    [{ OTEL_SDK_DISABLED: 'TRUE' }, 0],
    [{ OTEL_SDK_DISABLED: 'false' }, 1],
    [{ OTEL_TRACES_EXPORTER: 'none' }, 0],
    [{ OTEL_TRACES_SAMPLER: 'always_off' }, 0],
    [{ OTEL_TRACES_SAMPLER: 'traceidratio', OTEL_TRACES_SAMPLER_ARG: '0' }, 0],
    [{ OTEL_TRACES_SAMPLER: 'parentbased_traceidratio', OTEL_TRACES_SAMPLER_ARG: '0' }, 1],
    // The SDK maps the parent's trace id to 0.57.
    [{ OTEL_TRACES_SAMPLER: 'traceidratio', OTEL_TRACES_SAMPLER_ARG: '0.55' }, 0],
    [{ OTEL_TRACES_SAMPLER: 'traceidratio', OTEL_TRACES_SAMPLER_ARG: '.6' }, 1],
    [{ OTEL_TRACES_SAMPLER: 'always_on', OTEL_TRACES_SAMPLER_ARG: '0' }, 1],
    [{ OTEL_TRACES_SAMPLER: 'parentbased_always_on' }, 1],
    [{ OTEL_TRACES_SAMPLER: 'parentbased_always_off' }, 1],
    [{ OTEL_BSP_MAX_EXPORT_BATCH_SIZE: '1' }, 2],
  ];
  for (const [variables, count] of cases) {
    const { posts, warnings } = await exported(variables);
    t.deepEqual([posts.length, warnings], [count, []], JSON.stringify(variables));
  }
});

test.serial('attributes follow their limits, and the limits for spans take precedence', async (t) => {
  const cases: readonly (readonly [Variables, readonly string[]])[] = [
    [{ OTEL_ATTRIBUTE_COUNT_LIMIT: '0' }, []],
    [{ OTEL_ATTRIBUTE_COUNT_LIMIT: '1', OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT: '2' }, ['ringraft', 'put']],
    [{ OTEL_ATTRIBUTE_COUNT_LIMIT: '1', OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT: 'few' }, ['ringraft']],
    [{ OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT: '2' }, ['ri', 'pu', 'ci']],
    [{ OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT: '2', OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT: '4' }, ['ring', 'put', 'citi']],
    [{ OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT: '0' }, ['ringraft', 'put', 'cities']],
  ];
  for (const [variables, values] of cases) {
    const { posts } = await exported(variables);
    const [{ spans }] = contentOf(posts[0]?.body).scopeSpans;
    t.deepEqual(Object.values(attributesOf(spans[0])), values, JSON.stringify(variables));
  }
});

test.serial('with an invalid ratio, every span is sent', async (t) => {
  for (const ratio of ['-1', '2', 'half']) {
    const { posts, warnings } = await exported({ OTEL_TRACES_SAMPLER: 'traceidratio', OTEL_TRACES_SAMPLER_ARG: ratio });
    t.is(posts.length, 1);
    t.regex(warnings.join(), /OTEL_TRACES_SAMPLER_ARG/);
  }
});

test.serial('an unsupported value is ignored, and named in a warning', async (t) => {
  for (const [name, value] of Object.entries({
    OTEL_SDK_DISABLED: '1',
    OTEL_TRACES_EXPORTER: 'zipkin',
    OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc',
    OTEL_EXPORTER_OTLP_COMPRESSION: 'zstd',
    OTEL_EXPORTER_OTLP_TIMEOUT: 'soon',
    OTEL_TRACES_SAMPLER: 'xray',
    OTEL_RESOURCE_ATTRIBUTES: 'team',
    OTEL_BSP_MAX_EXPORT_BATCH_SIZE: '0',
    OTEL_ATTRIBUTE_COUNT_LIMIT: 'few',
  })) {
    const { posts, warnings } = await exported({ [name]: value });
    t.deepEqual([posts.length, warnings.map((warning) => warning.includes(name))], [1, [true]], warnings.join());
  }
});

test.serial('a collector that refuses or times out is reported once, without its password', async (t) => {
  const variables = { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://me:secret@PLACE', OTEL_BSP_MAX_EXPORT_BATCH_SIZE: '1' };
  const refused = await exported(variables, 400);
  const silent = await exported({ ...variables, OTEL_EXPORTER_OTLP_TIMEOUT: '50' }, 0);
  for (const { warnings } of [refused, silent]) {
    t.is(warnings.length, 1);
    t.regex(warnings.join(), /^could not export trace spans: they are dropped/);
    t.notRegex(warnings.join(), /secret/);
  }
});

test.serial('a malformed header is reported without its text', async (t) => {
  for (const header of ['Authorization: Basic secret==', 'api-key=100%secret', 'secret']) {
    const { warnings } = await exported({ OTEL_EXPORTER_OTLP_HEADERS: `x-team=shop,${header},` });
    t.regex(warnings.join(), /^OTEL_EXPORTER_OTLP_HEADERS: entry 2 is ignored: it must be name=value/);
    t.notRegex(warnings.join(), /secret|entry [13]/);
  }
});

test.serial('a password that is not percent-encoded is sent as it is, as in release 0.2', async (t) => {
  const { posts } = await exported({ OTEL_EXPORTER_OTLP_ENDPOINT: 'http://me:100%sure%21@PLACE' });
  t.is(posts[0]?.headers.authorization, `Basic ${btoa('me:100%sure!')}`);
});

test.serial("a stopping node does not wait for the exporter's timeout", async (t) => {
  const clock: Clock = { ...systemClock, after: (_, action) => systemClock.after(1, action) };
  const { warnings } = await exported({ OTEL_EXPORTER_OTLP_TIMEOUT: '500' }, 0, clock);
  t.deepEqual(warnings, []);
});

test.serial('tracing needs a valid endpoint, or an explicit exporter', (t) => {
  const { warnings, logger } = recordingLogger();
  t.is(traceSettingsOf({ OTEL_EXPORTER_OTLP_ENDPOINT: '', OTEL_SERVICE_NAME: 'store' }, logger), undefined);
  t.is(traceSettingsOf({ OTEL_TRACES_EXPORTER: 'otlp' }, logger)?.url, 'http://localhost:4318/v1/traces');
  t.is(traceSettingsOf({ OTEL_EXPORTER_OTLP_ENDPOINT: 'me:secret@collector:4318' }, logger), undefined);
  t.deepEqual(warnings, ['OTEL_EXPORTER_OTLP_ENDPOINT is not an http:// or https:// URL: no spans are exported {}']);
});

test.serial('a header keeps its semicolons', async (t) => {
  const { posts } = await exported({ OTEL_EXPORTER_OTLP_HEADERS: 'cookie=a=1; b=2%3B' });
  t.is(posts[0]?.headers.cookie, 'a=1; b=2;');
});

test.serial('spans follow the proxy settings of Node.js', async (t) => {
  t.true(await followsProxySettings(() => exported({})));
});

test.serial('without those settings, HTTP_PROXY is ignored', async (t) => {
  // The collector stands in for the proxy, which would be sent the whole URL.
  const { posts } = await exported({ HTTP_PROXY: 'http://PLACE' });
  t.is(posts[0]?.url, '/v1/traces');
});

test.serial('the files of the TLS variables are used, and one that cannot be read is reported', async (t) => {
  const file = import.meta.filename;
  const variables = {
    OTEL_TRACES_EXPORTER: 'otlp',
    OTEL_EXPORTER_OTLP_CERTIFICATE: file,
    OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE: file,
    OTEL_EXPORTER_OTLP_TRACES_CLIENT_KEY: file,
  };
  const content = readFileSync(file);
  t.like(traceSettingsOf(variables, silentLogger)?.agent, { ca: content, cert: content, key: content });
  const { warnings } = await exported({ OTEL_EXPORTER_OTLP_CERTIFICATE: `${file}.missing` });
  t.regex(warnings.join(), /Failed to read root certificate/);
});
