/** Runs the storage engine on a disk that may be full, and reopens it after it has run out of space. */
import { Backoff, type Runtime } from '../../../base/index.js';
import type { DiskSpaceMonitor } from '../../../node/multiraft/index.js';
import { DiskSpaceWaitingEngine, type Engine } from '../../../storage/engine/index.js';
import { engineLogBytes, hasSpaceToStart } from './start-space.js';

/**
 * The wait before the engine is reopened once space is available. RocksDB tries to recover by itself during this time
 * and should not be closed. The log keeps accepting writes. Reopening interrupts reads, so the wait grows with each
 * reopening that frees no space.
 */
const reopenBackoff = new Backoff(7000, 224_000);
const maxRecoveryMs = 5000;

export type FullDiskEngineDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly diskSpace: DiskSpaceMonitor;
  readonly directory: string;
  /**
   * If the engine is damaged, value files are not garbage collected, because a damaged LSM tree can make live values
   * look dead.
   */
  readonly isDamaged?: boolean;
  /** Restarts the node to reopen the storage engine, after it has run out of space and space is available again. */
  readonly restartNode: () => void;
};

/** How far the engine is on its way from a full disk to being reopened. */
type ReopenState =
  /** The engine has not found the disk full. */
  | { readonly type: 'writing' }
  | { readonly type: 'waiting-for-space' }
  | { readonly type: 'waiting-to-reopen'; readonly freeSpaceSinceMs: number }
  /** The next state is being worked out. That reads the disk, so further checks of the space may come meanwhile. */
  | { readonly type: 'deciding' }
  | { readonly type: 'restarting' };

/**
 * Returns whether the engine can be closed. It may first need space for a table that it failed to write. An engine that
 * has this space and still refuses writes has stopped retrying, and only reopening helps.
 */
async function tryRecoverEngine({ recover }: Engine, { diskSpace, directory }: FullDiskEngineDeps): Promise<boolean> {
  if (recover === undefined || (await diskSpace.lend(0, () => recover(0)))) return true;
  const logBytes = await engineLogBytes(directory);
  const hadSpace = !diskSpace.isFull && diskSpace.keepsHeadroomAfter(logBytes);
  return (await diskSpace.lend(logBytes, () => recover(maxRecoveryMs), logBytes)) || hadSpace;
}

/**
 * Wraps the engine so that writes use free space or the delete reserve, and wait if there is neither. `stopWaiting` ends the
 * waiting.
 */
export function withFullDiskHandling(engine: Engine, deps: FullDiskEngineDeps): DiskSpaceWaitingEngine {
  const { clock, logger, diskSpace, directory, isDamaged, restartNode } = deps;
  const waitingEngine = new DiskSpaceWaitingEngine(engine, clock, () => diskSpace.hasEngineHeadroom, diskSpace);
  const { separatedValues } = engine;
  // Writes that an earlier incarnation had not stored in the engine are in the log, and are applied again.
  diskSpace.backlogBytes = () => 0;
  diskSpace.valueFileSizes = () => ({
    bytes: separatedValues?.metrics().bytes ?? 0,
    largestBytes: separatedValues?.largestFileBytes() ?? 0,
  });
  let lastState = diskSpace.state;
  const reclaim = (): void => {
    if (!isDamaged) separatedValues?.startReclaiming();
  };
  reclaim();
  let reopenState: ReopenState = { type: 'writing' };
  const onDiskSpaceChecked = (): void => {
    waitingEngine.writeNext();
    if (diskSpace.state !== lastState && diskSpace.state !== 'roomy') reclaim();
    lastState = diskSpace.state;
    if (separatedValues?.hasRunOutOfSpace() === true) waitingEngine.hasHitFullDisk = true;
    if (waitingEngine.hasStoppedWaiting) stopChecking();
    if (!waitingEngine.hasHitFullDisk || waitingEngine.hasStoppedWaiting) return;
    const previous = reopenState;
    if (previous.type === 'deciding') return;
    if (previous.type === 'writing')
      logger.error(
        {},
        'the storage engine found the disk full: its writes wait in the log, and reads continue. Free disk space',
      );
    reopenState = { type: 'deciding' };
    void reopenIfDue(previous).then((next) => {
      reopenState = next;
    });
  };
  const reopenIfDue = async (previous: ReopenState): Promise<ReopenState> => {
    // On a full disk, reopening helps only if deletes can free value files.
    const hasFreeSpace =
      (!diskSpace.isFull || separatedValues?.hasFiles() === true) && (await hasSpaceToStart(directory, diskSpace));
    if (!hasFreeSpace) return { type: 'waiting-for-space' };
    const waitMs = reopenBackoff.delayMs(Math.max(0, diskSpace.startsWithoutProgress - 1));
    const freeSpaceSinceMs = previous.type === 'waiting-to-reopen' ? previous.freeSpaceSinceMs : clock.nowMs();
    if (waitingEngine.hasStoppedWaiting || clock.nowMs() - freeSpaceSinceMs < waitMs)
      return { type: 'waiting-to-reopen', freeSpaceSinceMs };
    const canClose = await tryRecoverEngine(engine, deps).catch(() => false);
    if (!canClose || waitingEngine.hasStoppedWaiting) return { type: 'waiting-for-space' };
    stopChecking();
    const reason = diskSpace.isFull ? 'the delete reserve has free space' : 'the disk has free space again';
    logger.warn({}, `${reason}: restarting briefly to reopen the storage engine; no action is needed`);
    restartNode();
    return { type: 'restarting' };
  };
  const stopChecking = diskSpace.onCheck(onDiskSpaceChecked);
  return waitingEngine;
}
