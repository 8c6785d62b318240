/** The two places where an arriving snapshot can go: a staging file, or the engine of an empty replica. */
import type { Pacer, ShardId } from '../../../base/index.js';
import type { SnapshotMetadata } from '../../../raft/index.js';
import {
  type ReceivedSnapshot,
  type SnapshotFiles,
  SnapshotParser,
  type SnapshotPreload,
} from '../../../storage/state-machine/index.js';

/** After a failure of `add` or `finish`, only `abandon` may be called. */
export type SnapshotSink = {
  add(bytes: Buffer, pacer: Pacer): Promise<void>;
  /** Throws unless the expected snapshot is complete and can be installed. */
  verify(expected: SnapshotMetadata): void;
  /** Prepares a verified snapshot for its installation. */
  finish(): Promise<ReceivedSnapshot>;
  abandon(): Promise<void>;
};

export async function fileSink(files: SnapshotFiles, shardId: ShardId): Promise<SnapshotSink> {
  const file = await files.create(shardId);
  const parser = new SnapshotParser();
  return {
    async add(bytes, pacer) {
      parser.add(bytes);
      await file.append(bytes);
      await pacer.pace();
    },
    verify: (expected) => parser.end(shardId, expected),
    finish: async () => (await file.finish()).path,
    abandon: () => file.abandon(),
  };
}

export const preloadSink = (preload: SnapshotPreload): SnapshotSink => ({
  add: (bytes, pacer) => preload.add(bytes, pacer),
  verify: (expected) => preload.verify(expected),
  finish: async () => preload,
  abandon: async () => preload.abort(),
});
