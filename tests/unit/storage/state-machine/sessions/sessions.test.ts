import test from '#ava';
import { applicationSequenceBase, maxSessionValueBytes } from '../../../../../src/protocol/wire/index.js';
import type { Outcome } from '../../../../../src/storage/state-machine/sessions/outcome.js';
import { OutcomeRecord, replayOutcomes } from '../../../../../src/storage/state-machine/sessions/outcome-record.js';
import { SessionTable, sessionExpiredOutcome } from '../../../../../src/storage/state-machine/sessions/sessions.js';
import { fc } from '../../../../support/fast-check.js';

const limits = { maxSessions: 3, maxOutcomes: 4, idleMs: 100 };
/** Every second outcome carries a number. */
const outcome = (revision: number): Outcome => ({
  code: 0,
  revision,
  found: true,
  ...(revision % 2 === 0 ? { number: -revision } : {}),
});

/** Updates a session as applying an entry does. */
function touch(table: SessionTable, client: string, ackedBelow: number, nowMs: number): void {
  table.touch(client, ackedBelow, nowMs);
  table.evictSessions(nowMs);
}

const recall = (table: SessionTable, client: string, sequence: number): Outcome | undefined =>
  table.find(client)?.recall(sequence);

function remember(table: SessionTable, client: string, sequence: number, what: Outcome): void {
  const session = table.find(client);
  if (session !== undefined) table.remember(session, sequence, what);
}

test('outcomes are recalled until acknowledged, and duplicates are refused from then on', (t) => {
  const table = new SessionTable(limits);
  touch(table, 'client-1', 0, 1);
  t.is(recall(table, 'client-1', 1), undefined);
  remember(table, 'client-1', 1, outcome(5));
  remember(table, 'client-1', 2, outcome(6));
  t.deepEqual(recall(table, 'client-1', 1), outcome(5));
  touch(table, 'client-1', 2, 2);
  t.deepEqual(recall(table, 'client-1', 1), sessionExpiredOutcome);
  t.deepEqual(recall(table, 'client-1', 2), outcome(6));
  touch(table, 'client-1', 1, 3);
  t.deepEqual(recall(table, 'client-1', 1), sessionExpiredOutcome, 'ackedBelow never falls');
});

test('too many answers: the lowest goes and its repetition is refused', (t) => {
  const table = new SessionTable(limits);
  touch(table, 'client-1', 0, 1);
  for (const sequence of [5, 3, 4, 6, 7]) remember(table, 'client-1', sequence, outcome(sequence));
  t.deepEqual(recall(table, 'client-1', 3), sessionExpiredOutcome);
  for (const sequence of [4, 5, 6, 7]) t.deepEqual(recall(table, 'client-1', sequence), outcome(sequence));
});

test('the least recently used session is evicted first, and idle ones expire by log time', (t) => {
  const table = new SessionTable(limits);
  for (const [at, client] of ['client-1', 'client-2', 'client-3'].entries()) {
    touch(table, client, 0, at);
    remember(table, client, 1, outcome(at + 1));
  }
  touch(table, 'client-1', 0, 50);
  touch(table, 'client-4', 0, 50);
  t.is(table.size, 3);
  t.is(recall(table, 'client-2', 1), undefined);
  t.deepEqual(recall(table, 'client-1', 1), outcome(1));
  touch(table, 'client-5', 0, 151);
  t.is(table.size, 1);
});

const step = fc.record({
  client: fc.constantFrom('client-1', 'client-2', 'client-3', 'client-4', '\xff\x00bytes!'),
  ackedBelow: fc.nat(6),
  ahead: fc.nat(60),
  sequences: fc.uniqueArray(fc.integer({ min: 1, max: 9 }), { maxLength: 5 }),
});

test('a table that is decoded, or replayed from records of any size, behaves exactly like the original', async (t) => {
  const property = fc.property(
    fc.array(step, { maxLength: 30 }),
    fc.nat(30),
    fc.uniqueArray(fc.nat(30)),
    (steps, splitAt, takenAt) => {
      const first = new SessionTable(limits);
      let copy = new SessionTable(limits);
      const record = new OutcomeRecord();
      let timeMs = 0;
      const replay = (): void => {
        const taken = record.take();
        if (taken !== undefined) replayOutcomes(copy, taken.bytes, false);
        t.is(record.take(), undefined);
        t.deepEqual(copy.encode(), first.encode());
      };
      for (const [at, { client, ackedBelow, ahead, sequences }] of steps.entries()) {
        if (at === splitAt) {
          replay();
          const encoded = copy.encode();
          copy = new SessionTable(limits);
          copy.decode(encoded);
          t.deepEqual(copy.encode(), encoded);
        }
        timeMs += ahead;
        touch(first, client, ackedBelow, timeMs);
        record.beginEntry(timeMs, [{ clientId: client, ackedBelow }], sequences.length);
        for (const sequence of sequences) {
          if (recall(first, client, sequence) !== undefined) continue;
          const response = outcome(at * 10 + sequence);
          remember(first, client, sequence, response);
          record.add(0, sequence, response);
        }
        record.finishEntry(at + 1);
        if (takenAt.includes(at)) replay();
      }
      replay();
    },
  );
  await fc.assert(property, { numRuns: 150 });
});

/** The reference model: a map keyed by sequence, in arrival order. */
class PlainSession {
  ackedBelow = 0;
  readonly outcomes = new Map<number, Outcome>();

  acknowledge(below: number): void {
    this.ackedBelow = Math.max(this.ackedBelow, below);
    for (const sequence of [...this.outcomes.keys()]) if (sequence < this.ackedBelow) this.outcomes.delete(sequence);
  }

  recall(sequence: number): Outcome | undefined {
    return sequence < this.ackedBelow ? sessionExpiredOutcome : this.outcomes.get(sequence);
  }

  remember(sequence: number, what: Outcome): void {
    this.outcomes.set(sequence, what);
    while (this.outcomes.size > limits.maxOutcomes) {
      const min = Math.min(...this.outcomes.keys());
      this.outcomes.delete(min);
      this.ackedBelow = Math.max(this.ackedBelow, min + 1);
    }
  }
}

test('a session behaves like a map of all its sequences, whatever their order', async (t) => {
  const write = fc.record({ sequence: fc.integer({ min: 1, max: 14 }), ackedBelow: fc.nat(12) });
  const property = fc.property(fc.array(write, { maxLength: 40 }), (writes) => {
    const table = new SessionTable(limits);
    const plain = new PlainSession();
    for (const [at, { sequence, ackedBelow }] of writes.entries()) {
      touch(table, 'client-1', ackedBelow, 1);
      plain.acknowledge(ackedBelow);
      for (let asked = 0; asked <= 15; asked++) {
        t.deepEqual(recall(table, 'client-1', asked), plain.recall(asked));
      }
      if (plain.recall(sequence) !== undefined) continue;
      remember(table, 'client-1', sequence, outcome(at));
      plain.remember(sequence, outcome(at));
    }
  });
  await fc.assert(property, { numRuns: 150 });
});

test('the size of the values follows outcomes that are replaced, acknowledged, parked and decoded', (t) => {
  const table = new SessionTable({ maxSessions: 1, maxOutcomes: 3, idleMs: 100 });
  const read = (bytes: number): Outcome => ({ ...outcome(1), oldValue: Buffer.alloc(bytes) });
  touch(table, 'client-1', 1, 1);
  for (const [at, bytes] of [1, 10, 100, 1000].entries()) remember(table, 'client-1', at + 1, read(bytes));
  t.is(table.valueBytes, 1110);
  remember(table, 'client-1', 3, read(200));
  touch(table, 'client-1', 3, 2);
  t.is(table.valueBytes, 1200);
  table.decode(table.encode());
  t.is(table.valueBytes, 1200);
  const parked = table.find('client-1');
  touch(table, 'client-2', 1, 3);
  t.is(table.valueBytes, 0);
  table.touch('client-1', 4, 4, parked);
  t.is(table.valueBytes, 1000);
  table.evictSessions(200);
  t.is(table.valueBytes, 0);
});

test('applications’ sessions are evicted by their number and their outcomes, and never evict another kind', (t) => {
  for (const [maxSessions, keptCount] of [
    [3, 3],
    [100, 16],
  ] as const) {
    const table = new SessionTable({ ...limits, maxSessions });
    touch(table, 'the-node', 1, 0);
    const parked: string[] = [];
    const clients = Array.from({ length: 20 }, (_, index) => `app-${1000 + index}`);
    for (const client of clients) {
      table.touch(client, applicationSequenceBase + 1, 0);
      for (const sequence of [1, 2, 3, 4]) remember(table, client, applicationSequenceBase + sequence, outcome(1));
      table.decode(table.encode());
      table.evictSessions(0, ({ clientId }) => parked.push(clientId));
    }
    t.deepEqual(parked, clients.slice(0, -keptCount));
    t.truthy(table.find('the-node'));
  }
});

test('a replayed entry does not evict a session that it uses later', (t) => {
  const table = new SessionTable(limits);
  for (const client of ['client-1', 'client-2', 'client-3']) touch(table, client, 1, 0);
  remember(table, 'client-1', 1, outcome(1));
  const record = new OutcomeRecord();
  record.beginEntry(
    0,
    ['client-4', 'client-1'].map((clientId) => ({ clientId, ackedBelow: 1 })),
    0,
  );
  record.finishEntry(1);
  replayOutcomes(table, record.take()?.bytes as Buffer, true);
  t.deepEqual([recall(table, 'client-1', 1), table.size], [outcome(1), 3]);
});

test('applications that have left do not use up the space for the results of reads', (t) => {
  const table = new SessionTable();
  const read = { ...outcome(1), oldValue: Buffer.alloc(maxSessionValueBytes / 8) };
  for (let index = 0; index < 10; index++) {
    table.touch(`client-${index}`, applicationSequenceBase + 1, 0);
    remember(table, `client-${index}`, applicationSequenceBase + 1, read);
    table.evictSessions(0);
  }
  t.is(table.valueBytes, maxSessionValueBytes / 2);
});
