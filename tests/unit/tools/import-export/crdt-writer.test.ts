/** Goal: an import writes a set or a map in one operation. */
import test from '#ava';
import { type MemberExpiries, RingraftError } from '../../../../src/base/index.js';
import type { BatchOperation, BatchResult, Settled } from '../../../../src/protocol/calls/index.js';
import { type CrdtKind, CrdtWriter } from '../../../../src/tools/import-export/crdt-writer.js';
import { isFormula } from '../../../../src/tools/import-export/formulas.js';
import { expiriesIn, expiriesText } from '../../../../src/tools/import-export/member-expiries.js';

function storing(kind: CrdtKind) {
  const sent: BatchOperation[] = [];
  const outcomeOf = ({ op }: BatchOperation): Settled<BatchResult> => ({ ok: true, result: { op } as BatchResult });
  const batch = async (_: string, operations: readonly BatchOperation[]) => {
    sent.push(...operations);
    return operations.map(outcomeOf);
  };
  const merged = new CrdtWriter({ get: async () => undefined, batch }, 'bucket', kind, 1000);
  const store = (value: unknown) =>
    merged.store({ key: Buffer.from('k'), value: Buffer.from(JSON.stringify(value)), options: { ttlMs: 5 } });
  return { sent, store, merged };
}

const map = { name: 'Anna', visits: 2, tags: ['a', 'b'], open: true, none: [] };

test('a set of 10,000 members is one operation, and so is a map', async (t) => {
  const sets = storing('set');
  t.true((await sets.store(Array.from({ length: 10_000 }, (_, at) => `u${at}`))).ok);
  t.like(sets.sent, {
    length: 1,
    0: { op: 'edit', options: { ttlMs: 5 }, changes: { 0: { members: { length: 10_000 } } } },
  });
  const maps = storing('map');
  await maps.store(map);
  t.is(maps.sent.length, 1);
  t.like(maps.sent[0], {
    changes: [
      { op: 'put', field: 'name', value: Buffer.from('Anna') },
      { op: 'incr', field: 'visits', by: 2 },
      { op: 'add', field: 'tags', members: [Buffer.from('a'), Buffer.from('b')] },
      { op: 'enable', field: 'open' },
    ],
  });
});

test('an edit whose outcome is unknown is sent once more, unless it increments', async (t) => {
  const lost = new RingraftError('TIMEOUT', 'no response', { happened: 'unknown' });
  const refused = new RingraftError('BUSY', 'too many requests');
  const storeAfter = async (value: unknown, errors: RingraftError[]) => {
    let attempts = 0;
    const batch = async (): Promise<Settled<BatchResult>[]> => {
      const error = errors[attempts++];
      return [error === undefined ? { ok: true, result: { op: 'edit' } as BatchResult } : { ok: false, error }];
    };
    const merged = new CrdtWriter({ get: async () => undefined, batch }, 'bucket', 'map', 1000);
    const outcome = await merged.store({
      key: Buffer.from('k'),
      value: Buffer.from(JSON.stringify(value)),
      options: {},
    });
    return [attempts, outcome.ok ? 'ok' : outcome.error];
  };
  const { visits: _, ...withoutCounter } = map;
  t.deepEqual(await storeAfter(withoutCounter, [lost]), [2, 'ok']);
  t.deepEqual(await storeAfter(withoutCounter, [lost, refused]), [2, lost]);
  t.deepEqual(await storeAfter(withoutCounter, [refused]), [1, refused]);
  t.deepEqual(await storeAfter(map, [lost]), [1, lost]);
});

const timed = (value: unknown, times: MemberExpiries) => ({
  key: Buffer.from('k'),
  value: Buffer.from(JSON.stringify(value)),
  options: {},
  expiries: { times, nowMs: 1000 },
});

test('10,000 members with as many expiry times are one operation, without the expired ones', async (t) => {
  const { sent, merged } = storing('set');
  const times = Array.from({ length: 10_000 }, (_, at) => at);
  t.true((await merged.store(timed(times.map(String), times))).ok);
  t.like(sent, { length: 1, 0: { changes: { length: 8999, 0: { members: [Buffer.from('1001')], ttlMs: 1 } } } });
});

test('a single field is a plain write with its TTL', async (t) => {
  const { sent, merged } = storing('map');
  await merged.store(timed({ name: 'Anna' }, { name: 1500 }));
  t.deepEqual(
    sent.map(({ op, options }) => [op, options]),
    [['put', { field: 'name', ttlMs: 500 }]],
  );
});

test('a key expires with its last member or field, and times that do not match the value are refused', (t) => {
  const lastOf = (value: unknown, times: unknown) =>
    expiriesIn(times, Buffer.from(JSON.stringify(value)), 3).expiresAtMs;
  t.is(lastOf(['a', 'b'], [7, 5]), 7);
  t.is(lastOf(['a', 'b'], [7, null]), undefined);
  t.is(lastOf({ name: 'x', tags: ['a', 'b'] }, { name: 4, tags: [9, 5] }), 9);
  t.is(lastOf({ constructor: 'x', name: 'y' }, { name: 4 }), undefined);
  for (const times of [undefined, [7], [7, '5'], [7, -1], [7, [5]], { name: 4 }]) {
    t.throws(() => lastOf(['a', 'b'], times), { message: /^line 3: expiresAtMs must be/ });
  }
  for (const times of [[7], { other: 4 }, { name: [4] }]) t.throws(() => lastOf({ name: 'x' }, times));
});

test('the times of a map are no formula in a spreadsheet', (t) => {
  const times = { 'a,=1': 5, 'b;@c': [6, null] };
  t.false(isFormula(expiriesText(times)));
  t.deepEqual(JSON.parse(expiriesText(times)), times);
});
