/**
 * Takes a full or incremental backup of a whole cluster.
 *
 * Invariants:
 * 1. All Raft buckets are captured at one consistent cut, including the effects of cross-shard transactions.
 * 2. The manifest is written last. Files without a manifest do not count as a backup.
 * 3. A shard is copied incrementally only if it reports that it remembers the base's cut and every change since
 *    (`Checkpoint`). The other shards, and buckets that the base lacks, are copied in full, and the manifest records
 *    that.
 * 4. The manifest is written only if every file of the backup and of its bases exists with the right size.
 */
import { isRingraftError, pause, RingraftError, TokenBucket } from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import { Catalog } from './catalog.js';
import { chooseBase, noBase } from './choose-base.js';
import { isAnotherCluster } from './cluster-identity.js';
import { type ContentsParts, copyContents } from './contents.js';
import { DamagedCheckpoint, LostCheckpoint } from './copying.js';
import type { Cut } from './cut.js';
import { encodeJson, idsIn, type Manifest, manifestOf, unfinishedIn } from './manifest.js';
import { fetchSource, type MomentParts, releaseCut, takeMoment } from './moment.js';
import { type PlaintextParts, refusePlaintext } from './plaintext.js';
import { ignoreDenied, removeBackup, Unfinished } from './unfinished.js';

/** The maximum number of attempts, when checkpoints or files are lost or damaged. */
const maxAttempts = 3;
/** The time allowed for a concurrent backup to go from choosing its id to writing its progress file. */
const idClaimMs = 200;

export type BackupProgress = {
  readonly shards: number;
  readonly shardsDone: number;
  readonly records: number;
  readonly isGoneOnWith: boolean;
};

export type CreateParts = MomentParts &
  PlaintextParts & {
    readonly onProgress: (progress: BackupProgress) => void;
    /** If true, a full backup is taken even if there is a base. */
    readonly isFull?: boolean;
    /** The rate limit, in uncompressed bytes. */
    readonly maxBytesPerSecond?: number | undefined;
    /** Called with the backup's cut before copying starts. */
    readonly onCut?: (cut: Cut) => void;
  };

export async function createBackup(parts: CreateParts): Promise<Manifest> {
  await refusePlaintext(parts);
  let isGoneOnWith = true;
  let unfinished = await findUnfinished(parts);
  for (let beginnings = 1; ; beginnings++) {
    if (unfinished === undefined) {
      isGoneOnWith = false;
      unfinished = await begin(parts);
    }
    unfinished.keep(parts.clock);
    parts.onCut?.(unfinished.cut);
    try {
      return await finish(parts, unfinished, isGoneOnWith);
    } catch (error) {
      await unfinished.leave();
      if (beginnings >= maxAttempts || !(await isWorthRestarting(parts, error))) throw error;
      releaseCut(parts.client, unfinished.cut);
      await removeBackup(parts.store, unfinished.id).catch(ignoreDenied);
      unfinished = undefined;
    }
  }
}

async function isWorthRestarting({ client }: CreateParts, error: unknown): Promise<boolean> {
  if (error instanceof LostCheckpoint || error instanceof LostFile) return true;
  if (!(error instanceof DamagedCheckpoint)) return false;
  return client.map().then(
    ({ map }) => map.replication > 1,
    () => false,
  );
}

/**
 * Finds an interrupted backup that can be resumed because the nodes still have its checkpoints. On the way, it removes
 * this cluster's interrupted backups that cannot be resumed, or that are incremental although a full backup is wanted.
 */
async function findUnfinished({
  store,
  client,
  cluster,
  clock,
  isFull = false,
}: CreateParts): Promise<Unfinished | undefined> {
  for (const id of unfinishedIn(await store.list(''))) {
    // A backup left by another user may not be readable.
    const unfinished = await Unfinished.find(store, id).catch((error: unknown) => void ignoreDenied(error));
    // A backup of another cluster is left alone: it may be in progress.
    if (unfinished?.manifest.cluster !== cluster) continue;
    if (isAnotherCluster(unfinished.manifest, await fetchSource({ client, cluster }))) continue;
    if (!(await unfinished.isLeft(clock))) continue;
    const isWanted = !isFull || unfinished.manifest.bases === undefined;
    if (isWanted && (await hasCopies(client, unfinished.cut))) return (await Unfinished.find(store, id)) ?? unfinished;
    await removeBackup(store, id).catch(ignoreDenied);
  }
  return undefined;
}

async function hasCopies(client: RingraftClient, { name: cut, copies }: Cut): Promise<boolean> {
  const nodes = [...new Set(copies.map(({ nodeId }) => nodeId))];
  const answers = await Promise.all(
    nodes.map(async (node) => {
      try {
        const answer = await client.askForBackup(node, { op: 'copies', cut });
        return 'copies' in answer ? answer.copies.map(({ shardId }) => `${node} ${shardId}`) : [];
      } catch (error) {
        if (isRingraftError(error)) return [];
        throw error;
      }
    }),
  );
  const there = new Set(answers.flat());
  return copies.every(({ nodeId, shardId }) => there.has(`${nodeId} ${shardId}`));
}

/** Returns an id such as `2026-12-23T04-05-06Z`, with a numeric suffix if that id is taken. */
export async function newId(
  { store, clock }: Pick<CreateParts, 'store' | 'clock'>,
  takenAtMs: number,
): Promise<string> {
  const time = `${new Date(takenAtMs).toISOString().slice(0, 19).replaceAll(':', '-')}Z`;
  const taken = new Set(idsIn(await store.list('')));
  for (let number = 1; ; number++) {
    const id = number === 1 ? time : `${time}-${number}`;
    if (!taken.has(id)) return id;
    if (number > 1000) return `${time}-${clock.wallMs()}`;
  }
}

/** A file of the backup or of one of its bases was removed or damaged while the backup was being taken. */
class LostFile extends RingraftError {
  constructor(id: string, reason: string) {
    super(
      'CONFLICT',
      `backup ${id} was abandoned, because it would not be restorable: ${reason}. It must be taken again`,
    );
  }
}

async function begin(parts: CreateParts): Promise<Unfinished> {
  const { store, isFull = false, over = [] } = parts;
  const chosen = isFull ? noBase : await chooseBase(store, await fetchSource(parts));
  const { manifest, cut } = await takeMoment(parts, { ...chosen, over: [...chosen.over, ...over] });
  return beginFiles(parts, manifest, cut);
}

/**
 * Claims an id. A backup started in the same second may have chosen the same one; the last writer keeps it, and the
 * other chooses again.
 */
async function beginFiles(parts: CreateParts, manifest: Omit<Manifest, 'files' | 'id'>, cut: Cut): Promise<Unfinished> {
  const { store, clock } = parts;
  for (;;) {
    const id = await newId(parts, cut.takenAtMs);
    const begun = await Unfinished.begin(store, { ...manifest, id }, cut);
    await pause(clock, idClaimMs);
    if ((await Unfinished.find(store, id))?.cut.name === cut.name) return begun;
  }
}

async function finish(parts: CreateParts, unfinished: Unfinished, isGoneOnWith: boolean): Promise<Manifest> {
  const { client, clock, signal, store, onProgress, maxBytesPerSecond } = parts;
  const pace = maxBytesPerSecond === undefined ? undefined : new TokenBucket(clock, maxBytesPerSecond);
  if (pace !== undefined) signal.addEventListener('abort', () => pace.close(), { once: true });
  const progress = { shards: unfinished.cut.copies.length, shardsDone: 0, records: 0, isGoneOnWith };
  const contents: ContentsParts = {
    client,
    clock,
    signal,
    store,
    pace,
    onRecords(records) {
      progress.records += records;
      onProgress({ ...progress });
    },
    onShard() {
      progress.shardsDone++;
      onProgress({ ...progress });
    },
  };
  const silentNodes = await copyContents(contents, unfinished);
  releaseCut(client, unfinished.cut);
  const manifest = { ...unfinished.manifest, ...(silentNodes.length === 0 ? {} : { silentNodes }) };
  // A resumed backup is checked more thoroughly, because the files of the interrupted run may have changed since.
  const depth = isGoneOnWith ? 'contents-if-small' : 'sizes';
  const fault = await (await Catalog.open(store)).faultInChain(manifest, depth);
  if (fault !== undefined) throw new LostFile(manifest.id, fault);
  await store.put(manifestOf(manifest.id), encodeJson(manifest));
  await unfinished.forget();
  return manifest;
}
