/** Staging files for received snapshots, kept apart from all data in use. */
import { mkdir, open, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { fsyncFileHandle, type ShardId, syncDirectory } from '../../../base/index.js';

export type StagedSnapshot = { readonly path: string };

type StagingFile = {
  append(bytes: Buffer): Promise<void>;
  /** Makes the file durable, including its directory entry. */
  finish(): Promise<StagedSnapshot>;
  abandon(): Promise<void>;
};

export type SnapshotFiles = {
  /** A new, empty staging file for this shard. */
  create(shardId: ShardId): Promise<StagingFile>;
  /** Streams the bytes of a staged snapshot. Undefined if the file does not exist. */
  read(path: string): Promise<AsyncIterable<Buffer> | undefined>;
  remove(path: string): Promise<void>;
};

const readChunkBytes = 256 * 1024;
/** A single sync of a whole snapshot could take so long that the sender sees no progress and gives up. */
const maxUnsyncedBytes = 32 * 1024 * 1024;

/** Stages snapshots as real files in one directory. */
export function nodeSnapshotFiles(directory: string): SnapshotFiles {
  let fileCounter = 0;
  return {
    async create(shardId) {
      await mkdir(directory, { recursive: true });
      const existingNames = new Set(await readdir(directory));
      let name: string;
      do name = `shard-${shardId}-${++fileCounter}.snapshot`;
      while (existingNames.has(name));
      const path = join(directory, name);
      const handle = await open(path, 'wx');
      let unsyncedBytes = 0;
      return {
        append: async (bytes) => {
          await handle.appendFile(bytes);
          unsyncedBytes += bytes.length;
          if (unsyncedBytes < maxUnsyncedBytes) return;
          unsyncedBytes = 0;
          await fsyncFileHandle(handle);
        },
        finish: async () => {
          await fsyncFileHandle(handle);
          await handle.close();
          await syncDirectory(directory);
          return { path };
        },
        abandon: async () => {
          await handle.close();
          await rm(path, { force: true });
        },
      };
    },
    async read(path) {
      const handle = await open(path, 'r').catch((error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT') return undefined;
        throw error;
      });
      return handle === undefined ? undefined : handle.createReadStream({ highWaterMark: readChunkBytes });
    },
    remove: (path) => rm(path, { force: true }),
  };
}
