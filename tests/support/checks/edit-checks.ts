/** Shared checks of `edit` for every key client, against real nodes. Buckets and keys are as in `leaderless-checks.ts`. */
import assert from 'node:assert/strict';
import type { Change } from '../../../src/protocol/calls/index.js';
import type { LeaderlessCheck } from './leaderless-checks.js';

const binaryMember = Buffer.of(0xff, 0);

export const editChecks: Readonly<Record<string, LeaderlessCheck>> = {
  async 'an edit adds and removes 10,000 members'(client, root) {
    const key = `${root}followers`;
    const members = Array.from({ length: 10_000 }, (_, at) => `u${at}`);
    await client.edit('set', key, [{ op: 'add', members: [...members, binaryMember] }]);
    const { members: storedMembers, context } = await client.members('set', key);
    assert.equal(storedMembers.length, 10_001);
    const changes: Change[] = [
      { op: 'remove', members: members.slice(1) },
      { op: 'add', members: [''] },
    ];
    await client.edit('set', key, changes, { context });
    assert.deepEqual((await client.members('set', key)).members, [Buffer.alloc(0), Buffer.from('u0'), binaryMember]);
  },

  async 'an edit changes fields of all kinds together, also in a batch'(client, root) {
    const key = `${root}edited`;
    const readMap = async (): Promise<unknown> => JSON.parse(String((await client.get('map', key))?.value));
    await client.edit('map', key, [
      { op: 'put', field: 'name', value: 'Anna' },
      { op: 'put', field: 'photo', value: binaryMember },
      { op: 'incr', field: 'visits', by: -2 },
      { op: 'add', field: 'tags', members: ['a', 'b'] },
      { op: 'enable', field: 'open' },
    ]);
    const photo = { base64: '/wA=' };
    assert.deepEqual(await readMap(), { name: 'Anna', photo, visits: -2, tags: ['a', 'b'], open: true });
    const validChanges: Change[] = [
      { op: 'delete', field: 'name' },
      { op: 'incr', field: 'visits' },
      { op: 'remove', members: ['a'] },
      { op: 'disable', field: 'open' },
    ];
    const oversizedChanges: Change[] = [
      { op: 'delete', field: 'photo' },
      // Within the limit of a value, and above that of a leaderless key with a max_payload of up to 2 MiB.
      { op: 'put', field: 'large', value: Buffer.alloc(524_100) },
    ];
    const { context = '' } = await client.lookUp('map', key);
    const outcomes = await client.batch('map', [
      { op: 'edit', key, changes: validChanges, options: { field: 'tags', context } },
      { op: 'edit', key, changes: oversizedChanges },
    ]);
    assert.deepEqual(
      outcomes.map((outcome) => outcome.ok || Reflect.get(outcome.error, 'code')),
      [true, 'TOO_LARGE'],
    );
    assert.deepEqual(await readMap(), { photo, visits: -1, tags: ['b'] });
  },

  async 'a change has a TTL of its own, and a field is removed by del or delete'(client, root) {
    const key = `${root}timed`;
    const fields = ['a', 'b', 'c', 'd'].map((field): Change => ({ op: 'put', field, value: '1' }));
    const { context = '' } = await client.edit('map', key, fields);
    const changes: Change[] = [
      { op: 'del', field: 'a' },
      { op: 'delete', field: 'b' },
      { op: 'put', field: 'c', value: '2', ttlMs: 3_600_000 },
      { op: 'put', field: 'd', value: '2' },
    ];
    await client.edit('map', key, changes, { ttlMs: 7_200_000, context });
    assert.equal(String((await client.get('map', key))?.value), '{"c":"2","d":"2"}');
    const [c, d] = await Promise.all(['c', 'd'].map((field) => client.get('map', key, { field })));
    assert.equal(Number(d?.expiresAtMs) - Number(c?.expiresAtMs), 3_600_000);
  },

  async 'a wrong edit is refused with the reason'(client, root) {
    const invalidEdits: readonly (readonly [string, unknown, RegExp])[] = [
      ['set', [{ op: 'add', member: 'x' }], /member/],
      ['set', [{ op: 'add', members: 'xy' }], /members must be an array/],
      ['set', [{ op: 'append' }], /unknown change append/],
      ['map', [{ op: 'put', value: 'v' }], /requires a field/],
      ['map', [{ op: 'enable', field: 'e', ttlMs: 2 ** 50 }], /at most ten years/],
      ['map', [{ op: 'del', field: 'e', ttlMs: 5 }], /ttlMs/],
      ['counter', [{ op: 'incr' }], /use incr/],
      ['default', [], /leaderless/],
    ];
    for (const [bucket, changes, message] of invalidEdits) {
      await assert.rejects(client.edit(bucket, `${root}k`, changes as Change[]), { code: 'BAD_REQUEST', message });
    }
  },
};
