/** Plain NATS requests to a cluster, in every form, with their errors: what a client in any language sends. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { headers, type Msg, type MsgHdrs, type NatsConnection } from 'nats';
import type * as proto from '../../src/protocol/proto/index.js';
import { maskKeyResponse, maskState } from './comparison.js';
import type { Recording } from './recording.js';
import { type Build, importModule } from './releases.js';

type RequestContent = { readonly body?: string | Uint8Array; readonly headers?: Readonly<Record<string, string>> };

const timeoutMs = 30_000;
const maxAttempts = 300;
const retryMs = 100;
const json = 'application/json';
const protobuf = 'application/protobuf';

function headersOf(receivedHeaders: MsgHdrs | undefined): Record<string, string> {
  const names = receivedHeaders?.keys() ?? [];
  return Object.fromEntries(names.map((name) => [name, receivedHeaders?.get(name) ?? '']));
}

/** Whether a response shows only a stall or a change of leader. Such a request has changed nothing, and can be repeated. */
function isTransient(subject: string, { body, headers: requestHeaders = {} }: RequestContent, response: Msg): boolean {
  const [status, text] = [response.headers?.get('Nats-Service-Error-Code') ?? '', response.string()];
  if (subject.endsWith('.manager')) return /"code":"(BUSY|NOT_LEADER|NO_LEADER)"/.test(text);
  // The node has resent a write that was slow, so the refusal covers only the last attempt.
  if (status === '400' || status === '413') return text.includes('"happened":"unknown"');
  if (requestHeaders['Kv-Available'] === 'true') return response.headers?.get('Kv-Consistency') === 'quorum';
  const isAtLevelOne =
    requestHeaders['Kv-Consistency'] === 'one' || (typeof body === 'string' && body.includes('"consistency":"one"'));
  // These read keys that were just written, which a replica may rightly lack for a moment.
  if (isAtLevelOne && subject.startsWith('kv.get.')) return status === '404';
  return isAtLevelOne && subject.startsWith('kv.scan.') && text.match(/(?<="key":")s\/\d/g)?.join() !== 's/3,s/2';
}

export class RequestRecorder {
  private requestCount = 0;

  constructor(
    private readonly connection: NatsConnection,
    private readonly recording: Recording,
    private readonly build: Build,
    private readonly bucket: string,
  ) {}

  private async send(subject: string, { body = '', headers: requestHeaders = {} }: RequestContent): Promise<Msg> {
    const natsHeaders = headers();
    for (const [name, value] of Object.entries(requestHeaders)) natsHeaders.set(name, value);
    for (let attempts = 1; ; attempts++) {
      const response = await this.connection.request(subject, body, { timeout: timeoutMs, headers: natsHeaders });
      if (attempts === maxAttempts || !isTransient(subject, { body, headers: requestHeaders }, response))
        return response;
      await sleep(retryMs);
    }
  }

  private record(label: string, response: unknown): void {
    this.recording.add(`request ${++this.requestCount} in ${this.bucket}: ${label}`, response);
  }

  /** Key in the subject, raw bytes. Returns the revision of the response. */
  async raw(operation: string, key: string, content: RequestContent = {}): Promise<string> {
    const subject = `kv.${operation}.${this.bucket}${key === '' ? '' : `.${key}`}`;
    const { data, headers: receivedHeaders } = await this.send(subject, content);
    const responseHeaders = headersOf(receivedHeaders);
    const text = Buffer.from(data).toString();
    const isJson = responseHeaders['Content-Type'] === json || text.startsWith('[{');
    const body = isJson ? JSON.parse(text) : operation === 'ttl' && Number(text) > 0 ? 'a number' : text;
    this.record(
      `${subject} ${Object.keys(content.headers ?? {}).join(' ')}`,
      maskKeyResponse({ headers: responseHeaders, body }),
    );
    return responseHeaders['Kv-Revision'] ?? '';
  }

  /** Bucket in the subject, JSON. */
  async json(operation: string, fields: unknown, bucket = this.bucket): Promise<{ readonly revision?: number }> {
    const body = typeof fields === 'string' ? fields : JSON.stringify(fields);
    const { data, headers: receivedHeaders } = await this.send(`kv.${operation}.${bucket}`, {
      body,
      headers: { 'Content-Type': json },
    });
    const response = JSON.parse(Buffer.from(data).toString());
    const label = JSON.stringify(maskKeyResponse(fields)).slice(0, 200);
    this.record(
      `${operation} of JSON ${label}`,
      maskKeyResponse({ headers: headersOf(receivedHeaders), body: response }),
    );
    return response;
  }

  /** Bucket in the subject, protobuf, written and read by the released schema: that is what programs have. */
  async protobuf(operation: string, fields: object): Promise<void> {
    const { messages }: typeof proto = await importModule(this.build, 'proto');
    const [requestType, responseType] =
      operation === 'batch'
        ? [messages.KvBatchRequest, messages.KvBatchAnswer]
        : operation === 'scan' || operation === 'count'
          ? [messages.KvScanRequest, operation === 'scan' ? messages.KvScanAnswer : messages.KvAnswer]
          : [messages.KvRequest, messages.KvAnswer];
    const body = requestType.encode(fields as never).finish();
    const content = { body, headers: { 'Content-Type': protobuf } };
    const { data, headers: receivedHeaders } = await this.send(`kv.${operation}.${this.bucket}`, content);
    const decoded = JSON.parse(JSON.stringify(responseType.decode(data)));
    const label = JSON.stringify(maskKeyResponse(fields)).slice(0, 200);
    this.record(
      `${operation} of protobuf ${label}`,
      maskKeyResponse({ headers: headersOf(receivedHeaders), body: decoded }),
    );
  }

  /** Administration and discovery: JSON about nodes and shards. */
  async state(subject: string, body: unknown = ''): Promise<void> {
    const text = body === '' ? '' : JSON.stringify(body);
    const { data } = await this.send(subject, { body: text });
    const response = JSON.parse(Buffer.from(data).toString());
    this.record(`${subject} ${text}`, maskState('metrics' in response ? metricsIn(response.metrics) : response));
  }

  async unanswered(subject: string): Promise<void> {
    const outcome = await this.send(subject, {}).then(
      () => 'answered',
      (error: unknown) => (error as { code?: string }).code,
    );
    this.record(subject, outcome);
  }
}

/** Names, kinds and labels of the metrics in a Prometheus text, without the gauges of release 0.6 that only repeat a counter. */
function metricsIn(text: string): Readonly<Record<string, unknown>> {
  const metrics: Record<string, unknown> = {};
  for (const [, name = '', kind = ''] of text.matchAll(/^# TYPE (\S+) (\S+)$/gm)) metrics[name] = { [kind]: 'kind' };
  for (const [, name = '', labels = ''] of text.matchAll(/^([a-zA-Z_:]+)\{([^}]*)\}/gm)) {
    const names = labels.match(/[a-z_A-Z]+(?==")/g) ?? [];
    metrics[`${name} by`] = Object.fromEntries(names.map((label) => [label, 'label']));
  }
  const repeatsCounter = (name: string): boolean => `${name.replace(/ by$/, '')}_total` in metrics;
  return Object.fromEntries(Object.entries(metrics).filter(([name]) => !repeatsCounter(name)));
}

const bytes = (text: string): Buffer => Buffer.from(text);

async function sendRawRequests(requests: RequestRecorder): Promise<void> {
  const expecting = (revision: string) => ({ headers: { 'Kv-Expected-Revision': revision } });
  await requests.raw('get', 'paris');
  const firstRevision = await requests.raw('put', 'paris', { body: 'capital of France' });
  await requests.raw('get', 'paris');
  for (const level of ['linearizable', 'lease', 'quorum', 'one']) {
    await requests.raw('get', 'paris', { headers: { 'Kv-Consistency': level } });
  }
  await requests.raw('get', 'paris', { headers: { 'Kv-Consistency': 'quorum', 'Kv-Read-Quorum': '3' } });
  await requests.raw('get', 'paris', { headers: { 'Kv-Consistency': 'strong' } });
  await requests.raw('get', 'paris', { headers: { 'Kv-Available': 'true', 'Kv-Timeout': '20000' } });
  await requests.raw('exists', 'paris');
  await requests.raw('exists', 'nothing');
  await requests.raw('ttl', 'paris');
  await requests.raw('ttl', 'nothing');
  await requests.raw('putIfAbsent', 'paris', { body: 'x' });
  await requests.raw('putIfAbsent', 'a.key.with.dots', { body: 'x' });
  await requests.raw('cas', 'paris', { body: 'x' });
  await requests.raw('cas', 'paris', { body: 'Lutetia', ...expecting('0') });
  const secondRevision = await requests.raw('cas', 'paris', { body: 'Lutetia', ...expecting(firstRevision) });
  await requests.raw('put', 'paris', { body: 'Paris', ...expecting(firstRevision) });
  await requests.raw('put', 'paris', { body: 'Paris', headers: { 'Kv-Ttl': '3600000' } });
  await requests.raw('ttl', 'paris');
  await requests.raw('del', 'paris', expecting(secondRevision));
  await requests.raw('incr', 'visits');
  const idempotentRequest = { body: '41', headers: { 'Kv-Request-Id': randomUUID() } };
  await requests.raw('incr', 'visits', idempotentRequest);
  await requests.raw('incr', 'visits', idempotentRequest);
  await requests.raw('incr', 'visits', { headers: { 'Kv-By': '-2' } });
  await requests.raw('incr', 'paris');
  await requests.raw('incr', 'visits', { body: 'many' });
  await requests.raw('append', 'log', { body: 'one,' });
  await requests.raw('append', 'log', { body: 'two,' });
  await requests.raw('touch', 'log', { headers: { 'Kv-Ttl': '60000' } });
  await requests.raw('touch', 'nothing');
  await requests.raw('get', 'log');
  await requests.raw('put', 'rome', { body: 'capital', headers: { 'Kv-Expected-Revison': '1' } });
  await requests.raw('get', 'log', { body: 'a body where none belongs' });
  await requests.raw('put', 'large', { body: Buffer.alloc(524_289) });
  for (const at of [1, 2, 3]) await requests.raw('put', `s/${at}`, { body: `${at}` });
  await requests.raw('scan', 's/');
  await requests.raw('scan', 's/', { headers: { 'Kv-Limit': '1', 'Kv-Reverse': 'true', 'Kv-Keys-Only': 'true' } });
  await requests.raw('scan', 's/', { headers: { 'Kv-After': 's/1', 'Kv-Lt': 's/3' } });
  await requests.raw('count', 's/');
  await requests.raw('count', 's/', { headers: { 'Kv-Gte-B64': bytes('s/2').toString('base64') } });
  await requests.raw('del', 's/1');
  await requests.raw('del', 's/1');
}

async function sendJsonRequests(requests: RequestRecorder): Promise<void> {
  const { revision } = await requests.json('put', { key: 'oslo', value: 'capital of Norway' });
  await requests.json('get', { key: 'oslo' });
  for (const consistency of ['lease', 'quorum', 'one']) await requests.json('get', { key: 'oslo', consistency });
  await requests.json('get', { key: 'nothing' });
  await requests.json('exists', { key: 'oslo' });
  await requests.json('exists', { key: 'nothing' });
  await requests.json('cas', { key: 'oslo', value: 'Christiania', expectedRevision: 0 });
  await requests.json('cas', { key: 'oslo', value: 'Christiania', expectedRevision: revision });
  await requests.json('cas', { key: 'oslo', value: 'Oslo', expectedValue: 'Christiania' });
  await requests.json('cas', { key: 'oslo', value: 'Oslo' });
  await requests.json('putIfAbsent', { key: 'oslo', value: 'x' });
  await requests.json('put', { keyB64: '/w==', valueB64: 'AP8=', ttlMs: 3_600_000 });
  await requests.json('get', { keyB64: '/w==' });
  await requests.json('ttl', { keyB64: '/w==' });
  await requests.json('touch', { keyB64: '/w==' });
  await requests.json('ttl', { key: 'oslo' });
  await requests.json('incr', { key: 'visits/json', by: 40 });
  await requests.json('incr', { key: 'oslo', by: 1 });
  await requests.json('append', { key: 'log/json', value: 'one,' });
  await requests.json('del', { key: 'oslo', expectedRevision: 1 });
  await requests.json('del', { key: 'oslo' });
  await requests.json('del', { key: 'oslo' });
  await requests.json('put', { key: 'a', valeu: 'misspelt' });
  await requests.json('put', 'no JSON');
  await requests.json('get', { key: 'k' }, 'nowhere');
  const ops = [
    { op: 'put', key: 'rome', value: 'Roma' },
    { op: 'get', key: 'nothing' },
    { op: 'incr', key: 'visits/json', by: 2 },
    { op: 'exists', key: 'nothing' },
    { op: 'nonsense' },
  ];
  await requests.json('batch', { ops });
  await requests.json('batch', {});
  await requests.json('scan', { prefix: 's/', limit: 1 });
  await requests.json('scan', { prefix: 's/', after: 's/2', keysOnly: true });
  await requests.json('scan', { prefix: 's/', consistency: 'one', reverse: true });
  await requests.json('count', { prefix: 's/' });
}

async function sendProtobufRequests(requests: RequestRecorder): Promise<void> {
  const key = bytes('protobuf');
  await requests.protobuf('put', { key, value: bytes('bytes') });
  await requests.protobuf('get', { key });
  await requests.protobuf('get', { key: bytes('nothing') });
  await requests.protobuf('exists', { key });
  await requests.protobuf('ttl', { key });
  await requests.protobuf('putIfAbsent', { key, value: bytes('x') });
  await requests.protobuf('cas', { key, value: bytes('x'), expectedValue: bytes('bytes') });
  await requests.protobuf('cas', { key, value: bytes('x'), expectedRevision: 0 });
  await requests.protobuf('incr', { key: bytes('visits/protobuf'), by: 41 });
  await requests.protobuf('append', { key, value: bytes('y'), ttlMs: 60_000 });
  await requests.protobuf('touch', { key });
  await requests.protobuf('batch', { ops: [{ op: 'get', key }, { op: 'del', key: bytes('nothing') }, { op: 'get' }] });
  await requests.protobuf('scan', { prefix: bytes('s/'), limit: 1 });
  await requests.protobuf('count', { prefix: bytes('s/') });
  await requests.protobuf('del', { key });
}

async function sendStateRequests(requests: RequestRecorder): Promise<void> {
  await requests.state('_kv.test.map');
  const nodeRequests = [
    { op: 'status' },
    { op: 'status', shardId: 3 },
    { op: 'metrics' },
    { op: 'map' },
    { op: 'founding' },
    { op: 'nonsense' },
    { op: 'transferLeader', shardId: 'three' },
    { op: 'transferLeader', shardId: 99, to: 'n1' },
    { op: 'rebuildReplica', shardId: 99 },
  ];
  for (const request of nodeRequests) await requests.state('_kv.test.admin.n2', request);
  const managerRequests = [
    { op: 'view' },
    { op: 'map' },
    { op: 'history', limit: 1000 },
    { op: 'settings', set: { maxMoves: 0 } },
    { op: 'settings', set: { maxMoves: 3 } },
    { op: 'drain', node: 'n2' },
    { op: 'drain', node: 'n9' },
    { op: 'recommission', node: 'n1' },
    { op: 'decommission', node: 'n9' },
    { op: 'setNode', node: 'n9', weight: 2 },
    { op: 'move', shard: 99, from: 'n1', to: 'n2' },
    { op: 'cancelMove', shard: 1 },
    { op: 'createBucket', name: 'default' },
    { op: 'removeBucket', name: 'nowhere' },
    { op: 'configureBucket', name: 'nowhere', ttlMs: 1 },
    { op: 'nonsense' },
  ];
  for (const request of managerRequests) await requests.state('_kv.test.manager', request);
  for (const verb of ['PING', 'INFO', 'STATS']) await requests.state(`$SRV.${verb}.ringraft.test-n1`);
  await requests.unanswered('kv.nonsense.default');
}

export async function recordRequests(
  connection: NatsConnection,
  recording: Recording,
  build: Build,
  bucket: string,
): Promise<void> {
  const requests = new RequestRecorder(connection, recording, build, bucket);
  await sendRawRequests(requests);
  await sendJsonRequests(requests);
  await sendProtobufRequests(requests);
  await sendStateRequests(requests);
}
