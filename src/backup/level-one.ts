/**
 * Takes a backup without a majority, from scans at level one. It changes nothing in the cluster.
 *
 * Invariants:
 * 1. The manifest is marked, and has a format version that older releases refuse.
 * 2. The manifest has no `cut`, so no other backup builds on it.
 * 3. A shard without a running replica fails the backup.
 */
import { RingraftError } from '../base/index.js';
import { type ShownBucket, shownBucket } from '../management/index.js';
import type { ClusterMap } from '../wire/index.js';
import { type CreateParts, newId } from './create.js';
import { FileWriter } from './file-writer.js';
import { leaderlessStream } from './leaderless-keys.js';
import {
  type BackupFile,
  encodeJson,
  levelOneFormatVersion,
  listBackups,
  type Manifest,
  manifestOf,
} from './manifest.js';
import { keptSettings } from './settings.js';
import { removeBackup } from './unfinished.js';

export type LevelOneParts = Pick<CreateParts, 'client' | 'clock' | 'signal' | 'store' | 'cluster'> & {
  /** Called with the size of each piece, and may delay the next one. */
  readonly pace?: ((bytes: number) => Promise<unknown>) | undefined;
};

type Piece = { readonly lines: Buffer; readonly records: number };
type Findings = { revision: number; leasedLeftOut: number; readonly silentNodes: Set<string> };

const pieceLength = 256 * 1024;
const stallTimeoutMs = 30_000;

async function* ledPieces({ client }: LevelOneParts, bucket: ShownBucket, found: Findings): AsyncGenerator<Piece> {
  let text = '';
  let records = 0;
  for await (const item of client.scan(bucket.name, { consistency: 'one', withExpiry: true, stallTimeoutMs })) {
    const { key, value, revision, expiresAtMs, lease } = item;
    found.revision = Math.max(found.revision, revision);
    // A scan does not give the TTL of a lease, and the key must not become permanent.
    if (lease !== undefined) {
      found.leasedLeftOut++;
      continue;
    }
    const [keyB64, valueB64] = [key.toString('base64'), value.toString('base64')];
    text += `${JSON.stringify({ bucket: bucket.id, keyB64, valueB64, revision, expiresAtMs })}\n`;
    records++;
    if (text.length < pieceLength) continue;
    yield { lines: Buffer.from(text), records };
    text = '';
    records = 0;
  }
  yield { lines: Buffer.from(text), records };
}

async function* leaderlessPieces(
  parts: LevelOneParts,
  bucket: ShownBucket,
  found: Findings,
  nodes: readonly string[],
): AsyncGenerator<Piece> {
  const stream = leaderlessStream(parts, nodes, bucket, (silent) => {
    for (const node of silent) found.silentNodes.add(node);
  });
  let after: string | undefined;
  do {
    const piece = await stream.read(after);
    yield piece;
    after = piece.next;
  } while (after !== undefined);
}

async function copyBuckets(
  parts: LevelOneParts,
  { id, buckets }: Pick<Manifest, 'id' | 'buckets'>,
  found: Findings,
  nodes: readonly string[],
): Promise<readonly BackupFile[]> {
  const files: (BackupFile | undefined)[] = [];
  let count = 0;
  for (const bucket of buckets) {
    const holds = bucket.mode === 'leaderless' ? 'merging' : 'keys';
    const writer = new FileWriter(parts.store, id, holds, () => `${holds}-${++count}.ndjson.gz`);
    const pieces = holds === 'keys' ? ledPieces(parts, bucket, found) : leaderlessPieces(parts, bucket, found, nodes);
    for await (const { lines, records } of pieces) {
      if (parts.signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
      files.push(await writer.add(lines, records));
      await parts.pace?.(lines.length);
    }
    files.push(await writer.finish());
  }
  return files.flatMap((file) => file ?? []);
}

/** `nodes`: the nodes that respond. */
export async function createLevelOneBackup(
  parts: LevelOneParts,
  map: ClusterMap,
  nodes: readonly string[],
): Promise<Manifest> {
  const { store, clock, cluster } = parts;
  // As the newest backup there, it would be restored by default, and older releases could not list the directory.
  if ((await listBackups(store)).some(({ manifest }) => manifest?.consistency !== 'one')) {
    throw new RingraftError('CONFLICT', 'a backup at level one does not go beside other backups: give a new directory');
  }
  const takenAtMs = clock.wallMs();
  const id = await newId(parts, takenAtMs);
  const buckets = map.buckets.filter(({ isRemoved }) => !isRemoved).map(shownBucket);
  const found: Findings = { revision: 0, leasedLeftOut: 0, silentNodes: new Set() };
  try {
    const files = await copyBuckets(parts, { id, buckets }, found, nodes);
    const manifest: Manifest = {
      ...{ format: 'ringraft-backup', version: levelOneFormatVersion, consistency: 'one' },
      ...{ id, cluster, takenAtMs, shards: map.shards.length, revision: found.revision + 1 },
      ...{ buckets, settings: keptSettings(map.settings), files },
      ...(found.leasedLeftOut > 0 && { leasedLeftOut: found.leasedLeftOut }),
      ...(found.silentNodes.size > 0 && { silentNodes: [...found.silentNodes].sort() }),
    };
    await store.put(manifestOf(id), encodeJson(manifest));
    return manifest;
  } catch (error) {
    // The first error is the one to report.
    await removeBackup(store, id).catch(() => {});
    throw error;
  }
}
