/**
 * `identity.json`, which records the node that owns a data directory and the formats that may be in it. A directory of
 * another node or cluster, or with formats that this program cannot read, is refused before anything in it is touched.
 * The engine's own lock keeps other processes out.
 */
import { mkdir, open, readFile, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import {
  firstFeatureLevel,
  isDiskFullError,
  newestFeatureLevel,
  RingraftError,
  syncDirectory,
  syncHandle,
} from '../../base/index.js';

const fileName = 'identity.json';
const tryAgainMs = 1000;

export type Identity = { readonly cluster: string; readonly nodeId: string };

/**
 * A data directory that belongs to this node. Its `formatVersion` is the highest feature level that its records may
 * have.
 */
export class ClaimedDirectory {
  private work: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly directory: string,
    private readonly identity: Identity,
    private formatVersion: number,
  ) {}

  /** The feature level that the directory is durably marked for. */
  get current(): number {
    return this.formatVersion;
  }

  /** Marks the directory for a level, and resolves once that is durable. The level never decreases. */
  raise(level: number): Promise<void> {
    const step = this.work.then(async () => {
      if (level <= this.formatVersion) return;
      await retryWhileDiskFull(() => writeIdentity(this.directory, this.identity, level));
      this.formatVersion = level;
    });
    this.work = step.catch(() => {});
    return step;
  }
}

/**
 * Creates or checks the identity. Throws LOCKED if the directory belongs to another node, and CORRUPT if it is
 * unreadable.
 */
export async function claimDataDirectory(directory: string, identity: Identity): Promise<ClaimedDirectory> {
  await mkdir(directory, { recursive: true });
  const path = join(directory, fileName);
  const text = await readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined;
    throw error;
  });
  if (text === undefined) {
    await writeIdentity(directory, identity, firstFeatureLevel);
    return new ClaimedDirectory(directory, identity, firstFeatureLevel);
  }
  const { formatVersion, nodeId, cluster } = parse(path, text);
  if (!Number.isSafeInteger(formatVersion) || formatVersion < firstFeatureLevel || formatVersion > newestFeatureLevel) {
    throw new RingraftError(
      'CORRUPT',
      `${directory} has data format ${formatVersion}, this kvd reads ${firstFeatureLevel} to ${newestFeatureLevel}`,
    );
  }
  if (nodeId !== identity.nodeId || cluster !== identity.cluster) {
    throw new RingraftError(
      'LOCKED',
      `${directory} belongs to node ${nodeId} of cluster ${cluster}, not to ${identity.nodeId} of ${identity.cluster}`,
    );
  }
  return new ClaimedDirectory(directory, identity, formatVersion);
}

/**
 * Retries while the disk is full. Waiting is safe, because no record of the new level is written before this succeeds.
 */
async function retryWhileDiskFull(write: () => Promise<void>): Promise<void> {
  for (;;) {
    try {
      return await write();
    } catch (error) {
      if (!isDiskFullError(error)) throw error;
      await setTimeout(tryAgainMs);
    }
  }
}

function parse(path: string, text: string): Identity & { readonly formatVersion: number } {
  try {
    return JSON.parse(text) as Identity & { formatVersion: number };
  } catch (cause) {
    throw new RingraftError('CORRUPT', `${path} is not readable as JSON`, { cause });
  }
}

async function writeIdentity(directory: string, identity: Identity, formatVersion: number): Promise<void> {
  const path = join(directory, fileName);
  const temporary = `${path}.new`;
  const file = await open(temporary, 'w');
  try {
    await file.writeFile(JSON.stringify({ formatVersion, ...identity }));
    await syncHandle(file);
  } finally {
    await file.close();
  }
  await rename(temporary, path);
  await syncDirectory(directory);
}
