/** Requests of one kind at one door, in a closed loop or at a fixed rate. Only the TypeScript clients retry. */
import { setTimeout as sleep } from 'node:timers/promises';
import { emptyBytes } from '../../../../src/base/index.js';
import { BrokerRequester } from '../../benchmarks/shared/broker-requester.js';
import { connectBusOf, connectClientOf } from '../../benchmarks/shared/build-clients.js';
import { usageError } from '../../benchmarks/shared/options.js';
import { bucket } from '../runner/program.js';
import { runClosedLoop } from './closed-loop.js';
import { writeTimeoutMs as timeoutMs } from './door-load.js';
import { errorIn, failureOf, orderedBucket } from './request-outcomes.js';

export const loadDoors = ['plain', 'jetstream', 'application', 'direct'] as const;
export const loadKinds = ['put', 'get', 'transaction', 'leaderless'] as const;
export const leaderlessBucket = 'leaderless';

const value = Buffer.alloc(256, 'v');
const keyCount = 100_000;
const closedLoopInFlight = 512;

/** Resolves with the code of the error, if the request has failed. */
type Send = () => Promise<string | undefined>;

const randomKey = (): string => `k${Math.floor(Math.random() * keyCount)}`;

function sendRequests(requester: BrokerRequester, door: string, kind: string): Send {
  const send = (subject: string, body: Buffer) => requester.request(subject, body);
  if (door === 'jetstream') {
    if (kind !== 'put') throw usageError('--door jetstream requires --kind put');
    return () =>
      send(`$KV.${orderedBucket}.${randomKey()}`, value).then((ack) => errorIn('JetStream put', ack), failureOf);
  }
  const request = () => {
    if (kind === 'get') return send(`kv.get.${bucket}.${randomKey()}`, emptyBytes);
    if (kind !== 'transaction')
      return send(`kv.put.${kind === 'put' ? bucket : leaderlessBucket}.${randomKey()}`, value);
    const puts = [randomKey(), randomKey()].map((key) => ({ op: 'put', key, value: 'v' }));
    return send(`kv.txn.${bucket}`, Buffer.from(`{"then":${JSON.stringify(puts)}}`));
  };
  return () =>
    request().then((response) => {
      const code = errorIn('plain put', response);
      return code === 'NOT_FOUND' ? undefined : code;
    }, failureOf);
}

/** The TypeScript clients are those of the build in `root`. */
export async function connectLoad(root: string, url: string, door: string, kind: string): Promise<OfferedLoad> {
  const bus = await connectBusOf(root, [url]);
  if (door === 'plain' || door === 'jetstream') {
    const requester = new BrokerRequester(bus, timeoutMs);
    return new OfferedLoad(sendRequests(requester, door, kind), () => requester.close());
  }
  const client = await connectClientOf(root, door === 'direct' ? door : 'application', bus, { timeoutMs });
  const call = (): Promise<unknown> => {
    if (kind === 'get') return client.get(bucket, randomKey());
    if (kind !== 'transaction') return client.put(kind === 'put' ? bucket : leaderlessBucket, randomKey(), value);
    return client.transact(bucket, { do: [randomKey(), randomKey()].map((key) => ({ op: 'put', key, value })) });
  };
  const send: Send = () =>
    call().then(
      () => undefined,
      ({ code, happened }) => (code === 'BUSY' && happened !== 'no' ? 'BUSY, outcome unknown' : String(code)),
    );
  return new OfferedLoad(send, () => client.close());
}

export class OfferedLoad {
  private served = 0;
  private failures: Record<string, number> = {};

  constructor(
    private readonly send: Send,
    readonly close: () => Promise<void>,
  ) {}

  /** Resolves with 1 if the request was served, and otherwise with 0. */
  private async sendOne(): Promise<number> {
    const sentMs = performance.now();
    const code = (await this.send()) ?? (performance.now() - sentMs > timeoutMs ? 'NO_RESPONSE' : undefined);
    if (code === undefined) this.served++;
    else this.failures[code] = (this.failures[code] ?? 0) + 1;
    return code === undefined ? 1 : 0;
  }

  /** The failures since the last call, by code. */
  takeFailures(): Readonly<Record<string, number>> {
    const { failures } = this;
    this.failures = {};
    return failures;
  }

  /** Returns the requests served a second. */
  async runClosedLoop(seconds: number): Promise<number> {
    const [perSecond] = await runClosedLoop(seconds, closedLoopInFlight, () => this.sendOne());
    return perSecond;
  }

  /** Sends at this rate whatever the responses. Returns the requests served a second. */
  async offer(perSecond: number, seconds: number): Promise<number> {
    const [startMs, servedBefore] = [performance.now(), this.served];
    for (let sent = 0, ms = 0; ms < 1000 * seconds; ms = performance.now() - startMs) {
      for (; sent < (perSecond * ms) / 1000; sent++) void this.sendOne();
      await sleep(2);
    }
    return (1000 * (this.served - servedBefore)) / (performance.now() - startMs);
  }
}
