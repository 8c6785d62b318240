/** Goal: `ringraft/kv` repeats lost reads, and repeats a write only with a session. Method: a connection that loses requests. */
import test from '#ava';
import { type RingraftError, seededRandom } from '../../../../src/base/index.js';
import { RequestCarrier } from '../../../../src/client/nats-kv/request-carrier.js';
import { Requester } from '../../../../src/client/nats-kv/requester.js';
import type { NatsConnection, NatsHeaders } from '../../../../src/client/nats-kv/types.js';
import { errorHeaders, rawBatchHeader, requestHeaders } from '../../../../src/protocol/wire/index.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

function headersOf(values: Map<string, string>): NatsHeaders {
  return {
    get: (name) => values.get(name) ?? '',
    set: (name, value) => values.set(name, value),
    delete: (name) => values.delete(name),
    keys: () => [...values.keys()],
  };
}

/** Only every third request arrives. Requests for the key `busy` are refused. */
function lossy() {
  const clock = new VirtualClock();
  const ids: (string | undefined)[] = [];
  const connection: NatsConnection = {
    request: (subject, _payload, options) =>
      new Promise((resolve, reject) => {
        if (ids.push(options?.headers?.get(requestHeaders.session)) % 3 !== 0) {
          clock.after(options?.timeout ?? 0, () => reject(new Error('timeout')));
          return;
        }
        const headers = new Map<string, string>(subject.endsWith('.busy') ? [[errorHeaders.errorCode, '503']] : []);
        resolve({ data: Buffer.from('{"error":{"code":"BUSY","happened":"no"}}'), headers: headersOf(headers) });
      }),
  };
  const requester = new Requester(connection, 'kv', clock, seededRandom(1));
  return {
    ids,
    sendRequest: (operation: string, key = 'k', session?: string) => {
      const inSession = session !== undefined && { hasSession: true, options: { [requestHeaders.session]: session } };
      return clock.until(requester.request({ operation, bucket: 'b', key, ...inSession }));
    },
  };
}

test('a write without a session is sent once', async (t) => {
  const { ids, sendRequest } = lossy();
  await t.throwsAsync(sendRequest('put'), { message: 'timeout' });
  t.deepEqual(ids, [undefined]);
});

test('a lost read is repeated, and so is a write with a session', async (t) => {
  const { ids, sendRequest } = lossy();
  await sendRequest('get');
  await sendRequest('put', 'k', 'a');
  t.deepEqual(ids, [undefined, undefined, undefined, 'a', 'a', 'a']);
  const error = await t.throwsAsync(sendRequest('put', 'busy', 'b'));
  t.is((error.cause as RingraftError).happened, 'unknown');
});

test('requests with headers succeed when many responses arrive together', async (t) => {
  const connection: NatsConnection = {
    request: async () => ({ data: Buffer.alloc(0), headers: headersOf(new Map()) }),
  };
  const requester = new Requester(connection, 'kv');
  const put = () => requester.request({ operation: 'put', bucket: 'b', key: 'k', timeoutMs: 1000 });
  await t.notThrowsAsync(Promise.all(Array.from({ length: 100 }, put)));
});

test('requests that wait behind a burst of their own connection are not repeated', async (t) => {
  const clock = new VirtualClock();
  const carrier = new RequestCarrier(clock, seededRandom(1));
  let sent = 0;
  // The node answers 500 requests every 300 ms.
  const send = () => new Promise<void>((resolve) => clock.after(300 * Math.ceil(++sent / 500), resolve));
  await clock.until(Promise.all(Array.from({ length: 1500 }, () => carrier.send(send, 60_000, true))));
  t.is(sent, 1500);
});

test('a request is not repeated while those ahead of it are being answered, and a lost one is afterwards', async (t) => {
  const clock = new VirtualClock();
  const carrier = new RequestCarrier(clock, seededRandom(1));
  let sent = 0;
  const send = () =>
    new Promise<void>((resolve) => {
      if (++sent !== 50) clock.after(sent > 50 ? 1 : 60 * sent, resolve);
    });
  await clock.until(Promise.all(Array.from({ length: 50 }, () => carrier.send(send, 5000, true))));
  t.is(sent, 51);
});

test('a request is not repeated while it or its response is crossing a slow link', async (t) => {
  const clock = new VirtualClock();
  const at = (ms: number) => new Promise<void>((resolve) => clock.after(Math.max(1, ms - clock.nowMs()), resolve));
  const carrier = new RequestCarrier(clock, seededRandom(1), () => at(4000));
  let sent = 0;
  await clock.until(carrier.send(() => at(4020 * ++sent), 5000, true));
  t.deepEqual([sent, clock.pendingTimers], [1, 0]);
  await clock.until(carrier.send(() => at(++sent === 2 ? 50_000 : 0), 5000, true));
  t.is(sent, 3, 'a lost one is repeated once the link is idle');
});

const busy = { error: { code: 'BUSY', happened: 'no' } };
const stored = { revision: 7 };

/** A write whose first copy is answered after the second was sent. An array is the response to a raw batch. */
async function resentWrite(firstBody: object, laterBody: object | undefined) {
  const clock = new VirtualClock();
  let copies = 0;
  const request: NatsConnection['request'] = () =>
    new Promise((resolve, reject) => {
      const body = ++copies === 1 ? firstBody : laterBody;
      if (body === undefined) return;
      const headers = headersOf(new Map('error' in body ? [[errorHeaders.errorCode, '503']] : []));
      const response = { data: Buffer.from(JSON.stringify(body)), headers };
      clock.after(copies === 1 ? 500 : 150, () => (body instanceof Error ? reject(body) : resolve(response)));
    });
  const options = Array.isArray(firstBody) ? { [rawBatchHeader]: true } : {};
  const put = { operation: 'put', bucket: 'b', key: 'k', hasSession: true, options, headers: headersOf(new Map()) };
  const outcome = await clock.until(
    new Requester({ request }, 'kv', clock, seededRandom(1)).request(put).then(
      ({ data }) => JSON.parse(String(data)),
      ({ cause }) => `${cause.code} ${cause.happened}`,
    ),
  );
  return { outcome, copies };
}

test('a transient refusal of one copy does not end a write that another copy can complete', async (t) => {
  const noSession = { error: { code: 'CONFIG', happened: 'no', option: 'session' } };
  for (const refusal of [busy, noSession])
    t.deepEqual(await resentWrite(refusal, stored), { outcome: stored, copies: 2 });
  t.deepEqual(await resentWrite([busy], [stored]), { outcome: [stored], copies: 2 });
});

test('a refused write ends with its last copy, adds little load, and hides no success', async (t) => {
  for (const laterBody of [busy, new Error('the connection is closed')])
    t.deepEqual(await resentWrite(busy, laterBody), { outcome: 'BUSY unknown', copies: 2 });
  t.deepEqual(await resentWrite(busy, undefined), { outcome: 'BUSY unknown', copies: 5 });
  t.deepEqual(await resentWrite([busy, stored], busy), { outcome: [busy, stored], copies: 2 });
});
