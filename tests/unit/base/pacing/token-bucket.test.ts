/**
 * Goal: snapshot traffic stays within the rate limit over any interval, and a new rate applies at once. Method:
 * consumers run on a virtual clock; every grant is recorded with its time.
 */
import test from '#ava';
import { TokenBucket } from '../../../../src/base/pacing/token-bucket.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const chunk = 256 * 1024;
const rate = 4 * 1024 * 1024;
/** The burst that an idle bucket allows: 50 ms of its rate. */
const burst = 0.05 * rate;

type Portion = { readonly atMs: number; readonly bytes: number; readonly taker: number };

class Takers {
  readonly taken: Portion[] = [];
  private running = true;

  constructor(
    private readonly clock: VirtualClock,
    readonly bucket: TokenBucket,
  ) {}

  start(count: number, bytes: number): void {
    for (let taker = 0; taker < count; taker++) void this.run(taker, bytes);
  }

  private async run(taker: number, bytes: number): Promise<void> {
    while (this.running) {
      await this.bucket.acquire(bytes);
      if (this.running) this.taken.push({ atMs: this.clock.nowMs(), bytes, taker });
    }
  }

  stop(): void {
    this.running = false;
    this.bucket.close();
  }

  bytesBetween(fromMs: number, toMs: number): number {
    return this.taken.filter(({ atMs }) => atMs >= fromMs && atMs < toMs).reduce((sum, { bytes }) => sum + bytes, 0);
  }
}

function takersAt(bytesPerSecond: number): { clock: VirtualClock; takers: Takers } {
  const clock = new VirtualClock();
  return { clock, takers: new Takers(clock, new TokenBucket(clock, bytesPerSecond)) };
}

test('four consumers share the rate, over any interval', async (t) => {
  const { clock, takers } = takersAt(rate);
  takers.start(4, chunk);
  await clock.advance(10_000);
  takers.stop();
  for (const lengthMs of [100, 1000, 5000]) {
    for (let fromMs = 0; fromMs + lengthMs <= 10_000; fromMs += 50) {
      const bytes = takers.bytesBetween(fromMs, fromMs + lengthMs);
      const due = (lengthMs / 1000) * rate;
      t.true(bytes <= due + burst + chunk, `${bytes} bytes in ${lengthMs} ms from ${fromMs} ms on`);
      t.true(bytes >= 0.95 * due - chunk, `${bytes} bytes in ${lengthMs} ms from ${fromMs} ms on`);
    }
  }
  const shares = [0, 1, 2, 3].map((taker) => takers.taken.filter((one) => one.taker === taker).length);
  t.true(Math.max(...shares) - Math.min(...shares) <= 1, `in turn: ${shares}`);
});

test('a request for more than one second of tokens is granted, and paid for afterwards', async (t) => {
  const { clock, takers } = takersAt(chunk / 4);
  takers.start(2, chunk);
  await clock.advance(40_000);
  takers.stop();
  t.is(takers.taken[0]?.atMs, 0);
  const bytes = takers.bytesBetween(1, 40_000);
  t.true(Math.abs(bytes - 10 * chunk) <= chunk, `${bytes / chunk} portions in 40 s, 10 are due`);
});

test('a new rate applies at once, also to waiting consumers', async (t) => {
  const { clock, takers } = takersAt(chunk / 60);
  takers.start(1, chunk);
  await clock.advance(1000);
  t.is(takers.taken.length, 1, 'the next one would have to wait for a minute');
  takers.bucket.setRate(rate);
  await clock.advance(1000);
  const fast = takers.bytesBetween(1000, 2000);
  t.true(Math.abs(fast - rate) <= burst + chunk, `${fast} bytes in the second after`);
  takers.bucket.setRate(chunk);
  await clock.advance(10_000);
  takers.stop();
  const slow = takers.bytesBetween(2000, 12_000);
  t.true(Math.abs(slow - 10 * chunk) <= 2 * chunk, `${slow / chunk} portions in the ten seconds after`);
});

test('tokens taken without waiting delay the next consumers', async (t) => {
  const { clock, takers } = takersAt(rate);
  takers.bucket.charge(rate);
  takers.start(1, chunk);
  await clock.advance(2000);
  takers.stop();
  t.is(takers.bytesBetween(0, 900), 0);
  t.true(takers.bytesBetween(900, 2000) >= 0.95 * rate);
});

test('no timer runs without waiters, and closing the bucket releases all waiters', async (t) => {
  const { clock, takers } = takersAt(rate);
  await takers.bucket.acquire(10);
  t.is(clock.pendingTimers, 0);
  await takers.bucket.acquire(10 * rate);
  const waiting = takers.bucket.acquire(1);
  t.is(clock.pendingTimers, 1);
  takers.bucket.close();
  await waiting;
  await takers.bucket.acquire(chunk);
  t.is(clock.pendingTimers, 0);
});
