/** Goal: a chunk of a backup fits into a message. Method: a server over a stub that returns one long record. */
import test from '#ava';
import { BackupServer } from '../../../../../src/node/multiraft/backups/backup-server.js';
import { type BackupRequest, encodeCheckpointChunk } from '../../../../../src/protocol/wire/index.js';
import { fakeHostContext } from '../../../../support/fakes/contexts.js';

test('the key from which a backup continues counts towards the size of a chunk', async (t) => {
  const maxPayloadBytes = 32_768;
  const piece = { records: 1, next: Buffer.alloc(10_000, 'k').toString('base64'), lines: `${'v'.repeat(22_000)}\n` };
  const server = new BackupServer({
    ...fakeHostContext({
      bus: { maxPayloadBytes },
      store: { checkpoints: { setRate: () => {}, read: async () => piece as never } },
      localMap: { current: { settings: {} } },
    }),
    leaderless: () => undefined,
  });
  const response = await server.respond({ op: 'copyPart', cut: 'c', shardId: 1, part: 'keys' } as BackupRequest);
  if (!('lines' in response)) return t.fail('no chunk');
  const { length } = encodeCheckpointChunk(response.piece, response.lines);
  t.true(length <= maxPayloadBytes, `${length} bytes`);
  t.is(response.piece.next, piece.next);
});
