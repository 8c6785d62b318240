/**
 * Goal: an entry names each client once, however its commands are interleaved. Method: random commands, compared with a
 * naive implementation.
 */
import test from '#ava';
import { AssertionError, emptyBytes } from '../../../../../src/base/index.js';
import { CommandBuilder } from '../../../../../src/node/multiraft/groups/command-builder.js';
import { decodeCommandBatch } from '../../../../../src/protocol/wire/index.js';
import { putOperation } from '../../../../support/builders/put-operation.js';
import { fc } from '../../../../support/fast-check.js';

const write = fc.record({
  client: fc.nat(4).map((at) => `client-${at}`),
  ackedBelow: fc.nat(50),
  sequence: fc.oneof(fc.constant(0), fc.integer({ min: 1, max: 100 })),
  isItsOwn: fc.boolean(),
});

test('each client has one session in an entry, with its highest ackedBelow; each command names its own session', async (t) => {
  const property = fc.property(fc.array(write, { minLength: 1, maxLength: 40 }), (writes) => {
    const builder = new CommandBuilder(1_000_000);
    const acked = new Map<string, number>();
    for (const { client, ackedBelow, sequence, isItsOwn } of writes) {
      const clientId = isItsOwn ? Buffer.from(client) : emptyBytes;
      const pending = {
        operation: putOperation({ sequence, clientId }),
        replyTo: 'inbox',
        receivedAt: 0,
        steps: undefined,
      };
      builder.add(pending, { clientId: client, ackedBelow }, 1000, 0);
      // A client id that the operation itself names comes without ackedBelow.
      if (sequence > 0) acked.set(client, Math.max(acked.get(client) ?? 0, isItsOwn ? 0 : ackedBelow));
    }
    const [entry, ...more] = builder.takeEntries();
    t.is(more.length, 0);
    const { sessions, commands } = decodeCommandBatch(entry?.data ?? Buffer.alloc(0));
    t.deepEqual(new Map(sessions.map(({ clientId, ackedBelow }) => [clientId, ackedBelow])), acked);
    t.is(sessions.length, acked.size);
    const named = commands.map(({ session }) => sessions[session - 1]?.clientId);
    t.deepEqual(
      named,
      writes.map(({ client, sequence }) => (sequence > 0 ? client : undefined)),
    );
  });
  await fc.assert(property, { numRuns: 200 });
});

test("an entry is cut before a key's batch, and a batch is cut only if it alone exceeds an entry", (t) => {
  const builder = new CommandBuilder(3500);
  const add = (callSequence: number, predecessor: number): boolean => {
    const operation = putOperation({ callSequence, predecessor, value: Buffer.alloc(1000), ttlMs: 50 });
    const session = { clientId: `client-${callSequence}`, ackedBelow: 1 };
    return builder.add({ operation, replyTo: 'inbox', receivedAt: 0, steps: undefined }, session, callSequence, 0);
  };
  t.deepEqual(
    [add(1, 0), add(2, 0), add(3, 2), add(4, 3), add(5, 4), add(6, 5)],
    [true, true, true, true, false, false],
  );
  builder.restamp(100);
  const entries = builder
    .takeEntries()
    .map(({ batch: { commands, sessions }, operations }) =>
      commands.map(
        ({ session, expiresAtMs }, at) =>
          `${operations[at]?.operation.callSequence} ${sessions[session - 1]?.clientId} ${expiresAtMs}`,
      ),
    );
  t.deepEqual(entries, [['1 client-1 150'], ['2 client-2 150', '3 client-3 150', '4 client-4 150']]);
});

test("an entry that lacks an operation, or a command's predecessor, is never proposed", (t) => {
  for (const lostParts of [['operation'], ['operation', 'command']]) {
    const builder = new CommandBuilder(1_000_000);
    for (const callSequence of [1, 2]) {
      const operation = putOperation({ callSequence, predecessor: callSequence - 1 });
      builder.add(
        { operation, replyTo: 'inbox', receivedAt: 0, steps: undefined },
        { clientId: 'client-1', ackedBelow: 0 },
        1000,
        0,
      );
    }
    const [draft] = builder['drafts'];
    draft?.operations.shift();
    if (lostParts.includes('command')) draft?.batch.commands.shift();
    t.throws(() => builder.takeEntries(), { instanceOf: AssertionError });
  }
});
