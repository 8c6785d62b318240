/** Lists a running node's sessions. No metric counts them, so they are read from a copy of its engine. */
import { cp, rm } from 'node:fs/promises';
import { basename } from 'node:path';
import type { ShardId } from '../../../../src/base/index.js';
import { engineTypeOfDirectory } from '../../../../src/storage/engine/index.js';
import { readAllOrThrow } from '../../../../src/storage/state-machine/records/isolated-reads.js';
import { SystemKind, systemKey, systemRange } from '../../../../src/storage/state-machine/records/keys.js';
import { readRange } from '../../../../src/storage/state-machine/records/ranges.js';
import { replayOutcomes } from '../../../../src/storage/state-machine/sessions/outcome-record.js';
import { SessionTable } from '../../../../src/storage/state-machine/sessions/sessions.js';
import { withEngine } from '../../../support/storage/engine-calls.js';

/** Returns a name for each session of each shard. Rejects if a compaction removes a file during the copy. */
export async function readStoredSessions(
  enginePath: string,
  copyPath: string,
  shardIds: readonly ShardId[],
): Promise<ReadonlySet<string>> {
  try {
    await cp(enginePath, copyPath, { recursive: true, filter: (path) => basename(path) !== 'values' });
    return await withEngine((await engineTypeOfDirectory(copyPath)) ?? 'rocksdb', copyPath, async (engine) => {
      const names = new Set<string>();
      for (const shardId of shardIds) {
        const table = new SessionTable();
        const [stored] = await readAllOrThrow(engine, [systemKey(shardId, SystemKind.SessionTable)]);
        if (stored !== undefined) table.decode(stored.subarray(6));
        const storedIndex = stored?.readUIntBE(0, 6) ?? 0;
        for (const [key, record] of await readRange(engine, systemRange(shardId, SystemKind.Outcomes)))
          if (key.readUIntBE(4, 6) > storedIndex) replayOutcomes(table, record, true);
        for (const list of [table['direct'], table['applications']])
          for (const clientId of list.sessions.keys()) names.add(`${shardId} ${clientId}`);
      }
      return names;
    });
  } finally {
    await rm(copyPath, { recursive: true, force: true });
  }
}
