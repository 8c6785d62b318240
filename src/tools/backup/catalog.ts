/**
 * The catalog of the backups in a storage, checked against the files that exist.
 *
 * Invariants:
 * 1. A fault in one backup is returned, not thrown, so it does not stop work on the other backups.
 * 2. A storage error is never reported as damage: the backup is `unreadable`.
 * 3. The catalog uses a single listing, so a backup that is finished meanwhile does not appear to lack files.
 */
import { isRingraftError, mapConcurrent, type RingraftError } from '../../base/index.js';
import { type FileSizes, maxConcurrentReads, type Storage } from '../backup-targets/index.js';
import { layerOf } from './chain.js';
import { readProgressMarker } from './create/progress-file.js';
import { type EncryptionMismatch, findEncryptionMismatch } from './encryption-mismatch.js';
import {
  backupIdsIn,
  filePathOf,
  isBackupId,
  type Manifest,
  manifestPathOf,
  progressPathOf,
  readManifest,
  totalBytesOf,
} from './manifest.js';
import { verifyLayer } from './verify.js';

/**
 * Why a backup cannot be restored:
 * - `unfinished`: it is being written, or was interrupted.
 * - `half-removed`: its removal was interrupted.
 * - `no-manifest`: only data files exist.
 * - `unreadable`: the storage failed, or the format is newer than this build.
 */
export type BackupProblem =
  | {
      readonly kind: 'unfinished' | 'half-removed' | 'no-manifest' | 'damaged' | EncryptionMismatch;
      readonly reason: string;
    }
  | { readonly kind: 'unreadable'; readonly reason: string; readonly error: RingraftError };

export type CatalogEntry = {
  readonly id: string;
  readonly manifest: Manifest | undefined;
  /** Absent if no fault was found. */
  readonly problem?: BackupProblem;
  /** The ids of the backups that an unfinished backup builds on. */
  readonly bases?: readonly string[];
};

/**
 * How thoroughly a backup is checked. `sizes` reads no data file. `contents` also verifies checksums.
 * `contents-if-small` verifies them only for a chain of up to `maxSmallChainBytes`.
 */
export type CheckDepth = 'sizes' | 'contents-if-small' | 'contents';

const maxSmallChainBytes = 64 * 1024 * 1024;
/** The number of data files that are tried, besides the manifest, to tell a wrong encryption key from damage. */
const maxKeyProbeFiles = 2;

const encryptionMessages: Readonly<Record<EncryptionMismatch, string>> = {
  encrypted: 'is encrypted: give --key-file',
  'other-key': 'is encrypted with another key',
  plaintext: 'is not encrypted',
};

export const hasEncryptionMismatch = ({ problem }: CatalogEntry): boolean =>
  problem !== undefined && problem.kind in encryptionMessages;

const entryWithoutManifest = (
  id: string,
  kind: Exclude<BackupProblem['kind'], 'unreadable'>,
  reason: string,
): CatalogEntry => ({
  id,
  manifest: undefined,
  problem: { kind, reason },
});

function unreadableEntry(id: string, manifest: Manifest | undefined, error: unknown): CatalogEntry {
  if (!isRingraftError(error)) throw error;
  return { id, manifest, problem: { kind: 'unreadable', reason: error.message, error } };
}

function memoize<Value>(cache: Map<string, Value>, id: string, compute: () => Value): Value {
  const value = cache.get(id) ?? compute();
  cache.set(id, value);
  return value;
}

export class Catalog {
  readonly fileNames: readonly string[];
  /** The ids of the backups, oldest first. */
  readonly backupIds: readonly string[];
  private readonly entries = new Map<string, Promise<CatalogEntry>>();
  private readonly sizeProblems = new Map<string, Promise<string | undefined>>();
  private readonly contentProblems = new Map<string, Promise<string | undefined>>();

  private constructor(
    private readonly store: Storage,
    readonly sizes: FileSizes,
  ) {
    this.fileNames = [...sizes.keys()];
    this.backupIds = backupIdsIn(this.fileNames);
  }

  /** With `backupId`, lists just the backup with that id. */
  static async open(store: Storage, backupId?: string): Promise<Catalog> {
    return new Catalog(store, await store.sizes(backupId === undefined ? '' : filePathOf(backupId, '')));
  }

  /** Describes a backup from its manifest, without checking its files. */
  entry(id: string): Promise<CatalogEntry> {
    return memoize(this.entries, id, () => this.readEntry(id).catch((error) => unreadableEntry(id, undefined, error)));
  }

  /** Describes a backup after checking its files and those of its bases. */
  async checkedEntry(id: string, depth: CheckDepth = 'sizes'): Promise<CatalogEntry> {
    const catalogEntry = await this.entry(id);
    if (catalogEntry.manifest === undefined) return catalogEntry;
    try {
      const reason = await this.validateChain(catalogEntry.manifest, depth);
      return reason === undefined ? catalogEntry : { ...catalogEntry, problem: { kind: 'damaged', reason } };
    } catch (error) {
      return unreadableEntry(id, catalogEntry.manifest, error);
    }
  }

  /**
   * Returns the first fault in a backup or its bases. `manifest` need not be stored yet. Rejects if the storage fails.
   */
  async validateChain(manifest: Manifest, depth: CheckDepth): Promise<string | undefined> {
    const chain = [manifest];
    for (const base of await mapConcurrent(manifest.bases ?? [], maxConcurrentReads, (id) =>
      this.manifestOrReason(id),
    )) {
      if (typeof base === 'string') return base;
      chain.push(base);
    }
    for (const chainManifest of chain) {
      const reason = await this.validateSizes(chainManifest);
      if (reason !== undefined) return reason;
    }
    const isSmall = chain.reduce((sum, chainManifest) => sum + totalBytesOf(chainManifest), 0) <= maxSmallChainBytes;
    for (const chainManifest of depth === 'contents' || (depth === 'contents-if-small' && isSmall) ? chain : []) {
      const reason = await this.validateContents(chainManifest);
      if (reason !== undefined) return reason;
    }
    return undefined;
  }

  /** Checks the file sizes of one backup, without its bases. Rejects if the storage fails. */
  async validateBackup(id: string): Promise<string | undefined> {
    const manifest = await this.manifestOrReason(id);
    return typeof manifest === 'string' ? manifest : this.validateSizes(manifest);
  }

  /** Returns the manifest, or the reason why there is none. */
  private async manifestOrReason(id: string): Promise<Manifest | string> {
    if (!this.backupIds.includes(id)) return `backup ${id} is missing`;
    const { manifest, problem } = await this.entry(id);
    if (problem?.kind === 'unreadable') throw problem.error;
    return manifest ?? (problem as BackupProblem).reason;
  }

  private validateSizes({ id, files }: Manifest): Promise<string | undefined> {
    return memoize(this.sizeProblems, id, async () => {
      for (const file of files) {
        const name = filePathOf(id, file.name);
        if (!this.sizes.has(name)) return `${name} is missing`;
        const bytes = this.sizes.get(name) ?? (await this.readFileSize(name));
        if (bytes !== file.bytes) return `${name} has ${bytes} bytes instead of ${file.bytes}`;
      }
      return undefined;
    });
  }

  /**
   * Reads a file to get its size, for servers whose listings have no sizes. A file that fails to decrypt counts as
   * empty.
   */
  private async readFileSize(name: string): Promise<number> {
    try {
      return (await this.store.get(name))?.length ?? 0;
    } catch (error) {
      if (isRingraftError(error, 'CORRUPT')) return 0;
      throw error;
    }
  }

  private validateContents(manifest: Manifest): Promise<string | undefined> {
    return memoize(this.contentProblems, manifest.id, async () => {
      const [file] = await verifyLayer(layerOf(this.store, manifest));
      return (
        file &&
        `${filePathOf(manifest.id, file.name)} is ${file.wrong === 'changed' ? 'damaged (checksum mismatch)' : 'missing'}`
      );
    });
  }

  private async readEntry(id: string): Promise<CatalogEntry> {
    if (!this.sizes.has(manifestPathOf(id)))
      return (await this.encryptionMismatchEntry(id)) ?? this.readIncompleteEntry(id);
    try {
      const manifest = await readManifest(this.store, id);
      return manifest === undefined ? await this.readIncompleteEntry(id) : { id, manifest };
    } catch (error) {
      if (!isRingraftError(error, 'CORRUPT') && !isRingraftError(error, 'CONFIG')) throw error;
      const mismatchEntry = await this.encryptionMismatchEntry(id);
      if (mismatchEntry === undefined && error.code === 'CONFIG') throw error;
      return mismatchEntry ?? entryWithoutManifest(id, 'damaged', `the manifest of ${id} cannot be read`);
    }
  }

  private async encryptionMismatchEntry(id: string): Promise<CatalogEntry | undefined> {
    const metadataFiles = [manifestPathOf(id), progressPathOf(id)].filter((name) => this.sizes.has(name));
    const sizeOf = (name: string): number => this.sizes.get(name) ?? 1;
    const filesBySize = this.fileNames
      .filter((name) => name.startsWith(filePathOf(id, '')) && !metadataFiles.includes(name) && sizeOf(name) > 0)
      .sort((a, b) => sizeOf(a) - sizeOf(b));
    const mismatch = await findEncryptionMismatch(this.store, [
      ...metadataFiles,
      ...filesBySize.slice(0, maxKeyProbeFiles),
    ]);
    return mismatch && entryWithoutManifest(id, mismatch, `backup ${id} ${encryptionMessages[mismatch]}`);
  }

  private async readIncompleteEntry(id: string): Promise<CatalogEntry> {
    if (!this.sizes.has(progressPathOf(id)))
      return entryWithoutManifest(id, 'no-manifest', `backup ${id} has no manifest`);
    const { isRemoval, bases } = await readProgressMarker(this.store, id);
    if (isRemoval) return entryWithoutManifest(id, 'half-removed', `the removal of backup ${id} was interrupted`);
    return { ...entryWithoutManifest(id, 'unfinished', `backup ${id} is being written, or was interrupted`), bases };
  }

  /** Returns all backups, oldest first, with their file sizes checked. */
  allEntries(): Promise<readonly CatalogEntry[]> {
    return mapConcurrent(this.backupIds, maxConcurrentReads, (id) => this.checkedEntry(id));
  }

  /** Returns the newest backup taken at or before `atMs` that passes a quick check and is not in `excludedIds`. */
  async newestIntact(atMs: number, excludedIds?: ReadonlySet<string>): Promise<Manifest | undefined> {
    for (const id of this.backupIds.filter(isBackupId).reverse()) {
      const { manifest } = await this.entry(id);
      if (manifest === undefined || manifest.takenAtMs > atMs || excludedIds?.has(id)) continue;
      if ((await this.checkedEntry(id, 'contents-if-small')).problem === undefined) return manifest;
    }
    return undefined;
  }
}
