/**
 * Goal: a client refuses its own excess with BUSY under lasting overload, and only then.
 * Method: `CallScheduler` alone on a virtual clock, in front of a transport that completes calls at a fixed rate.
 */
import test from '#ava';
import { RingraftError, systemRandom } from '../../../../../src/base/index.js';
import { CallScheduler } from '../../../../../src/client/core/scheduler/scheduler.js';
import { Call } from '../../../../../src/protocol/calls/call.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const stepMs = 50;

/** A call whose outcome is counted under its name. */
type SpecialCall = { readonly name: string; readonly timeoutMs?: number };

function startClient({ maxInFlight = 64, timeoutMs = 5000 } = {}) {
  const clock = new VirtualClock();
  const outcomes: Record<string, number> = {};
  const count = (outcome: string): void => {
    outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
  };
  class ModelCall extends Call {
    readonly bytes = 1;
    constructor(
      readonly access: Call['access'],
      private readonly special?: SpecialCall,
    ) {
      super(special?.timeoutMs ?? timeoutMs);
    }
    override get isUrgent(): boolean {
      return this.special?.name === 'urgent';
    }
    private count(outcome: string): void {
      count(this.special === undefined ? outcome : `${this.special.name}: ${outcome}`);
    }
    protected reject(error: Error): void {
      this.count(error instanceof RingraftError ? `${error.code} ${error.happened}` : error.message);
    }
    complete(): void {
      this.count(clock.nowMs() <= this.deadlineMs ? 'ok' : 'late');
      this.settle(undefined);
    }
  }
  const reports = { count: 0 };
  const inFlight: ModelCall[] = [];
  const scheduler = new CallScheduler({
    clock,
    random: systemRandom,
    writer: 1,
    gathersCalls: true,
    maxInFlight,
    maxBulkInFlight: 1,
    flush: async () => {},
    isConnected: () => true,
    onOverload: () => void reports.count++,
    dispatch: (call) => void inFlight.push(call as ModelCall),
  });
  const send = (calls: number, hasKeys = false): void => {
    for (let index = 0; index < calls; index++)
      scheduler.submit(new ModelCall(hasKeys ? { bucket: 'b', key: Buffer.from(`${index}`), isWrite: true } : []));
  };
  const run = async (seconds: number, sentPerSecond: number, completedPerSecond = 1000): Promise<void> => {
    for (let ms = 0; ms < 1000 * seconds; ms += stepMs) {
      send((sentPerSecond * stepMs) / 1000);
      await clock.advance(stepMs);
      for (const call of inFlight.splice(0, (completedPerSecond * stepMs) / 1000)) call.complete();
    }
  };
  const sendSpecial = (special: SpecialCall): void => scheduler.submit(new ModelCall([], special));
  return { outcomes, reports, send, sendSpecial, run };
}

test('beyond the capacity, the excess fails with BUSY and no call times out', async (t) => {
  for (const perSecond of [1200, 2000]) {
    const { outcomes, run } = startClient();
    await run(30, perSecond);
    await run(5, 0);
    t.deepEqual(Object.keys(outcomes).sort(), ['BUSY no', 'ok']);
    t.true((outcomes.ok as number) >= 30_000);
  }
});

test('the cluster is blamed for refusals unless a small limit of the program causes them', async (t) => {
  for (const [maxInFlight, isBlamed] of [
    [8, false],
    [256, true],
    [8192, true],
  ] as const) {
    const { outcomes, reports, run } = startClient({ maxInFlight });
    await run(20, 2000);
    t.deepEqual([(outcomes['BUSY no'] as number) > 0, reports.count > 0], [true, isBlamed]);
  }
});

test('overload refuses neither an urgent call nor one with a much longer timeout', async (t) => {
  const { outcomes, sendSpecial, run } = startClient();
  await run(10, 2000);
  await run(0.2, 2000, 0);
  for (const special of [{ name: 'usual' }, { name: 'urgent' }, { name: 'patient', timeoutMs: 60_000 }])
    sendSpecial(special);
  await run(5, 2000);
  t.like(outcomes, { 'usual: BUSY no': 1, 'urgent: ok': 1, 'patient: ok': 1 });
});

test('calls that have waited behind their keys during an election are served', async (t) => {
  const { outcomes, send, run } = startClient();
  send(50, true);
  send(50, true);
  await run(2.5, 0, 0);
  await run(1, 0);
  t.deepEqual(outcomes, { ok: 100 });
});

test('calls that wait for most of their timeout are served while their queue does not grow', async (t) => {
  const { outcomes, send, run } = startClient();
  send(4000);
  await run(20, 1000);
  await run(5, 0);
  t.deepEqual(outcomes, { ok: 24_000 });
});

test('calls outlast an outage that is shorter than their timeout', async (t) => {
  const { outcomes, run } = startClient();
  await run(1, 500);
  await run(3.5, 500, 0);
  await run(5, 500);
  await run(1, 0);
  t.deepEqual(outcomes, { ok: 4750 });
});

test('calls with a short timeout outlast a short stall', async (t) => {
  const { outcomes, run } = startClient({ maxInFlight: 8, timeoutMs: 1000 });
  await run(1, 100);
  await run(0.7, 400, 0);
  await run(2, 0, 20_000);
  t.is(outcomes['BUSY no'], undefined);
});

test('a client without a limit on its calls in flight keeps sending', async (t) => {
  const { outcomes, run } = startClient({ maxInFlight: Number.POSITIVE_INFINITY });
  await run(2, 500);
  t.deepEqual(outcomes, { ok: 1000 });
});
