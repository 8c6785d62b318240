/** Goal: a chunk of a backup fits into a message. Method: a server over a stub that returns one long record. */
import test from '#ava';
import { BackupServer, type BackupServerParts } from '../../../../src/node/multiraft/backups/backup-server.js';
import { type BackupRequest, encodeCopyPiece } from '../../../../src/protocol/wire/index.js';

test('the key from which a backup continues counts towards the size of a chunk', async (t) => {
  const maxPayloadBytes = 32_768;
  const piece = { records: 1, next: Buffer.alloc(10_000, 'k').toString('base64'), lines: `${'v'.repeat(22_000)}\n` };
  const server = new BackupServer({
    bus: { maxPayloadBytes },
    store: { copies: { setRate: () => {}, read: async () => piece } },
    maps: { current: { settings: {} } },
  } as unknown as BackupServerParts);
  const answer = await server.answer({ op: 'copyPart', cut: 'c', shardId: 1, part: 'keys' } as BackupRequest);
  if (!('lines' in answer)) return t.fail('no chunk');
  const { length } = encodeCopyPiece(answer.piece, answer.lines);
  t.true(length <= maxPayloadBytes, `${length} bytes`);
  t.is(answer.piece.next, piece.next);
});
