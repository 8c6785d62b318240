/**
 * Sends one seed's calls to a bucket of real JetStream and to a candidate, and reports the first difference.
 *
 * Calls are made one at a time, and all watches catch up before the next one. JetStream delivers only what the history
 * still holds when the consumer gets to it, so a watcher that lags sees different events from run to run.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { Kvm } from '@nats-io/kv';
import { seededRandom } from '../../../src/base/index.js';
import { ComparedBucket, type Watch } from './bucket.js';
import { type Call, CallSource, isWrite } from './calls.js';
import type { Server } from './servers.js';

/** Ends the wait for an event that never comes. It is no limit on speed. */
const maxWaitMs = 30_000;

export type Run = {
  readonly seed: number;
  readonly calls: number;
  /** By default the client creates a bucket named after the seed. */
  readonly bucket?: string;
};

const show = (value: unknown): string => JSON.stringify(value);

export const difference = (what: string, real: unknown, candidate: unknown): string =>
  `${what}\n  JetStream: ${show(real)}\n  candidate: ${show(candidate)}`;

const isError = (answer: unknown): boolean => typeof answer === 'object' && answer !== null && 'error' in answer;

async function hasCaughtUp(watch: Watch): Promise<boolean> {
  if (!watch.options.ignoreDeletes) return watch.events.length >= watch.due;
  // The client drops the deletes, so only the server knows whether it has sent them.
  const info = await watch.consumer.info().catch(() => undefined);
  return info !== undefined && info.delivered.consumer_seq >= watch.due;
}

/** Waits until both watches have all that is due, or until they differ. */
async function compareWatches(id: number, real: Watch, candidate: Watch): Promise<string | undefined> {
  const deadlineMs = performance.now() + maxWaitMs;
  for (;;) {
    const areCaughtUp = (await hasCaughtUp(real)) && (await hasCaughtUp(candidate));
    const common = Math.min(real.events.length, candidate.events.length);
    const at = real.events.slice(0, common).findIndex((event, index) => event !== candidate.events[index]);
    const report = (what: string, from: number) =>
      difference(`watch ${id} ${what}, from event ${from + 1}`, real.events.slice(from), candidate.events.slice(from));
    if (at >= 0) return report('differs', at);
    if (real.hasEnded || candidate.hasEnded) return report('has ended', common);
    if (candidate.events.length > candidate.due) return report('has too many events', common);
    if (areCaughtUp && real.events.length === candidate.events.length) return undefined;
    if (performance.now() > deadlineMs) return report(`never got all ${real.due} messages`, common);
    await sleep(1);
  }
}

class Comparison {
  readonly trace: string[] = [];

  constructor(
    private readonly source: CallSource,
    private readonly real: ComparedBucket,
    private readonly candidate: ComparedBucket,
  ) {}

  async step(call: Call): Promise<string | undefined> {
    const real = this.real;
    const candidate = this.candidate;
    const [expected, found] = await Promise.all([real.answer(call), candidate.answer(call)]);
    this.trace.push(`${this.trace.length + 1}. ${show(call)} -> ${show(expected).slice(0, 160)}`);
    if (!isDeepStrictEqual(expected, found))
      return `${difference(`the answers to ${show(call)} differ`, expected, found)} ${candidate.lastError}`;
    // Two equal timeouts, or a call that the client itself refuses, would otherwise count as agreement.
    if (isError(expected) && !(isWrite(call) && 'status' in (expected as object)))
      return `${show(call)} failed on both sides: ${real.lastError}`;
    if (isWrite(call) && !isError(expected)) {
      for (const each of [this.source, real, candidate]) each.noteWrite(call.key);
    }
    for (const [id, watch] of real.watches) {
      const found = await compareWatches(id, watch, candidate.watches.get(id) as Watch);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  async run(calls: number): Promise<string | undefined> {
    let found: string | undefined;
    for (let made = 0; made < calls && found === undefined; made++) found = await this.step(this.source.next());
    for (const call of this.source.last()) found ??= await this.step(call);
    return found;
  }
}

/** Returns nothing if all answers and events agree, and otherwise a report with the seed and all calls. */
export async function compareWithJetStream(real: Server, candidate: Server, run: Run): Promise<string | undefined> {
  const { seed, bucket = `seed-${seed}` } = run;
  const isBefore210 = real.isBefore210 || candidate.isBefore210;
  const source = new CallSource(seededRandom(seed), { isBefore210 });
  const name = `KV_${bucket}`;
  const open = async ({ manager }: Server) =>
    new ComparedBucket(await new Kvm(manager.jetstream()).create(bucket, { ...source.settings }), { manager, name });
  const buckets = await Promise.all([open(real), open(candidate)]);
  const comparison = new Comparison(source, ...buckets);
  const found = await comparison.run(run.calls);
  for (const each of buckets) each.stopWatches();
  await Promise.all([real, candidate].map(({ manager }) => manager.streams.delete(name)));
  if (found === undefined) return undefined;
  const heading = `TEST_SEED=${seed}, bucket ${show(source.settings)}`;
  return [heading, ...comparison.trace, `seed ${seed}, after call ${comparison.trace.length}: ${found}`].join('\n');
}
