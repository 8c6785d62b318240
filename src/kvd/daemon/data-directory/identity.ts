/**
 * `identity.json`, which records the node and cluster that own a data directory, and its formats. A directory of
 * another node or cluster, or with formats that this program cannot read, is refused before anything in it is touched.
 * The engine's own lock keeps other processes out.
 */
import { mkdir, open, readFile, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import {
  assert,
  firstFeatureLevel,
  fsyncFileHandle,
  isDiskFullError,
  newestFeatureLevel,
  RingraftError,
  syncDirectory,
} from '../../../base/index.js';
import { isClusterId } from '../../../protocol/wire/index.js';

const fileName = 'identity.json';
const restoreAdvice = 'Restore the file, or start the node with an empty directory if other nodes have its data';
const retryDelayMs = 1000;

export type DirectoryIdentity = { readonly cluster: string; readonly nodeId: string };

/** `formatVersion` is the highest feature level that the directory's records may have. */
type IdentityRecord = DirectoryIdentity & { readonly formatVersion: number; readonly clusterId?: string };

export type IdentityFile = {
  /** Resolves with undefined if the file does not exist. */
  read(): Promise<string | undefined>;
  /** Replaces the file atomically and durably. */
  write(text: string): Promise<void>;
};

/** A data directory that belongs to this node. */
export class ClaimedDirectory {
  private pendingUpdates: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly file: IdentityFile,
    private record: IdentityRecord,
  ) {}

  /** The feature level that the directory is durably marked for. */
  get current(): number {
    return this.record.formatVersion;
  }

  get clusterId(): string | undefined {
    return this.record.clusterId;
  }

  /** Marks the directory for a level, and resolves once that is durable. The level never decreases. */
  raise(level: number): Promise<void> {
    return this.update(() => (level > this.current ? { formatVersion: level } : undefined));
  }

  /** Binds the directory to a cluster for good, and resolves once that is durable. */
  recordClusterId(clusterId: string): Promise<void> {
    return this.update(() => {
      assert((this.clusterId ?? clusterId) === clusterId, 'a data directory never changes its cluster id');
      return this.clusterId === undefined ? { clusterId } : undefined;
    });
  }

  private update(computeChange: () => Partial<IdentityRecord> | undefined): Promise<void> {
    const updateDone = this.pendingUpdates.then(async () => {
      const change = computeChange();
      if (change === undefined) return;
      const record = { ...this.record, ...change };
      await retryWriteWhileDiskFull(() => this.file.write(JSON.stringify(record)));
      this.record = record;
    });
    this.pendingUpdates = updateDone.catch(() => {});
    return updateDone;
  }
}

/**
 * Creates or checks the identity. Throws LOCKED if the directory belongs to another node, and CORRUPT if it is
 * unreadable.
 */
export async function claimDataDirectory(
  directory: string,
  identity: DirectoryIdentity,
  file = identityFileIn(directory),
): Promise<ClaimedDirectory> {
  const text = await file.read();
  if (text === undefined) {
    const record = { formatVersion: firstFeatureLevel, ...identity };
    await file.write(JSON.stringify(record));
    return new ClaimedDirectory(file, record);
  }
  const path = join(directory, fileName);
  const record = parseIdentity(path, text);
  const { formatVersion, nodeId, cluster, clusterId } = record;
  if (clusterId !== undefined && !isClusterId(clusterId))
    throw new RingraftError(
      'CORRUPT',
      `${path} has an invalid clusterId: it must be 16 hexadecimal digits. ${restoreAdvice}`,
      { fields: { hasAdvice: true } },
    );
  if (!Number.isSafeInteger(formatVersion) || formatVersion < firstFeatureLevel || formatVersion > newestFeatureLevel) {
    const advice = formatVersion > newestFeatureLevel ? ': upgrade kvd' : `: ${fileName} is damaged. ${restoreAdvice}`;
    throw new RingraftError(
      'CORRUPT',
      `${directory} has data format ${formatVersion}, but this kvd reads only ${firstFeatureLevel} to ${newestFeatureLevel}${advice}`,
      { fields: { hasAdvice: true } },
    );
  }
  if (nodeId !== identity.nodeId || cluster !== identity.cluster) {
    throw new RingraftError(
      'LOCKED',
      `${directory} belongs to node ${nodeId} of cluster ${cluster}, not to ${identity.nodeId} of ${identity.cluster}: give the node its own directory with --data`,
    );
  }
  return new ClaimedDirectory(file, record);
}

/** Reads the cluster id of a directory that another process may be using. */
export async function readClusterId(directory: string): Promise<string | undefined> {
  const text = await identityFileIn(directory).read();
  return text === undefined ? undefined : parseIdentity(join(directory, fileName), text).clusterId;
}

/**
 * Retries while the disk is full. Waiting is safe, because no record of the new level is written before this succeeds.
 */
async function retryWriteWhileDiskFull(write: () => Promise<void>): Promise<void> {
  for (;;) {
    try {
      return await write();
    } catch (error) {
      if (!isDiskFullError(error)) throw error;
      await setTimeout(retryDelayMs);
    }
  }
}

function parseIdentity(path: string, text: string): IdentityRecord {
  try {
    return JSON.parse(text) as IdentityRecord;
  } catch (cause) {
    throw new RingraftError('CORRUPT', `${path} is not valid JSON. ${restoreAdvice}`, {
      cause,
      fields: { hasAdvice: true },
    });
  }
}

const identityFileIn = (directory: string): IdentityFile => ({
  async read() {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    return readFile(join(directory, fileName), 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw error;
    });
  },
  write: (text) => writeIdentity(directory, text),
});

async function writeIdentity(directory: string, text: string): Promise<void> {
  const path = join(directory, fileName);
  const temporaryPath = `${path}.new`;
  const file = await open(temporaryPath, 'w');
  try {
    await file.writeFile(text);
    await fsyncFileHandle(file);
  } finally {
    await file.close();
  }
  await rename(temporaryPath, path);
  await syncDirectory(directory);
}
