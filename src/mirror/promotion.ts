/**
 * Ends a mirror: from here on no follower writes to it, whatever it has heard.
 *
 * Invariant: a shard that has the mark keeps it. A follower looks at all shards before it writes to any, and each of its writes names what it saw.
 */
import type { MirrorTarget } from './follower.js';
import { endedProgress } from './progress.js';

/** Safe to repeat. */
export async function endMirror(target: MirrorTarget): Promise<void> {
  const end = async (shard: number): Promise<void> => {
    for (;;) {
      const { progress, revision } = await target.progressOf(shard);
      if (progress?.isEnded === true) return;
      if ((await target.write(shard, revision, endedProgress, [])) !== undefined) return;
    }
  };
  await Promise.all(Array.from({ length: target.shards }, (_, shard) => end(shard)));
}
