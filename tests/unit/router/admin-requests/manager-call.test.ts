/**
 * Goal: the client never reports that an admin command had no effect when an earlier attempt may have executed it.
 * Method: a fake manager refuses every request, and its first responses can be lost.
 */
import test from '#ava';
import { type ManagerRequest, managerSubject } from '../../../../src/protocol/wire/index.js';
import { rejectionOf, startFixture } from '../../../support/fakes/client-fixture.js';

async function refusalOf(request: ManagerRequest, lostResponses: number): Promise<unknown> {
  const { clock, bus, client } = await startFixture();
  const refusal = Buffer.from(JSON.stringify({ error: { code: 'CONFLICT', message: 'it exists', happened: 'no' } }));
  let requests = 0;
  bus.subscribe('client', managerSubject('test'), ({ replyTo }) => {
    if (++requests > lostResponses && replyTo !== undefined) bus.publish('client', replyTo, refusal);
  });
  return rejectionOf(clock, client.admin.manage(request, 10_000));
}

const order = { op: 'createBucket', name: 'orders' } as const;

test('the refusal of a first attempt is definite', async (t) => {
  t.like(await refusalOf(order, 0), { code: 'CONFLICT', happened: 'no' });
});

test('an admin command that is refused after a lost response may have happened', async (t) => {
  t.like(await refusalOf(order, 1), { code: 'CONFLICT', message: 'it exists', happened: 'unknown' });
});

test('a query has no effect, however often it was sent', async (t) => {
  t.like(await refusalOf({ op: 'view' }, 1), { code: 'CONFLICT', happened: 'no' });
});

/** Simulates a manager that takes `delayMs` for each attempt of a command. */
async function withSlowManager(delayMs: number, isPresent: boolean) {
  const fixture = await startFixture();
  const { clock, bus } = fixture;
  let exists = isPresent;
  bus.subscribe('client', managerSubject('test'), ({ replyTo = '' }) => {
    const reply = (response: object): void => bus.publish('client', replyTo, Buffer.from(JSON.stringify(response)));
    const refuse = (code: string, message: string): void => reply({ error: { code, message, happened: 'no' } });
    clock.after(delayMs, () => {
      if (exists) refuse('CONFLICT', 'it exists');
      else reply({ done: true, epoch: 7 });
      exists = true;
    });
  });
  return fixture;
}

test('the late response of a slow manager counts', async (t) => {
  const { clock, client } = await withSlowManager(5000, false);
  t.deepEqual(await clock.until(client.admin.manage(order, 20_000)), { done: true, epoch: 7 });
});

test('an admin command is definitely refused once a slow manager has refused every attempt', async (t) => {
  const { clock, client } = await withSlowManager(2500, true);
  t.like(await rejectionOf(clock, client.admin.manage(order, 20_000)), { code: 'CONFLICT', happened: 'no' });
});

test('an admin command in flight when its client is closed may have happened', async (t) => {
  const { clock, client } = await withSlowManager(1000, false);
  const refusal = rejectionOf(clock, client.admin.manage(order, 20_000));
  clock.after(500, () => void client.close());
  t.like(await refusal, { code: 'CLOSED', happened: 'unknown' });
});
