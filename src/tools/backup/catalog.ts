/**
 * The catalog of the backups in a storage, checked against the files that exist.
 *
 * Invariants:
 * 1. A fault in one backup is returned, not thrown, so it does not stop work on the other backups.
 * 2. A storage error is never reported as damage: the backup is `unreadable`.
 * 3. The catalog uses a single listing, so a backup that is finished meanwhile does not appear to lack files.
 */
import { isRingraftError, type RingraftError } from '../../base/index.js';
import type { Sizes, Storage } from '../backup-targets/index.js';
import { layerOf } from './chain.js';
import { inOrder } from './in-order.js';
import { bytesIn, fileOf, idsIn, isId, type Manifest, manifestOf, readManifest, unfinishedOf } from './manifest.js';
import { type ForeignSeal, foreignSealOf } from './seals.js';
import { readMark } from './unfinished.js';
import { verifyLayer } from './verify.js';

/**
 * Why a backup cannot be restored:
 * - `unfinished`: it is being written, or was interrupted.
 * - `half-removed`: its removal was interrupted.
 * - `no-manifest`: only data files exist.
 * - `unreadable`: the storage failed, or the format is newer than this build.
 */
export type Fault =
  | { readonly kind: 'unfinished' | 'half-removed' | 'no-manifest' | 'damaged' | ForeignSeal; readonly reason: string }
  | { readonly kind: 'unreadable'; readonly reason: string; readonly error: RingraftError };

export type KnownBackup = {
  readonly id: string;
  readonly manifest: Manifest | undefined;
  /** Absent if no fault was found. */
  readonly fault?: Fault;
  /** The ids of the backups that an unfinished backup builds on. */
  readonly bases?: readonly string[];
};

/**
 * How thoroughly a backup is checked. `sizes` reads no data file. `contents` also verifies checksums.
 * `contents-if-small` verifies them only for a chain of up to `maxSmallBytes`.
 */
export type Depth = 'sizes' | 'contents-if-small' | 'contents';

const maxSmallBytes = 64 * 1024 * 1024;
/** The number of data files that are tried, besides the manifest, to tell a wrong encryption key from damage. */
const maxTriedFiles = 2;

const sealWords: Readonly<Record<ForeignSeal, string>> = {
  encrypted: 'is encrypted: give --key-file',
  'other-key': 'is encrypted with another key',
  plaintext: 'is not encrypted',
};

export const isUnderAnotherKey = ({ fault }: KnownBackup): boolean => fault !== undefined && fault.kind in sealWords;

const without = (id: string, kind: Exclude<Fault['kind'], 'unreadable'>, reason: string): KnownBackup => ({
  id,
  manifest: undefined,
  fault: { kind, reason },
});

function unreadable(id: string, manifest: Manifest | undefined, error: unknown): KnownBackup {
  if (!isRingraftError(error)) throw error;
  return { id, manifest, fault: { kind: 'unreadable', reason: error.message, error } };
}

function remembered<Value>(known: Map<string, Value>, id: string, find: () => Value): Value {
  const value = known.get(id) ?? find();
  known.set(id, value);
  return value;
}

export class Catalog {
  readonly names: readonly string[];
  /** The ids of the backups, oldest first. */
  readonly ids: readonly string[];
  private readonly entries = new Map<string, Promise<KnownBackup>>();
  private readonly sizeFaults = new Map<string, Promise<string | undefined>>();
  private readonly contentFaults = new Map<string, Promise<string | undefined>>();

  private constructor(
    private readonly store: Storage,
    readonly sizes: Sizes,
  ) {
    this.names = [...sizes.keys()];
    this.ids = idsIn(this.names);
  }

  /** With `only`, lists just the backup with that id. */
  static async open(store: Storage, only?: string): Promise<Catalog> {
    return new Catalog(store, await store.sizes(only === undefined ? '' : fileOf(only, '')));
  }

  /** Describes a backup from its manifest, without checking its files. */
  entry(id: string): Promise<KnownBackup> {
    return remembered(this.entries, id, () => this.read(id).catch((error) => unreadable(id, undefined, error)));
  }

  /** Describes a backup after checking its files and those of its bases. */
  async checked(id: string, depth: Depth = 'sizes'): Promise<KnownBackup> {
    const known = await this.entry(id);
    if (known.manifest === undefined) return known;
    try {
      const reason = await this.faultInChain(known.manifest, depth);
      return reason === undefined ? known : { ...known, fault: { kind: 'damaged', reason } };
    } catch (error) {
      return unreadable(id, known.manifest, error);
    }
  }

  /**
   * Returns the first fault in a backup or its bases. `manifest` need not be stored yet. Rejects if the storage fails.
   */
  async faultInChain(manifest: Manifest, depth: Depth): Promise<string | undefined> {
    const chain = [manifest];
    for (const base of await inOrder(manifest.bases ?? [], (id) => this.link(id))) {
      if (typeof base === 'string') return base;
      chain.push(base);
    }
    for (const link of chain) {
      const reason = await this.faultInSizes(link);
      if (reason !== undefined) return reason;
    }
    const isSmall = chain.reduce((sum, link) => sum + bytesIn(link), 0) <= maxSmallBytes;
    for (const link of depth === 'contents' || (depth === 'contents-if-small' && isSmall) ? chain : []) {
      const reason = await this.faultInContents(link);
      if (reason !== undefined) return reason;
    }
    return undefined;
  }

  /** Checks the file sizes of one backup, without its bases. Rejects if the storage fails. */
  async faultInLink(id: string): Promise<string | undefined> {
    const link = await this.link(id);
    return typeof link === 'string' ? link : this.faultInSizes(link);
  }

  /** Returns the manifest, or the reason why there is none. */
  private async link(id: string): Promise<Manifest | string> {
    if (!this.ids.includes(id)) return `backup ${id} is missing`;
    const { manifest, fault } = await this.entry(id);
    if (fault?.kind === 'unreadable') throw fault.error;
    return manifest ?? (fault as Fault).reason;
  }

  private faultInSizes({ id, files }: Manifest): Promise<string | undefined> {
    return remembered(this.sizeFaults, id, async () => {
      for (const file of files) {
        const name = fileOf(id, file.name);
        if (!this.sizes.has(name)) return `${name} is missing`;
        const bytes = this.sizes.get(name) ?? (await this.lengthOf(name));
        if (bytes !== file.bytes) return `${name} has ${bytes} bytes instead of ${file.bytes}`;
      }
      return undefined;
    });
  }

  /**
   * Reads a file to get its size, for servers whose listings have no sizes. A file that fails to decrypt counts as
   * empty.
   */
  private async lengthOf(name: string): Promise<number> {
    try {
      return (await this.store.get(name))?.length ?? 0;
    } catch (error) {
      if (isRingraftError(error, 'CORRUPT')) return 0;
      throw error;
    }
  }

  private faultInContents(manifest: Manifest): Promise<string | undefined> {
    return remembered(this.contentFaults, manifest.id, async () => {
      const [file] = await verifyLayer(layerOf(this.store, manifest));
      return (
        file &&
        `${fileOf(manifest.id, file.name)} is ${file.wrong === 'changed' ? 'damaged (checksum mismatch)' : 'missing'}`
      );
    });
  }

  private async read(id: string): Promise<KnownBackup> {
    if (!this.sizes.has(manifestOf(id))) return (await this.foreign(id)) ?? this.withoutManifest(id);
    try {
      const manifest = await readManifest(this.store, id);
      return manifest === undefined ? await this.withoutManifest(id) : { id, manifest };
    } catch (error) {
      if (!isRingraftError(error, 'CORRUPT') && !isRingraftError(error, 'CONFIG')) throw error;
      const foreign = await this.foreign(id);
      if (foreign === undefined && error.code === 'CONFIG') throw error;
      return foreign ?? without(id, 'damaged', `the manifest of ${id} cannot be read`);
    }
  }

  private async foreign(id: string): Promise<KnownBackup | undefined> {
    const heads = [manifestOf(id), unfinishedOf(id)].filter((name) => this.sizes.has(name));
    const sizeOf = (name: string): number => this.sizes.get(name) ?? 1;
    const smallest = this.names
      .filter((name) => name.startsWith(fileOf(id, '')) && !heads.includes(name) && sizeOf(name) > 0)
      .sort((one, other) => sizeOf(one) - sizeOf(other));
    const seal = await foreignSealOf(this.store, [...heads, ...smallest.slice(0, maxTriedFiles)]);
    return seal && without(id, seal, `backup ${id} ${sealWords[seal]}`);
  }

  private async withoutManifest(id: string): Promise<KnownBackup> {
    if (!this.sizes.has(unfinishedOf(id))) return without(id, 'no-manifest', `backup ${id} has no manifest`);
    const { isRemoval, bases } = await readMark(this.store, id);
    if (isRemoval) return without(id, 'half-removed', `the removal of backup ${id} was interrupted`);
    return { ...without(id, 'unfinished', `backup ${id} is being written, or was interrupted`), bases };
  }

  /** Returns all backups, oldest first, with their file sizes checked. */
  all(): Promise<readonly KnownBackup[]> {
    return inOrder(this.ids, (id) => this.checked(id));
  }

  /** Returns the newest backup taken at or before `atMs` that passes a quick check and is not in `excluded`. */
  async newestSound(atMs: number, excluded?: ReadonlySet<string>): Promise<Manifest | undefined> {
    for (const id of this.ids.filter(isId).reverse()) {
      const { manifest } = await this.entry(id);
      if (manifest === undefined || manifest.takenAtMs > atMs || excluded?.has(id)) continue;
      if ((await this.checked(id, 'contents-if-small')).fault === undefined) return manifest;
    }
    return undefined;
  }
}
