/**
 * Merges ("folds") the restore points of an archive into one incremental backup, on top of the backup that they build
 * on. The nodes read no data of Raft buckets for it; only leaderless buckets are copied again.
 *
 * Invariant: restoring the folded backup gives the same keys as restoring its last point. It has the latest line of
 * each key, and `gone` lists the other keys that any of the points names.
 */
import type { RingraftClient } from '../../client/core/index.js';
import { MemoryStorage } from '../backup-targets/index.js';
import type { Chain } from './chain.js';
import { copyLeaderless } from './contents.js';
import type { CopyingParts } from './copying.js';
import { newId } from './create.js';
import { FileWriter } from './file-writer.js';
import { LatestLines } from './latest-lines.js';
import {
  type BackupFile,
  encodeJson,
  type FileContent,
  formatVersion,
  type Layer,
  type Manifest,
  manifestOf,
} from './manifest.js';
import { wholeBuckets } from './moment.js';
import { readLines } from './reading.js';
import type { Line } from './records.js';
import { removeBackup, startHeartbeat, Unfinished } from './unfinished.js';

/**
 * The capacity of an in-memory storage. Copying leaderless buckets writes a progress file, which a fold never reads and
 * so keeps there.
 */
const notesBytes = 64 * 1024 * 1024;

export type FoldParts = Omit<CopyingParts, 'client' | 'onRecords'> & { readonly client: RingraftClient };

class Files {
  readonly all: BackupFile[] = [];
  private readonly writers = new Map<FileContent, FileWriter>();

  constructor(
    private readonly parts: Pick<FoldParts, 'store'>,
    private readonly id: string,
  ) {}

  async add(holds: FileContent, lines: readonly Line[]): Promise<void> {
    const writer =
      this.writers.get(holds) ??
      new FileWriter(this.parts.store, this.id, holds, () => `${holds}-${this.all.length + 1}.ndjson.gz`);
    this.writers.set(holds, writer);
    const text = lines.map((line) => `${JSON.stringify(line)}\n`).join('');
    this.note(await writer.add(Buffer.from(text), lines.length));
  }

  private note(file: BackupFile | undefined): void {
    if (file !== undefined) this.all.push(file);
  }

  async finish(): Promise<readonly BackupFile[]> {
    for (const writer of this.writers.values()) this.note(await writer.finish());
    return this.all;
  }
}

/** `chain` has the last restore point to fold, and the points and backups that it builds on. */
export async function foldPoints(parts: FoldParts, chain: Chain, base: Manifest): Promise<Manifest> {
  const { store } = parts;
  const { isLedAlone: _, ...last } = chain.newest.manifest;
  const id = await newId(parts, last.takenAtMs);
  // If the fold is interrupted, the next `prune` removes its files.
  const mark = await startHeartbeat(store, id, parts.clock);
  try {
    const manifest = await foldInto(parts, chain, base, { ...last, id });
    await mark.stop();
    return manifest;
  } catch (error) {
    await mark.stop().catch(() => {});
    await removeBackup(store, id).catch(() => {});
    throw error;
  }
}

async function foldInto(parts: FoldParts, chain: Chain, base: Manifest, last: Manifest): Promise<Manifest> {
  const { store } = parts;
  const { id } = last;
  const files = new Files(parts, id);
  const points = chain.length - 1 - (base.bases?.length ?? 0);
  const latest = new LatestLines(points);
  for await (const layer of chain.layers()) {
    if (layer.manifest.id === base.id) break;
    if (layer === chain.newest) await addAll(files, layer, 'leases', () => true);
    await addAll(files, layer, 'keys', (line) => latest.take(line));
    await addAll(files, layer, 'gone', (line) => latest.forget(line));
    latest.next(layer.manifest);
  }
  const about = { ...last, version: formatVersion, bases: [base.id, ...(base.bases ?? [])] };
  const noted = await Unfinished.begin(new MemoryStorage(notesBytes), about, {
    name: id,
    takenAtMs: last.takenAtMs,
    copies: [],
  });
  const silentNodes = await copyLeaderless({ ...parts, onRecords: () => {} }, noted);
  const manifest = {
    ...about,
    whole: { arcs: [], buckets: wholeBuckets(base, last.buckets) },
    ...(silentNodes.length === 0 ? {} : { silentNodes }),
    files: [...(await files.finish()), ...noted.manifest.files],
  };
  await store.put(manifestOf(id), encodeJson(manifest));
  return manifest;
}

async function addAll(
  files: Files,
  layer: Layer,
  holds: FileContent,
  isWanted: (line: Line) => boolean,
): Promise<void> {
  for (const file of layer.manifest.files) {
    if (file.holds === holds) await files.add(holds, [...(await readLines(layer, file))].filter(isWanted));
  }
}
