/**
 * Merges ("folds") the restore points of an archive into one incremental backup, on top of the backup that they build
 * on. The nodes read no data of Raft buckets for it; only leaderless buckets are copied again.
 *
 * Invariant: restoring the folded backup gives the same keys as restoring its last point. It has the latest line of
 * each key, and `gone` lists the other keys that any of the points names.
 */

import type { ClusterClient } from '../../../protocol/calls/index.js';
import { MemoryStorage } from '../../backup-targets/index.js';
import type { BackupChain } from '../chain.js';
import { copyLeaderless } from '../create/copy-contents.js';
import { newBackupId } from '../create/create.js';
import { bucketsToCopyInFull } from '../create/cut-manifest.js';
import { ProgressFile, removeBackup, startHeartbeat } from '../create/progress-file.js';
import type { CopyingDeps } from '../create/stream-copier.js';
import { FileWriter } from '../data-files/file-writer.js';
import { LatestLines } from '../data-files/latest-lines.js';
import type { BackupLine } from '../data-files/line-format.js';
import { readLines } from '../data-files/read-lines.js';
import {
  type BackupFile,
  type ChainLayer,
  encodeJson,
  type FileContentKind,
  formatVersion,
  type Manifest,
  manifestPathOf,
} from '../manifest.js';

/**
 * The capacity of an in-memory storage. Copying leaderless buckets writes a progress file, which a fold never reads and
 * so keeps there.
 */
const progressStorageBytes = 64 * 1024 * 1024;

export type FoldDeps = Omit<CopyingDeps, 'client' | 'onRecords'> & { readonly client: ClusterClient };

class FoldedFiles {
  readonly writtenFiles: BackupFile[] = [];
  private readonly writers = new Map<FileContentKind, FileWriter>();

  constructor(
    private readonly deps: Pick<FoldDeps, 'store'>,
    private readonly id: string,
  ) {}

  async add(contentKind: FileContentKind, lines: readonly BackupLine[]): Promise<void> {
    const writer =
      this.writers.get(contentKind) ??
      new FileWriter(
        this.deps.store,
        this.id,
        contentKind,
        () => `${contentKind}-${this.writtenFiles.length + 1}.ndjson.gz`,
      );
    this.writers.set(contentKind, writer);
    const text = lines.map((line) => `${JSON.stringify(line)}\n`).join('');
    this.recordFile(await writer.add(Buffer.from(text), lines.length));
  }

  private recordFile(file: BackupFile | undefined): void {
    if (file !== undefined) this.writtenFiles.push(file);
  }

  async finish(): Promise<readonly BackupFile[]> {
    for (const writer of this.writers.values()) this.recordFile(await writer.finish());
    return this.writtenFiles;
  }
}

/** `chain` has the last restore point to fold, and the points and backups that it builds on. */
export async function foldPoints(deps: FoldDeps, chain: BackupChain, base: Manifest): Promise<Manifest> {
  const { store } = deps;
  const { isLedAlone: _, ...lastManifest } = chain.newestLayer.manifest;
  const id = await newBackupId(deps, lastManifest.takenAtMs);
  // If the fold is interrupted, the next `prune` removes its files.
  const heartbeat = await startHeartbeat(store, id, deps.clock);
  try {
    const manifest = await foldInto(deps, chain, base, { ...lastManifest, id });
    await heartbeat.stop();
    return manifest;
  } catch (error) {
    await heartbeat.stop().catch(() => {});
    await removeBackup(store, id).catch(() => {});
    throw error;
  }
}

async function foldInto(deps: FoldDeps, chain: BackupChain, base: Manifest, lastManifest: Manifest): Promise<Manifest> {
  const { store } = deps;
  const { id } = lastManifest;
  const files = new FoldedFiles(deps, id);
  const pointCount = chain.length - 1 - (base.bases?.length ?? 0);
  const latestLines = new LatestLines(pointCount);
  for await (const layer of chain.layers()) {
    if (layer.manifest.id === base.id) break;
    if (layer === chain.newestLayer) await addLayerLines(files, layer, 'leases', () => true);
    await addLayerLines(files, layer, 'keys', (line) => latestLines.acceptIfLatest(line));
    await addLayerLines(files, layer, 'gone', (line) => latestLines.supersede(line));
    latestLines.nextLayer(layer.manifest);
  }
  const baseManifest = { ...lastManifest, version: formatVersion, bases: [base.id, ...(base.bases ?? [])] };
  const progressFile = await ProgressFile.begin(new MemoryStorage(progressStorageBytes), baseManifest, {
    name: id,
    takenAtMs: lastManifest.takenAtMs,
    copies: [],
  });
  const silentNodes = await copyLeaderless({ ...deps, onRecords: () => {} }, progressFile);
  const manifest = {
    ...baseManifest,
    whole: { arcs: [], buckets: bucketsToCopyInFull(base, lastManifest.buckets) },
    ...(silentNodes.length === 0 ? {} : { silentNodes }),
    files: [...(await files.finish()), ...progressFile.manifest.files],
  };
  await store.put(manifestPathOf(id), encodeJson(manifest));
  return manifest;
}

async function addLayerLines(
  files: FoldedFiles,
  layer: ChainLayer,
  contentKind: FileContentKind,
  shouldInclude: (line: BackupLine) => boolean,
): Promise<void> {
  for (const file of layer.manifest.files) {
    if (file.holds === contentKind)
      await files.add(contentKind, [...(await readLines(layer, file))].filter(shouldInclude));
  }
}
