/** The episode in which calls of several steps run out of time. No copy of a write may be sent after its call's deadline. */
import { isRingraftError } from '../../../src/base/index.js';
import { Violation } from '../checkers/raft-checks.js';
import { openGate } from './client-process.js';
import type { CallsStage } from './stage.js';
import type { StoreProgram } from './store-program.js';

/** A step's timeout is rounded to milliseconds. */
const roundingMs = 1;
const maxLateMs = 300;

export async function slowSteps({ context, bus }: CallsStage, sdk: StoreProgram): Promise<void> {
  const { world, ledger } = context;
  const bucket = sdk.bucket('sharded');
  const deadlinesByValue = new Map<string, number>();
  const { onPublish } = bus;
  bus.onPublish = (subject, payload) => {
    onPublish(subject, payload);
    for (const [value, deadlineMs] of deadlinesByValue) {
      if (payload.includes(value) && world.nowMs > deadlineMs + roundingMs)
        world.fail(new Violation('deadline', `${value} was sent ${world.nowMs - deadlineMs} ms after its deadline`));
    }
  };
  bus.responseGate = (_, forward) => world.schedule(world.between(0, 200), forward);
  const call = async (): Promise<void> => {
    const key = `web.slow.${world.between(0, 5)}`;
    const value = `(slow ${ledger.nextSerial()})`;
    const options = {
      timeout: world.between(50, 600),
      requestId: world.chance(0.5) ? `id-${ledger.nextSerial()}` : undefined,
    };
    const deadlineMs = world.nowMs + options.timeout;
    deadlinesByValue.set(value, deadlineMs);
    const compute = () => world.sleep(world.pick([0, options.timeout, 1000]) * world.fraction()).then(() => value);
    const result: Promise<unknown> = world.chance(0.5)
      ? bucket.update(key, compute, { ...options, initial: '' })
      : sdk.store.transact(async (t) => t.put(bucket, key, await t.get(bucket, key).then(compute)), options);
    await result.catch(
      (error: unknown) => isRingraftError(error, 'CONFLICT') || context.assertExplained(value, error, options),
    );
    if (world.nowMs > deadlineMs + maxLateMs)
      throw new Violation('deadline', `the write of ${value} outlasted its timeout`);
  };
  await Promise.all(Array.from({ length: 16 }, call));
  await world.sleep(1000);
  bus.responseGate = openGate;
  bus.onPublish = onPublish;
}
